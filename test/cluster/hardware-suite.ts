/** Tests of disk faults that a real cluster must pass with either engine. */
import { describe, expect, test } from 'vitest';
import type { Cluster } from '../../src/cluster/cluster.ts';
import { at } from '../../src/lib/assert.ts';
import { catchErrorCode, awaitConvergence, listFollowers, sharedCluster, getStatus, until } from './support.ts';

export const HEALTHY = { disk: 'healthy', clock: 'normal' };

export function listDiskAndClockStates(cluster: Cluster): readonly unknown[] {
  return cluster.view().nodes.map((node) => node.hardware);
}

/** Tests full and failing disks with each engine. */
export function describeDiskFaults(engines: readonly ('memory' | 'lsm')[]): void {
  describe.each(engines)('with the %s engine', (engine) => {
    const getCluster = sharedCluster({ engine });

    test('a follower with a full disk stores nothing, and catches up once it has free space again', async () => {
      const cluster = await getCluster();
      const node = at(listFollowers(cluster), 0);
      node.setDisk('full');
      const { index } = await cluster.client().write('color', 'red');
      await until('the disk is full', () => getStatus(cluster, node.id)?.storage === 'full');
      expect(getStatus(cluster, node.id)?.raft.durable).toBeLessThan(index);
      node.setDisk('healthy');
      await until(
        'the follower has applied the write',
        () => (getStatus(cluster, node.id)?.raft.applied ?? 0) >= index,
      );
      await until('the follower has free space', () => getStatus(cluster, node.id)?.storage === 'ok');
    });

    test('a cluster whose disks are all full acknowledges no write, but serves reads', async () => {
      const cluster = await getCluster();
      const client = cluster.client();
      await client.set('color', 'red');
      for (const node of cluster.nodes) node.setDisk('full');
      expect(await catchErrorCode(cluster.client({ timeoutMs: 300 }).set('size', 'big'))).not.toBe('none');
      expect(await client.getText('color')).toBe('red');
      for (const node of cluster.nodes) node.setDisk('healthy');
      await until('writes work', async () => (await catchErrorCode(client.set('color', 'blue'))) === 'none');
    });

    test('a node stops when its disk fails, and has every acknowledged write after a restart', async () => {
      const cluster = await getCluster();
      const client = cluster.client();
      await client.set('color', 'red');
      const leader = await cluster.leader();
      leader.setDisk('failing');
      await client.set('size', 'big');
      await until('the old leader has stopped', () => getStatus(cluster, leader.id)?.storage === 'failed');
      expect(listDiskAndClockStates(cluster)).toEqual([HEALTHY, HEALTHY, HEALTHY]);
      await leader.restart();
      await awaitConvergence(cluster);
      await cluster.transferLeader(leader.id);
      expect([await client.getText('color'), await client.getText('size')]).toEqual(['red', 'big']);
    });
  });
}
