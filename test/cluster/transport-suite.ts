/** Tests of link faults that a real cluster must pass on either transport. */
import { describe, expect, test } from 'vitest';
import type { Cluster } from '../../src/cluster/cluster.ts';
import { SupervisedNode } from '../../src/cluster/supervised-node.ts';
import { defined } from '../../src/lib/assert.ts';
import type { Address } from '../../src/net/address.ts';
import { sharedCluster, until } from './support.ts';

export function getPeerAddress(cluster: Cluster, id: number): Address {
  const node = cluster.node(id);
  return defined(node instanceof SupervisedNode ? node.peerAddress : undefined, 'peer address');
}

async function awaitOtherLeader(cluster: Cluster, oldLeaderId: number): Promise<void> {
  await until('another node leads', () => ![0, oldLeaderId].includes(cluster.view().leader));
}

/** Tests that link faults take effect on each transport. */
export function describeLinkFaults(transports: readonly ('channel' | 'tcp')[]): void {
  describe.each(transports)('over %s', (transport) => {
    const getCluster = sharedCluster({ transport });

    test('view() reports which transport is in use', async () => {
      expect((await getCluster()).view().transport).toBe(transport);
    });

    test.each<readonly [string, (cluster: Cluster, id: number, other: number) => void]>([
      ['a partition', (cluster, id) => cluster.partition([[id]])],
      ['isolation', (cluster, id) => cluster.isolate(id)],
      ['blocked outgoing links', (cluster, id, other) => cluster.link(id, other, { blocked: true })],
      ['blocked incoming links', (cluster, id, other) => cluster.link(other, id, { blocked: true })],
      ['100 % message loss', (cluster, id, other) => cluster.link(id, other, { loss: 1 })],
      ['a long delay', (cluster, id, other) => cluster.link(id, other, { delayMs: 60_000 })],
    ])('the leader is deposed by %s, and catches up after heal()', async (name, inject) => {
      const cluster = await getCluster();
      const { id } = await cluster.leader();
      for (const other of cluster.nodes) if (other.id !== id) inject(cluster, id, other.id);
      await awaitOtherLeader(cluster, id);
      await cluster.client().set('b', name);
      cluster.heal();
      expect(await cluster.client({ node: id }).getText('b')).toBe(name);
    });
  });
}
