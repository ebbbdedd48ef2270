/**
 * The cluster that scripts of etcd's API talk to.
 *
 * What they expect was recorded from an etcd 3.5.16 of three nodes, with `etcdctl` 3.4. With `ETCD_PORTS=2379,2389,2399` they talk to a real
 * etcd at these ports of this machine, and delete all its keys; with `-u` too they write down what it answers. Give each test file a
 * new etcd: after the calls, the members of an etcd 3.5.16 no longer agree on their revision.
 */
import { afterAll, beforeAll } from 'vitest';
import { Cluster, type ClusterHandle } from '../../../src/index.ts';
import { defined } from '../../../src/lib/assert.ts';

const etcdPorts = process.env['ETCD_PORTS']?.split(',').map(Number);

/** The nodes at which scripts are run. A second follower would do the same as the first. */
export const ROLES: readonly Role[] = etcdPorts === undefined ? ['leader', 'follower'] : ['leader'];

type Role = 'leader' | 'follower';

/** Starts a cluster for the tests of a file. @returns gives the ports of its nodes, from one that has this role now */
export function useCluster(): (role: Role) => Promise<readonly number[]> {
  let cluster: ClusterHandle | undefined;
  beforeAll(async () => {
    if (etcdPorts === undefined) cluster = await Cluster.start({ nodes: 3, clientPorts: true });
  });
  afterAll(() => cluster?.stop());
  return async (role) => {
    if (etcdPorts !== undefined) return etcdPorts;
    const running = defined(cluster, 'cluster');
    const ports = running.nodes.map(({ client }) => Number(client.split(':').at(-1)));
    const { id } = await running.leader();
    const first = role === 'leader' ? id - 1 : id % ports.length;
    return [...ports.slice(first), ...ports.slice(0, first)];
  };
}
