/** For every script, `etcdctl` prints the same at a leader and at a follower as it does with etcd. */
import { describe } from 'vitest';
import { ROLES, useCluster } from './script-cluster.ts';
import { ETCDCTL_PROBLEM, testEtcdctl } from './etcdctl-script.ts';
import { skipBecause } from '../../support/requirements.ts';

const getPorts = useCluster();

describe.each(ROLES)('etcdctl at a %s', skipBecause(ETCDCTL_PROBLEM), (role) => {
  testEtcdctl(new URL('scripts/etcdctl', import.meta.url), () => getPorts(role));
});
