/**
 * Provides the cluster for the golden tests that run scripted calls of etcd's API.
 *
 * The expected output was recorded from a three-node etcd 3.5.16, with `etcdctl` 3.4. With `ETCD_PORTS=2379,2389,2399`,
 * the scripts run against a real etcd on these local ports, and delete all its keys. Add `-u` to record its responses.
 * Start a new etcd for each test file, because the members of etcd 3.5.16 disagree on their revision after a run.
 */

import { afterAll, beforeAll } from 'vitest';
import { Cluster, type ClusterHandle } from '../../../src/index.ts';
import { defined } from '../../../src/lib/assert.ts';

const etcdPorts = process.env['ETCD_PORTS']?.split(',').map(Number);

/**
 * Each script is sent once to a node of each of these roles. One follower is enough, because all followers behave
 * alike.
 */
export const ROLES: readonly Role[] = etcdPorts === undefined ? ['leader', 'follower'] : ['leader'];

type Role = 'leader' | 'follower';

/**
 * Starts a cluster for the tests of a file. The returned function lists the client ports of all nodes. The first port
 * belongs to a node that has the given role.
 */
export function useCluster(): (role: Role) => Promise<readonly number[]> {
  let cluster: ClusterHandle | undefined;
  beforeAll(async () => {
    if (etcdPorts === undefined) cluster = await Cluster.start({ nodes: 3, seed: 1, clientPorts: true });
  });
  afterAll(() => cluster?.stop());
  return async (role) => {
    if (etcdPorts !== undefined) return etcdPorts;
    const runningCluster = defined(cluster, 'cluster');
    const ports = runningCluster.nodes.map(({ client }) => Number(client.split(':').at(-1)));
    const { id } = await runningCluster.leader();
    const firstIndex = role === 'leader' ? id - 1 : id % ports.length;
    return [...ports.slice(firstIndex), ...ports.slice(0, firstIndex)];
  };
}
