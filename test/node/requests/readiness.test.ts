/** Tests the readiness check on complete nodes in virtual time, while nodes are partitioned, removed or wiped. */

import { expect, test } from 'vitest';
import { createPut, createRangeQuery } from '../../../src/kv/operation.ts';
import type { Reply } from '../../../src/net/protocol.ts';
import { READ_NEWEST_REVISION, createWriteRequest } from '../../../src/net/request-kinds.ts';
import { SERVER_TIMING } from '../../../src/raft/settings.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { SoloNode, createHello } from '../solo.ts';

const READINESS_CHECK = { kind: 'ready' } as const;

/** Starts three nodes, and returns them with the leader and a follower. */
function startCluster(seed: number): {
  readonly cluster: NodeNetwork;
  readonly leader: number;
  readonly follower: number;
} {
  const cluster = new NodeNetwork({ nodes: 3, seed, snapshotEntries: 100_000 });
  const leader = cluster.runUntilElected().id;
  cluster.run(cluster.nowMs + 500);
  return { cluster, leader, follower: leader === 1 ? 2 : 1 };
}

/**
 * Returns the reason why a node is not ready, or an empty string if it is ready. Asserts that the reply arrives within
 * 600 ms.
 */
function checkReadiness(cluster: NodeNetwork, id: number): string {
  const startMs = cluster.nowMs;
  const reply: Reply = cluster.submitAndWait(id, READINESS_CHECK);
  expect(cluster.nowMs - startMs).toBeLessThan(600);
  if (reply.kind === 'ok') return '';
  expect(reply).toMatchObject({ kind: 'error', code: 'unavailable' });
  return reply.kind === 'error' ? reply.message : reply.kind;
}

test('a member of a healthy cluster is ready, and has applied everything that was committed before the check', () => {
  const { cluster, leader, follower } = startCluster(1);
  for (let i = 0; i < 20; i++) {
    const write = cluster.submitAndWait(leader, createWriteRequest(createPut('k', String(i))));
    const ready = cluster.submitAndWait(follower, READINESS_CHECK);
    if (write.kind !== 'done' || ready.kind !== 'ok') {
      throw new Error(`Unexpected replies: ${write.kind}, ${ready.kind}`);
    }
    expect(ready.index).toBeGreaterThanOrEqual(write.index);
  }
});

test('the nodes of a server stay ready while a round trip takes 800 ms', () => {
  const cluster = new NodeNetwork({ nodes: 3, seed: 1, shouldCampaignOnBootstrap: true, raft: SERVER_TIMING });
  cluster.run(500);
  for (const id of [2, 3]) {
    cluster.link(1, id, { latencyMsMin: 400 });
    cluster.link(id, 1, { latencyMsMin: 400 });
  }
  for (const id of [1, 2, 3]) expect(cluster.submitAndWait(id, READINESS_CHECK)).toMatchObject({ kind: 'ok' });
});

test('a partitioned leader or follower is not ready until the partition heals', () => {
  const { cluster, leader, follower } = startCluster(2);
  for (const id of [follower, leader]) {
    cluster.isolate(id);
    // The node has not noticed the partition yet.
    expect(checkReadiness(cluster, id)).toMatch(/^It (?:has not caught up with the leader|knows no leader)/);
    cluster.run(cluster.nowMs + 2000);
    expect(checkReadiness(cluster, id)).toBe('It knows no leader');
    cluster.heal();
    cluster.runUntilElected();
    cluster.run(cluster.nowMs + 1000);
    expect(checkReadiness(cluster, id)).toBe('');
  }
});

test('a node that lost its data directory is not ready, and reports that its peers reject it', () => {
  const { cluster, leader, follower } = startCluster(3);
  cluster.wipe(follower);
  cluster.start(follower);
  expect(checkReadiness(cluster, follower)).not.toBe('');
  cluster.run(cluster.nowMs + 1000);
  expect(checkReadiness(cluster, follower)).toMatch(/^It is refused by n\d: n\d is on a new data directory/);
  expect(checkReadiness(cluster, leader)).toBe('');
});

test('a node is not ready before it is added or after it is removed', () => {
  const { cluster, leader, follower } = startCluster(4);
  const joiningNode = cluster.join();
  expect(checkReadiness(cluster, joiningNode)).toBe('It waits to be added to a cluster');
  // The node also rejects client requests immediately, with the same reason.
  for (const request of [READ_NEWEST_REVISION, createWriteRequest(createPut('k', 'v'))]) {
    expect(cluster.submitAndWait(joiningNode, request)).toMatchObject({
      code: 'unavailable',
      message: 'This node waits to be added to a cluster',
    });
  }
  expect(
    cluster.submitAndWait(leader, { kind: 'changeMembers', changes: [{ kind: 'remove', node: follower }] }).kind,
  ).toBe('ok');
  expect(checkReadiness(cluster, follower)).not.toBe('');
  cluster.run(cluster.nowMs + 1000);
  expect(checkReadiness(cluster, follower)).toMatch(/no longer a member of this cluster$/);
});

test('a storage engine mismatch is reported by the joining node, and by the leader when it is asked to add that node', () => {
  const joiningNode = new SoloNode({ voters: [] });
  joiningNode.deliver(2, { ...createHello(2), engine: 'lsm' });
  joiningNode.runTurns();
  const problem =
    'It refuses n2: n2 uses the storage engine "lsm", but n1 uses "memory": start n1 with --engine lsm on an empty directory. Keep the old directory until you have checked the keys';
  expect(joiningNode.submit(READINESS_CHECK)).toMatchObject([{ code: 'unavailable', message: problem }]);
  expect(joiningNode.node.status().problems).toEqual([problem]);

  const leader = new SoloNode().completeHandshakes();
  leader.becomeLeader();
  leader.deliver(4, { ...createHello(4), initialMembers: [], engine: 'lsm' });
  leader.runTurns();
  const reason =
    'n4 uses the storage engine "lsm", but n1 uses "memory": start n4 with --engine memory on an empty directory. Keep the old directory until you have checked the keys';
  // No peer has acknowledged the first entry of this leader.
  expect(leader.node.status().problems).toEqual([
    `It refuses n4: ${reason}`,
    expect.stringContaining('stalled writes'),
  ]);
  const changes = [{ kind: 'add', node: 4, address: '' }] as const;
  expect(leader.submit({ kind: 'changeMembers', changes })).toMatchObject([
    { code: 'bad_request', message: `Cannot add n4: ${reason}` },
  ]);
});

test('the readiness check reports a rejected handshake with another member, instead of just the missing leader', () => {
  const member = new SoloNode();
  // Node 4 is not a member, so its rejected handshake is not reported as the reason.
  member.deliver(4, { ...createHello(4), cluster: 'other' });
  member.runTurns();
  expect(member.submit(READINESS_CHECK)).toMatchObject([{ message: 'It knows no leader' }]);
  member.deliver(2, { ...createHello(2), cluster: 'other' });
  member.runTurns();
  expect(member.submit(READINESS_CHECK)).toMatchObject([
    { message: 'It refuses n2: n2 belongs to another cluster: to "other", not to "test"' },
  ]);
});

test('the readiness check does not wait behind large reads', () => {
  const solo = new SoloNode({ voters: [1] });
  solo.runTurns(10_000);
  solo.submit(createWriteRequest(createPut('k', 'v'.repeat(1_000_000))));
  solo.runTurns();
  const read = { kind: 'query', query: createRangeQuery({ start: 'k', end: 'l' }) } as const;
  const kinds: string[] = [];
  for (const request of [...Array.from({ length: 20 }, () => read), READINESS_CHECK]) {
    solo.node.submit(request, { forward: true }, ({ kind }) => void kinds.push(kind));
  }
  solo.runTurns();
  expect(kinds).toHaveLength(21);
  expect(kinds.slice(0, 5)).toContain('ok');
});

test('a node has just lost its leader for one election timeout, and not after a restart', () => {
  const cluster = new NodeNetwork({ nodes: 2, seed: 1, raft: SERVER_TIMING });
  const leader = cluster.runUntilElected().id;
  const follower = cluster.host(3 - leader);
  cluster.run(cluster.nowMs + 500);

  cluster.crash(leader);
  cluster.runUntil(() => follower.runningNode.leader === 0, 10_000);
  cluster.run(cluster.nowMs + SERVER_TIMING.electionMs - 100);
  expect(follower.runningNode.summary.hasJustLostLeader).toBe(true);
  cluster.run(cluster.nowMs + 200);
  cluster.submitAndWait(follower.id, READINESS_CHECK);
  expect(follower.runningNode.summary.hasJustLostLeader).toBe(false);

  cluster.crash(follower.id);
  cluster.start(follower.id);
  expect(follower.runningNode.summary.hasJustLostLeader).toBe(false);
});
