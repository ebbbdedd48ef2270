/** Tests a cluster in virtual time that is controlled by commands. */
import { describe, expect, test } from 'vitest';
import { until } from '../../cluster/support.ts';
import { NODES, User, readColor } from './user.ts';

describe('VirtualCluster', () => {
  test('rejects a wiped node that tries to rejoin under its old identity', async () => {
    const user = await User.start();
    const { cluster, events } = user;
    await user.runUntil(() => cluster.view().leader !== 0);
    await user.beginCommands('set color red');
    await user.runUntil(() => user.hasSucceeded('set color red'));
    const wipedId = cluster.view().leader === 1 ? 2 : 1;
    await cluster.node(wipedId).wipe();
    expect(cluster.view().nodes[wipedId - 1]).toMatchObject({ state: 'crashed', status: undefined });
    void cluster.node(wipedId).restart();
    await user.runUntil(() => events.filter(({ kind }) => kind === 'rejectPeer').length === 4);
    expect(cluster.view().nodes[wipedId - 1]).toMatchObject({ state: 'running', status: { keys: 0 } });
  });

  test('elects another leader while the leader is frozen or isolated, and both old leaders rejoin', async () => {
    const user = await User.start();
    const { cluster } = user;
    const getLeader = (): number => cluster.view().leader;
    const getState = (id: number): string | undefined => cluster.view().nodes[id - 1]?.state;
    await user.runUntil(() => getLeader() !== 0);
    const firstLeader = getLeader();
    await user.beginCommands(`freeze n${firstLeader}`);
    expect(getState(firstLeader)).toBe('frozen');
    await user.runUntil(() => getLeader() !== firstLeader && getLeader() !== 0);
    const secondLeader = getLeader();
    await user.beginCommands(`thaw n${firstLeader}`);
    expect(getState(firstLeader)).toBe('running');
    await user.beginCommands(`isolate n${secondLeader}`);
    await user.runUntil(() => getLeader() !== secondLeader && getLeader() !== 0);
    await user.beginCommands('heal');
    await user.runUntil(() => {
      const { nodes, term } = cluster.view();
      return nodes.every(({ status }) => status?.raft.term === term && status.raft.leader === getLeader());
    });
    await user.beginCommands('set color red');
    await user.runUntil(() => user.hasSucceeded('set color red'));
  });

  test('advances time only after `control("run")` and until `control("stop")`', async () => {
    const { cluster } = await User.start();
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect(cluster.view()).toMatchObject({ atMs: 0, leader: 0 });
    cluster.time.control('run');
    await until('a leader is elected', () => cluster.view().leader !== 0);
    cluster.time.control('stop');
    const { atMs } = cluster.view();
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect(cluster.view().atMs).toBe(atMs);
  });
});

test.each(['cut', 'lossy', 'slow'])(
  'the fault "%s" affects one direction of a link, and "heal" ends it',
  async (fault) => {
    const user = await User.start();
    const { cluster } = user;
    await user.runUntil(() => cluster.view().leader !== 0);
    const { leader } = cluster.view();
    const followerId = (leader % NODES.length) + 1;
    const getRole = (id: number): string | undefined =>
      cluster.view().nodes.find((node) => node.id === id)?.status?.raft.role;
    await user.runUntil(() => getRole(followerId) === 'follower');
    const amount = { cut: '', lossy: ' 100%', slow: ' 5000ms' }[fault] ?? '';
    await user.beginCommands(`${fault} n${leader}>n${followerId}${amount}`);
    expect(cluster.view().links).toMatchObject([{ from: leader, to: followerId, blocked: fault === 'cut' }]);
    // The node receives nothing from its leader, but can reach all other nodes.
    await user.runUntil(() => getRole(followerId) === 'preCandidate');
    expect(cluster.view().leader).toBe(leader);
    await user.beginCommands(`heal n${leader}>n${followerId}`);
    expect(cluster.view().links).toEqual([]);
    await user.runUntil(() => getRole(followerId) === 'follower');
  },
);

async function startWithLeader(): Promise<{ user: User; leader: number }> {
  const user = await User.start();
  await user.runUntil(() => user.cluster.view().leader !== 0);
  return { user, leader: user.cluster.view().leader };
}

describe('hardware fault commands', () => {
  test('a leader with a slow clock is replaced', async () => {
    const { user, leader } = await startWithLeader();
    await user.beginCommands(`clock n${leader} slow`);
    await user.runUntil(() => user.cluster.view().leader !== leader);
    await user.beginCommands(`clock n${leader} normal`);
    expect(user.cluster.view().nodes[leader - 1]?.hardware).toEqual({ disk: 'healthy', clock: 'normal' });
  });

  test('a node with a fast clock times out although heartbeats arrive on time', async () => {
    const { user, leader } = await startWithLeader();
    const fastClockId = (leader % NODES.length) + 1;
    await user.runUntil(() => user.cluster.view().nodes[fastClockId - 1]?.status?.raft.leader === leader);
    await user.beginCommands(`clock n${fastClockId} fast`);
    await user.runUntil(() => user.cluster.view().nodes[fastClockId - 1]?.status?.raft.role === 'preCandidate');
    expect(user.cluster.view().leader).toBe(leader);
  });

  test("a failing disk fails one write, which puts the node's storage in the state `failed` until the node restarts", async () => {
    const { user, leader } = await startWithLeader();
    await user.beginCommands(`disk n${leader} failing`, `set color red via n${leader}`);
    await user.runUntil(() => user.cluster.view().nodes[leader - 1]?.status?.storage === 'failed');
    await user.beginCommands(`crash n${leader}`, `restart n${leader}`);
    await user.runUntil(() => user.cluster.view().nodes[leader - 1]?.status?.storage === 'ok');
    expect(user.cluster.view().nodes[leader - 1]?.hardware.disk).toBe('healthy');
  });

  test('a node with a full disk waits, and continues when there is free space again', async () => {
    const { user, leader } = await startWithLeader();
    const fullDiskId = (leader % NODES.length) + 1;
    const getStatus = () => user.cluster.view().nodes[fullDiskId - 1]?.status;
    await user.beginCommands(`disk n${fullDiskId} full`);
    await user.beginCommands('set color red');
    await user.runUntil(() => user.hasSucceeded('set color red') && getStatus()?.storage === 'full');
    expect(getStatus()?.raft.durable).toBeLessThan(user.cluster.view().nodes[leader - 1]?.status?.raft.last.index ?? 0);
    await user.beginCommands(`disk n${fullDiskId} healthy`);
    await user.runUntil(() => readColor(user.cluster, fullDiskId) === 'red');
  });

  test('a slow disk delays a write', async () => {
    const { user, leader } = await startWithLeader();
    const { cluster } = user;
    await user.beginCommands(`disk n${leader} slow`);
    const startedMs = cluster.time.nowMs();
    await user.beginCommands('set color red');
    await user.runUntil(() => user.hasSucceeded('set color red'));
    expect(cluster.time.nowMs() - startedMs).toBeGreaterThan(100);
  });
});
