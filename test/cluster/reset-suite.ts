/** A test of reset() that real and simulated clusters must both pass. */
import { expect, test } from 'vitest';
import type { SimulatedCluster } from '../../src/simulate/cluster.ts';
import type { Cluster } from '../../src/cluster/cluster.ts';

/** Tests that reset() replaces a wiped node, on each kind of cluster. */
export function testResetOfWipedNode(
  clusters: readonly (readonly [where: string, start: () => Promise<Cluster | SimulatedCluster>])[],
): void {
  test.each(clusters)(
    'replaces a wiped node, so that the cluster tolerates a failure again: %s',
    async (_where, start) => {
      const cluster = await start();
      const client = cluster.client();
      await client.set('a', '1');
      await cluster.node(1).wipe();
      await cluster.reset();
      expect(cluster.view().nodes.map(({ memberRole }) => memberRole)).toEqual(['voter', 'voter', 'voter']);
      await (await cluster.leader()).crash();
      await client.set('a', '2');
      await cluster.stop();
    },
  );
}
