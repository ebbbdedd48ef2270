/** `etcdctl` prints the same as with an etcd, whatever it is asked, at each node. */
import { describe } from 'vitest';
import { NODES, useCluster } from './cluster-of-scripts.ts';
import { ETCDCTL_PROBLEM, testEtcdctl } from './etcdctl-script.ts';
import { skipBecause } from '../../support/requirements.ts';

const portsFrom = useCluster();

describe.each(NODES)('etcdctl at node %i', skipBecause(ETCDCTL_PROBLEM), (node) => {
  testEtcdctl(new URL('scripts/etcdctl', import.meta.url), () => portsFrom(node));
});
