/** `etcdctl` prints the same as with an etcd, whatever it is asked, at a leader and at a follower. */
import { describe } from 'vitest';
import { ROLES, useCluster } from './cluster-of-scripts.ts';
import { ETCDCTL_PROBLEM, testEtcdctl } from './etcdctl-script.ts';
import { skipBecause } from '../../support/requirements.ts';

const portsFrom = useCluster();

describe.each(ROLES)('etcdctl at a %s', skipBecause(ETCDCTL_PROBLEM), (role) => {
  testEtcdctl(new URL('scripts/etcdctl', import.meta.url), () => portsFrom(role));
});
