/** Tests crashes with a long downtime. Repeated crashes are tested in live-runs.long.test.ts. */
import { describe, expect, test } from 'vitest';
import { getStatus, awaitConvergence, collectEvents, listFollowers, startCluster, until } from './support.ts';

describe('ClusterNode.crash()', () => {
  test('a follower that was down for a long time catches up from a snapshot, and sessions survive', async () => {
    const cluster = await startCluster({ snapshotEntries: 200 });
    const client = cluster.client();
    const events = collectEvents(cluster);
    await client.set('key/0', 'old');
    const [follower] = listFollowers(cluster);
    if (follower === undefined) throw new Error('There is no follower');
    await follower.crash();
    for (let i = 0; i < 1000; i += 50)
      await Promise.all(Array.from({ length: 50 }, (_, k) => client.set(`key/${(i + k) % 100}`, `${i + k}`)));
    // The leader may have begun sending a snapshot before it noticed the crash. That transfer delays log compaction, so keep
    // writing until the leader has taken a few more snapshots.
    await until('the leader has compacted its log', async () => {
      await Promise.all(Array.from({ length: 50 }, () => client.set('key/0', 'again')));
      return (getStatus(cluster, cluster.view().leader)?.raft.first ?? 0) > 400;
    });
    await follower.restart();
    await awaitConvergence(cluster);
    await until('the snapshot transfer is reported', () =>
      events.some(({ kind, text }) => kind === 'snapshot' && text.startsWith(`sends n${follower.id}`)),
    );
    const status = getStatus(cluster, follower.id);
    expect(status?.keys).toBe(100);
    expect(status?.snapshotIndex).toBeGreaterThan(400);

    // The session was opened before the snapshot, so the node that installed the snapshot must know it.
    for (const node of cluster.nodes) if (node.id !== follower.id) await node.crash();
    for (const node of cluster.nodes) if (node.id !== follower.id) await node.restart();
    await client.set('key/0', 'new');
    const reader = cluster.client({ node: follower.id });
    expect(await reader.getText('key/0')).toBe('new');
    expect(await reader.getText('key/99')).toBe('999');
  });
});
