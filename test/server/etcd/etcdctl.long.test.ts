/**
 * Checks that `etcdctl` prints the same output for every script as with a real etcd, whether it talks to a leader or a
 * follower.
 */
import { describe } from 'vitest';
import { ROLES, useCluster } from './script-cluster.ts';
import { ETCDCTL_SKIP_REASON, testEtcdctl } from './etcdctl-script.ts';
import { skipBecause } from '../../support/requirements.ts';
import { IS_DEEP_RUN } from '../../support/tags.ts';

const getPorts = useCluster();

describe.each(IS_DEEP_RUN ? ROLES : (['follower'] as const))(
  'etcdctl at a %s',
  skipBecause(ETCDCTL_SKIP_REASON),
  (role) => {
    testEtcdctl(new URL('scripts/etcdctl', import.meta.url), () => getPorts(role));
  },
);
