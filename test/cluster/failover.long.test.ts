/**
 * Crashes nodes on real threads, and checks that no acknowledged write is lost and that the cluster stays available.
 */
import { describe, expect, test } from 'vitest';
import {
  getStatus,
  awaitConvergence,
  collectEvents,
  listFollowers,
  sharedCluster,
  startCluster,
  until,
} from './support.ts';

const getCluster = sharedCluster();

describe('ClusterNode.crash()', () => {
  test('does not stop writes when the leader crashes, and the old leader catches up after a restart', async () => {
    const cluster = await getCluster();
    const client = cluster.client();
    await client.set('before', '1');
    const oldLeader = await cluster.leader();
    await oldLeader.crash();
    expect(oldLeader.state).toBe('crashed');
    expect(cluster.view().nodes[oldLeader.id - 1]?.reason).toBe('crashed on purpose');
    for (let i = 0; i < 20; i++) await client.set(`after/${i}`, String(i));
    expect((await cluster.leader()).id).not.toBe(oldLeader.id);
    await oldLeader.restart();
    await awaitConvergence(cluster);
    expect(getStatus(cluster, oldLeader.id)?.keys).toBe(21);
    const reader = cluster.client({ node: oldLeader.id });
    expect(await reader.getText('before')).toBe('1');
    expect(await reader.scan('after/')).toHaveLength(20);
  });

  test('is followed by an automatic restart if autoRestart is set', async () => {
    const cluster = await startCluster({ nodes: 1, autoRestart: true });
    const victim = await cluster.leader();
    await victim.crash();
    await until('the node runs again', () => victim.state === 'running');
    await cluster.client().set('a', 'b');
    await awaitConvergence(cluster);
  });
});

describe('ClusterNode.wipe()', () => {
  test('makes the other nodes reject the wiped node and report why, and the cluster continues without it', async () => {
    const cluster = await startCluster();
    const client = cluster.client();
    const events = collectEvents(cluster);
    await client.set('a', '1');
    const [victim] = listFollowers(cluster);
    if (victim === undefined) throw new Error('There is no follower');
    // The other nodes detect the wipe only if they have connected to the node before. The first write does not
    // guarantee that, because it needed only a majority.
    await awaitConvergence(cluster);
    await victim.wipe();
    expect(victim.state).toBe('crashed');
    await client.set('a', '2');
    await victim.restart();
    await until('every other node rejects the wiped node', () => {
      const rejections = events.filter(({ kind, text }) => kind === 'rejectPeer' && text.includes(`n${victim.id}`));
      return new Set(rejections.map(({ node }) => node)).size === 2;
    });
    const rejection = events.find(({ kind }) => kind === 'rejectPeer')?.text;
    expect(rejection).toBe(
      `refuses n${victim.id}: n${victim.id} is on a new data directory, so it has lost its votes and acknowledgements: remove n${victim.id} and add it again, with "oxide-kv member remove ${victim.id}" and "oxide-kv member add ${victim.id} ADDR"`,
    );
    await client.set('a', '3');
    expect(await client.getText('a')).toBe('3');
    // The wiped node has no data, and must not respond as if the keys did not exist.
    const victimClient = cluster.client({ node: victim.id, timeoutMs: 500 });
    await expect(victimClient.get('a')).rejects.toMatchObject({ code: 'unavailable' });
    expect(getStatus(cluster, victim.id)?.keys).toBe(0);
  });
});
