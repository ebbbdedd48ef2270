/** Tests membership changes that fail. */
import { describe, expect, test } from 'vitest';
import { catchErrorCode, sharedCluster, startCluster, awaitVoters } from './support.ts';

const getCluster = sharedCluster();

describe('Cluster.addNode()', () => {
  test('rejects when the change cannot be committed, and leaves the cluster usable', async () => {
    const cluster = await startCluster({ nodes: 3 });
    const [a, b] = cluster.nodes.filter((node) => node.id !== cluster.view().leader);
    await Promise.all([a?.crash(), b?.crash()]);
    expect(await catchErrorCode(cluster.addNode({ timeoutMs: 700 }))).toMatch(/unavailable|unknown/);
    await Promise.all([a?.restart(), b?.restart()]);
    // The node may or may not have been added. If it was, it can be removed again.
    await cluster.leader();
    for (const { id } of cluster.nodes) {
      if (id > 3) await cluster.removeNode(id);
    }
    await awaitVoters(cluster, [1, 2, 3]);
    expect(await cluster.client().set('a', '1')).toBeGreaterThan(0);
  });
});

describe('Cluster.transferLeader() and ClusterNode.compact()', () => {
  test('a transfer to an unreachable node has an unknown outcome, and the old leader continues', async () => {
    const cluster = await getCluster();
    const leader = await cluster.leader();
    const targetId = cluster.nodes.find(({ id }) => id !== leader.id)?.id ?? 0;
    cluster.link(leader.id, targetId, { blocked: true });
    await expect(cluster.transferLeader(targetId, { timeoutMs: 700 })).rejects.toMatchObject({
      code: 'unknown',
      message: 'Timed out after 700 ms, before leadership was transferred, which may still happen',
    });
    expect((await cluster.leader()).id).toBe(leader.id);
    expect(await cluster.client().set('a', '1')).toBeGreaterThan(0);
  });
});
