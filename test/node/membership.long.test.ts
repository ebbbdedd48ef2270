/**
 * Tests membership changes on complete nodes in virtual time, from the client's request to the handshake with the new
 * node.
 */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../src/kv/operation.ts';
import { assert } from '../../src/lib/assert.ts';
import type { NodeStatus, Reply } from '../../src/net/protocol.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { makeEntry } from '../../src/raft/entry.ts';
import {
  type Config,
  type MemberChange,
  bootstrapConfig,
  applyMemberChanges,
  leaveJointConfig,
  encodeConfig,
} from '../../src/raft/membership.ts';
import { NodeNetwork } from '../support/node-network.ts';
import { createGetRequest, extractValue } from '../support/requests.ts';
import { SoloNode, createHello, omitHellosAndAlarms, createPutEntries } from './solo.ts';

const add = (node: number): MemberChange => ({ kind: 'add', node, address: `host-${node}:1` });
const remove = (node: number): MemberChange => ({ kind: 'remove', node });

/** Returns the configuration after a committed change. */
function buildConfig(change: MemberChange, index: number, previousConfig: Config): Config {
  const next = applyMemberChanges(previousConfig, [change], index);
  assert(next.ok, 'The change is possible');
  return leaveJointConfig(next.config);
}

/** Starts three initial members and elects a leader. Also starts `joiningCount` nodes that are not members yet. */
function startCluster(seed: number, joiningCount = 0, snapshotEntries = 100_000): NodeNetwork {
  const cluster = new NodeNetwork({ nodes: 3, seed, snapshotEntries });
  for (let i = 0; i < joiningCount; i++) cluster.join();
  cluster.runUntilElected();
  return cluster;
}

function readStatus(cluster: NodeNetwork, id: number): NodeStatus {
  return cluster.host(id).runningNode.status();
}

/** Submits a membership change to a node, and retries while another change is in progress. */
function changeMembers(cluster: NodeNetwork, node: number, ...changes: readonly MemberChange[]): Reply {
  for (;;) {
    const reply = cluster.submitAndWait(node, { kind: 'changeMembers', changes });
    if (reply.kind !== 'error' || reply.code !== 'change_pending') return reply;
    cluster.run(cluster.nowMs + 50);
  }
}

function expectPutToSucceed(cluster: NodeNetwork, node: number, key: string, value = `of ${key}`): void {
  expect(cluster.submitAndWait(node, createWriteRequest(createPut(key, value)))).toMatchObject({
    kind: 'done',
  });
}

function get(cluster: NodeNetwork, node: number, key: string): Reply {
  return cluster.submitAndWait(node, createGetRequest(key));
}

/** Runs until all live members agree on exactly these voters, and have caught up. */
function runUntilVoters(cluster: NodeNetwork, voters: readonly number[]): void {
  const hasConverged = (): boolean =>
    cluster.upHosts
      .filter((host) => voters.includes(host.id))
      .every(({ runningNode }) => {
        const { config, configIndex, commit, applied } = runningNode.status().raft;
        const hasOnlyVoters = config.outgoing.length === 0 && config.learners.length === 0;
        return hasOnlyVoters && String(config.voters) === String(voters) && commit >= configIndex && applied === commit;
      });
  expect(cluster.runUntil(hasConverged, 10_000)).toBe(true);
}

function takeEventTexts(cluster: NodeNetwork, id: number, kind: string): readonly string[] {
  const events = cluster.host(id).takeEvents();
  return events.filter((event) => event.kind === kind).map(({ text }) => text);
}

/** Crashes a node, and waits until the others know a leader. */
function crashAndReelect(cluster: NodeNetwork, id: number): void {
  cluster.crash(id);
  cluster.runUntilElected();
  cluster.run(cluster.nowMs + 200);
}

function pickOtherNode(excludedId: number): number {
  return excludedId === 1 ? 2 : 1;
}

describe('a membership change', () => {
  test.each([1, 2, 3])('adds a joining node if the request is sent to n%i', (node) => {
    const cluster = startCluster(node, 1);
    expectPutToSucceed(cluster, 1, 'before');
    cluster.run(cluster.nowMs + 2000);
    expect(readStatus(cluster, 4).raft).toMatchObject({ role: 'follower', term: 0, commit: 0 });
    expect(readStatus(cluster, 4).members).toEqual([]);
    expect(changeMembers(cluster, node, add(4)).kind).toBe('ok');
    runUntilVoters(cluster, [1, 2, 3, 4]);
    expectPutToSucceed(cluster, 4, 'after');
    expect(extractValue(get(cluster, 4, 'before'))).toBe('of before');
    const members = readStatus(cluster, 4).members.map(({ id, role, address }) => [id, role, address]);
    expect(members).toEqual([
      [1, 'voter', ''],
      [2, 'voter', ''],
      [3, 'voter', ''],
      [4, 'voter', 'host-4:1'],
    ]);
    // The new node counts towards the majority, so one of the others may crash.
    crashAndReelect(cluster, node);
    expectPutToSucceed(cluster, 4, 'with three');
    cluster.crash(pickOtherNode(node));
    expect(cluster.submitAndWait(4, createGetRequest('x'))).toMatchObject({ code: 'unavailable' });
  });

  test('rejects each kind of invalid change with its own error code', () => {
    const cluster = startCluster(4, 1);
    const codes = [
      changeMembers(cluster, 1, add(2)),
      changeMembers(cluster, 2, remove(9)),
      changeMembers(cluster, 3, remove(1), remove(2), remove(3)),
      changeMembers(cluster, 1),
      changeMembers(cluster, 1, remove(2), add(2)),
      changeMembers(cluster, 1, { kind: 'promote', node: 1 }),
      // These 13 additions would make 16 members, which is over the limit.
      changeMembers(cluster, 1, ...Array.from({ length: 13 }, (_, i) => add(4 + i))),
    ].map((reply) => (reply.kind === 'error' ? reply.code : reply.kind));
    expect(codes).toEqual([
      'already_member',
      'not_member',
      'cannot_remove_last_server',
      'bad_request',
      'bad_request',
      'already_member',
      'too_many_members',
    ]);
    expect(readStatus(cluster, 1).raft.configIndex).toBe(0);
  });

  test('rejects an address that belongs to another node or is a client port, and suggests the right command', () => {
    const cluster = new NodeNetwork({ nodes: 3, seed: 19, snapshotEntries: 100_000 });
    for (let i = 0; i < 2; i++) cluster.join();
    for (const { runningNode, id } of cluster.upHosts) runningNode.setClientAddress(`host-${id}:9`);
    cluster.runUntilElected();
    expect(changeMembers(cluster, 1, add(4)).kind).toBe('ok');
    const invalidChanges: readonly (readonly [MemberChange, string])[] = [
      [{ kind: 'add', node: 5, address: 'host-4:1' }, 'host-4:1 is the address of n4; '],
      [{ kind: 'add', node: 5, address: 'host-2:9' }, 'host-2:9 is the client port of n2, not a peer address; '],
      [{ kind: 'addLearner', node: 5, address: 'host-5:9' }, 'host-5:9 is the client port of n5, not a peer address; '],
    ];
    for (const node of [1, 2, 4]) {
      for (const [invalidChange, problem] of invalidChanges) {
        expect(changeMembers(cluster, node, invalidChange)).toEqual({
          kind: 'error',
          code: 'bad_request',
          message: `Cannot add n5: ${problem}run "oxide-kv member add 5 ADDR" with the --addr of that node`,
        });
      }
    }
    expect(changeMembers(cluster, 1, add(5)).kind).toBe('ok');
  });

  test('removes the leader, which still responds to the requests that a follower has forwarded to it', () => {
    for (const seed of [5, 6, 7]) {
      const cluster = startCluster(seed);
      const leader = cluster.runUntilElected().id;
      const contactNode = pickOtherNode(leader);
      const write = cluster.submit(contactNode, createWriteRequest(createPut('k', 'v')));
      expect(changeMembers(cluster, contactNode, remove(leader)).kind).toBe('ok');
      expect(cluster.runUntil(() => write.outcome !== undefined, 5000)).toBe(true);
      expect(write.outcome).toMatchObject({ kind: 'done' });
      const remainingNodes = [1, 2, 3].filter((id) => id !== leader);
      runUntilVoters(cluster, remainingNodes);
      expect(cluster.runUntilElected().id).not.toBe(leader);
      expect(readStatus(cluster, leader).members.map(({ id }) => id)).toEqual(remainingNodes);
      cluster.run(cluster.nowMs + 3000);
      expect(readStatus(cluster, leader).raft.role).toBe('follower');
      const { term } = readStatus(cluster, contactNode).raft;
      cluster.run(cluster.nowMs + 3000);
      expect(readStatus(cluster, contactNode).raft.term).toBe(term);
    }
  });

  test('has an unknown outcome if the leader is lost, and may be retried', () => {
    const cluster = startCluster(8, 1);
    const leader = cluster.runUntilElected().id;
    cluster.run(cluster.nowMs + 500);
    const contactNode = pickOtherNode(leader);
    cluster.messages.startDropping(({ envelope }) => envelope.kind === 'forwardReply');
    const submission = cluster.submit(contactNode, { kind: 'changeMembers', changes: [add(4)] });
    cluster.run(cluster.nowMs + 3);
    cluster.crash(leader);
    cluster.messages.stopDropping();
    expect(cluster.runUntil(() => submission.outcome !== undefined, 10_000)).toBe(true);
    expect(submission.outcome).toMatchObject({ kind: 'error', code: 'unknown' });
    const retryReply = changeMembers(cluster, contactNode, add(4));
    expect(retryReply.kind === 'ok' || (retryReply.kind === 'error' && retryReply.code === 'already_member')).toBe(
      true,
    );
    cluster.start(leader);
    runUntilVoters(cluster, [1, 2, 3, 4]);
  });

  test('adds one node and removes another in one step', () => {
    const cluster = startCluster(9, 1);
    expect(changeMembers(cluster, 1, { kind: 'addLearner', node: 4, address: '' }).kind).toBe('ok');
    expect(cluster.runUntil(() => readStatus(cluster, 4).raft.commit > 1, 5000)).toBe(true);
    expect(readStatus(cluster, cluster.runUntilElected().id).members[3]).toMatchObject({
      id: 4,
      role: 'learner',
    });
    expect(changeMembers(cluster, 1, { kind: 'promote', node: 4 }, remove(2)).kind).toBe('ok');
    runUntilVoters(cluster, [1, 3, 4]);
  });

  test('reaches a node that was down while all the other members that it knew were replaced', () => {
    const cluster = startCluster(10, 2);
    const offlineNode = pickOtherNode(cluster.runUntilElected().id);
    cluster.crash(offlineNode);
    const oldMembers = [1, 2, 3].filter((id) => id !== offlineNode);
    const [first = 0, second = 0] = oldMembers;
    for (const id of [4, 5]) expect(changeMembers(cluster, first, add(id)).kind).toBe('ok');
    const allNodes = [1, 2, 3, 4, 5];
    runUntilVoters(cluster, allNodes);
    expect(changeMembers(cluster, 4, remove(first)).kind).toBe('ok');
    expect(changeMembers(cluster, 4, remove(second)).kind).toBe('ok');
    const voters = allNodes.filter((id) => !oldMembers.includes(id));
    runUntilVoters(cluster, voters);
    for (const id of oldMembers) cluster.crash(id);
    cluster.start(offlineNode);
    // The node's log mentions neither of the other two members, one of which is now the leader.
    runUntilVoters(cluster, voters);
    expectPutToSucceed(cluster, offlineNode, 'awake');
  });

  test('reaches a node through a snapshot, which includes the addresses of all members', () => {
    const cluster = startCluster(11, 1, 20);
    const offlineNode = pickOtherNode(cluster.runUntilElected().id);
    cluster.crash(offlineNode);
    expect(changeMembers(cluster, pickOtherNode(offlineNode), add(4)).kind).toBe('ok');
    runUntilVoters(cluster, [1, 2, 3, 4]);
    for (let i = 0; i < 60; i++) expectPutToSucceed(cluster, 4, 'k', `${i}`);
    expect(cluster.runUntil(() => readStatus(cluster, cluster.runUntilElected().id).raft.first > 20, 5000)).toBe(true);
    cluster.start(offlineNode);
    runUntilVoters(cluster, [1, 2, 3, 4]);
    expect(readStatus(cluster, offlineNode).raft.first).toBeGreaterThan(1);
    expect(readStatus(cluster, offlineNode).members[3]).toMatchObject({ id: 4, address: 'host-4:1' });
    cluster.crash(offlineNode);
    cluster.start(offlineNode);
    expect(readStatus(cluster, offlineNode).members[3]).toMatchObject({ id: 4, address: 'host-4:1' });
    runUntilVoters(cluster, [1, 2, 3, 4]);
  });
});

describe('a leadership transfer', () => {
  test('makes the target the leader, whichever node receives the request', () => {
    const cluster = startCluster(18);
    for (const [contactNode, to] of [
      [1, 3],
      [1, 2],
      [2, 1],
      [3, 3],
      // The target is already the leader, as in a retry after a lost response.
      [1, 3],
    ] as const) {
      expect(cluster.submitAndWait(contactNode, { kind: 'transferLeader', to })).toEqual({
        kind: 'leader',
        leader: to,
      });
      cluster.run(cluster.nowMs + 300);
      expect(cluster.runUntilElected().id).toBe(to);
    }
  });

  test('chooses a target if the request specifies none', () => {
    const cluster = startCluster(19);
    const oldLeader = cluster.runUntilElected().id;
    const reply = cluster.submitAndWait(oldLeader, { kind: 'transferLeader', to: 0 });
    expect(reply).toEqual({ kind: 'leader', leader: cluster.runUntilElected().id });
    expect(cluster.runUntilElected().id).not.toBe(oldLeader);
  });

  test('fails if the target is not a member, is a learner, or is down', () => {
    const cluster = startCluster(20, 1);
    expect(cluster.submitAndWait(1, { kind: 'transferLeader', to: 9 })).toMatchObject({ code: 'not_member' });
    expect(changeMembers(cluster, 1, { kind: 'addLearner', node: 4, address: '' }).kind).toBe('ok');
    expect(cluster.submitAndWait(1, { kind: 'transferLeader', to: 4 })).toMatchObject({
      code: 'bad_request',
    });
    const crashedNode = pickOtherNode(cluster.runUntilElected().id);
    cluster.crash(crashedNode);
    expect(
      cluster.submitAndWait(cluster.runUntilElected().id, { kind: 'transferLeader', to: crashedNode }),
    ).toMatchObject({
      code: 'unknown',
    });
    expectPutToSucceed(cluster, cluster.runUntilElected().id, 'goes on');
  });
});

describe('a request to compact the log', () => {
  test('saves a snapshot at once, discards the whole log, and loses nothing', () => {
    const cluster = startCluster(21);
    for (let i = 0; i < 10; i++) expectPutToSucceed(cluster, 1, `k${i}`);
    cluster.run(cluster.nowMs + 200);
    const { commit } = readStatus(cluster, 1).raft;
    expect(cluster.submitAndWait(1, { kind: 'compact' })).toEqual({ kind: 'ok', index: commit });
    expect(readStatus(cluster, 1)).toMatchObject({ snapshotIndex: commit, raft: { first: commit + 1 } });
    expect(cluster.submitAndWait(1, { kind: 'compact' })).toEqual({ kind: 'ok', index: commit });
    expect(readStatus(cluster, 2).snapshotIndex).toBe(0);
    cluster.crash(1);
    cluster.start(1);
    cluster.run(cluster.nowMs + 1000);
    expect(extractValue(get(cluster, 1, 'k7'))).toBe('of k7');
  });

  test('responds to all concurrent requests, even before the first write', () => {
    const cluster = new NodeNetwork({ nodes: 1, seed: 22 });
    const submissions = [1, 2, 3].map(() => cluster.submit(1, { kind: 'compact' }));
    cluster.run(3000);
    expect(submissions.map(({ outcome }) => outcome)).toEqual(submissions.map(() => ({ kind: 'ok', index: 0 })));
  });
});

describe('a data directory', () => {
  test('keeps the initial members, even if the node is restarted with a different list of voters', () => {
    const solo = new SoloNode().completeHandshakes();
    solo.deliverRaft(2, { kind: 'heartbeat', term: 1, commit: 0, round: 1 });
    solo.runTurns();
    const restarted = new SoloNode({ fs: solo.fs, voters: [1] });
    expect(restarted.node.status().raft.config.voters).toEqual([1, 2, 3]);
    restarted.runTurns(10_000);
    expect(restarted.node.status().raft.role).toBe('preCandidate');
    const joiningNode = new SoloNode({ voters: [] });
    expect(new SoloNode({ fs: joiningNode.fs }).node.status().raft.config.voters).toEqual([]);
  });
});

describe('a node that was removed', () => {
  test('learns of its removal when it returns, and starts no election', () => {
    const cluster = startCluster(12);
    const leader = cluster.runUntilElected().id;
    const removedNode = pickOtherNode(leader);
    cluster.crash(removedNode);
    expect(changeMembers(cluster, leader, remove(removedNode)).kind).toBe('ok');
    cluster.start(removedNode);
    cluster.run(cluster.nowMs + 1000);
    expect(takeEventTexts(cluster, removedNode, 'rejectedByPeer')).toContain(
      `is refused by n${leader}: n${removedNode} is no longer a member of this cluster`,
    );
    expect(takeEventTexts(cluster, leader, 'rejectPeer')).toEqual([
      `refuses n${removedNode}: n${removedNode} is no longer a member of this cluster`,
    ]);
    const { term } = readStatus(cluster, leader).raft;
    expect(countVoteRequests(cluster, removedNode, () => cluster.run(cluster.nowMs + 5000))).toBe(0);
    expect(readStatus(cluster, leader).raft).toMatchObject({ role: 'leader', term });
    expect(countHellos(cluster, () => cluster.run(cluster.nowMs + 5000))).toBe(0);
  });

  test('learns of its removal after a partition, even without a new connection', () => {
    const cluster = startCluster(13);
    const leader = cluster.runUntilElected().id;
    const removedNode = pickOtherNode(leader);
    cluster.isolate(removedNode);
    expect(changeMembers(cluster, leader, remove(removedNode)).kind).toBe('ok');
    cluster.run(cluster.nowMs + 10_000);
    cluster.heal();
    cluster.run(cluster.nowMs + 3000);
    expect(takeEventTexts(cluster, removedNode, 'rejectedByPeer').at(-1)).toContain(
      'is no longer a member of this cluster',
    );
    expect(countVoteRequests(cluster, removedNode, () => cluster.run(cluster.nowMs + 5000))).toBe(0);
  });

  test('rejects requests at once as unavailable, so that clients try another node', () => {
    const cluster = startCluster(18);
    const leader = cluster.runUntilElected().id;
    const removedNode = pickOtherNode(leader);
    cluster.crash(removedNode);
    expect(changeMembers(cluster, leader, remove(removedNode)).kind).toBe('ok');
    cluster.start(removedNode);
    cluster.run(cluster.nowMs + 3000);
    const startMs = cluster.nowMs;
    for (const request of [createWriteRequest(createPut('a', 'b')), createGetRequest('a')]) {
      expect(cluster.submitAndWait(removedNode, request)).toMatchObject({
        code: 'unavailable',
        message: expect.stringMatching(/^This node is refused by n\d: n\d is no longer a member/),
      });
    }
    expect(cluster.nowMs - startMs).toBeLessThan(100);
  });

  test('can be added again with its data', () => {
    const cluster = startCluster(14);
    const leader = cluster.runUntilElected().id;
    const removedNode = pickOtherNode(leader);
    expect(changeMembers(cluster, leader, remove(removedNode)).kind).toBe('ok');
    cluster.run(cluster.nowMs + 1000);
    expect(changeMembers(cluster, leader, add(removedNode)).kind).toBe('ok');
    runUntilVoters(cluster, [1, 2, 3]);
    crashAndReelect(cluster, leader);
    expectPutToSucceed(cluster, removedNode, 'again');
  });
});

describe('a node that lost its data directory', () => {
  test('is rejected and starts no election until it is removed and added again, and then counts towards the majority', () => {
    const cluster = startCluster(15);
    const leader = cluster.runUntilElected().id;
    expectPutToSucceed(cluster, leader, 'a');
    const wipedNode = pickOtherNode(leader);
    cluster.wipe(wipedNode);
    cluster.start(wipedNode);
    cluster.run(cluster.nowMs + 3000);
    expect(takeEventTexts(cluster, wipedNode, 'rejectedByPeer')[0]).toContain(`remove n${wipedNode} and add it again`);
    expect(countVoteRequests(cluster, wipedNode, () => cluster.run(cluster.nowMs + 3000))).toBe(0);
    expect(readStatus(cluster, wipedNode).raft.commit).toBe(0);
    expect(changeMembers(cluster, leader, remove(wipedNode)).kind).toBe('ok');
    expect(changeMembers(cluster, leader, add(wipedNode)).kind).toBe('ok');
    runUntilVoters(cluster, [1, 2, 3]);
    expect(extractValue(get(cluster, wipedNode, 'a'))).toBe('of a');
    const thirdNode = [1, 2, 3].find((id) => id !== wipedNode && id !== leader) ?? 0;
    crashAndReelect(cluster, thirdNode);
    expectPutToSucceed(cluster, leader, 'with it');
    // If the node loses its directory a second time, it is rejected again.
    cluster.start(thirdNode);
    cluster.wipe(wipedNode);
    cluster.start(wipedNode);
    cluster.run(cluster.nowMs + 2000);
    expect(takeEventTexts(cluster, thirdNode, 'rejectPeer').at(-1)).toContain('new data directory');
  });

  test('is reported with advice to remove it, or to restore the data directories if too few voters are left', () => {
    const cluster = startCluster(5);
    cluster.runUntilElected();
    const wipeAndReadFirstProblem = (id: number): string => {
      cluster.wipe(id);
      cluster.start(id);
      cluster.run(cluster.nowMs + 5000);
      return cluster.host(1).runningNode.status().problems[0] ?? '';
    };
    expect(wipeAndReadFirstProblem(2)).toMatch(/^It refuses n2: .*remove n2 and add it again/);
    expect(wipeAndReadFirstProblem(3)).toMatch(
      /^Too many voters have lost their data.*: start n2 n3 on their newest directories/,
    );
  });

  test('does not have its match index advanced by an acknowledgement that it sent before the loss', () => {
    const cluster = startCluster(16);
    const leader = cluster.runUntilElected().id;
    const wipedNode = pickOtherNode(leader);
    const { messages } = cluster;
    messages.startCopying(
      ({ from, to, envelope }) =>
        from === wipedNode && to === leader && envelope.kind === 'raft' && envelope.message.kind === 'appendReply',
    );
    for (let i = 0; i < 50; i++) expectPutToSucceed(cluster, leader, `k${i}`);
    messages.stopHolding();
    const lateMessages = messages.heldMessages.slice(-1);
    expect(lateMessages).toHaveLength(1);
    cluster.wipe(wipedNode);
    expect(changeMembers(cluster, leader, remove(wipedNode)).kind).toBe('ok');
    expect(changeMembers(cluster, leader, { kind: 'addLearner', node: wipedNode, address: '' }).kind).toBe('ok');
    messages.deliver(lateMessages);
    cluster.run(cluster.nowMs + 100);
    const progress = readStatus(cluster, leader).raft.peers.find(({ id }) => id === wipedNode);
    assert(progress !== undefined, 'The leader tracks the progress of the learner');
    expect(progress.match).toBe(0);
    cluster.start(wipedNode);
    messages.deliver(lateMessages);
    expect(cluster.runUntil(() => readStatus(cluster, wipedNode).raft.commit > 50, 5000)).toBe(true);
  });
});

describe('hello messages', () => {
  test.each([0, 1, 2, 3, 4, 5, 6])(
    'stop once the handshake is complete, even if hello number %i from n1 to n2 is lost',
    (lostIndex) => {
      const cluster = new NodeNetwork({ nodes: 3, seed: 17 });
      let count = 0;
      cluster.messages.startDropping(
        ({ from, to, envelope }) => from === 1 && to === 2 && envelope.kind === 'hello' && count++ === lostIndex,
      );
      cluster.run(3000);
      expect(cluster.leader).toBeDefined();
      expect(countHellos(cluster, () => cluster.run(6000))).toBe(0);
    },
  );
});

/** Counts the votes that a node requests during `run`. */
function countVoteRequests(cluster: NodeNetwork, id: number, run: () => void): number {
  let count = 0;
  cluster.messages.addListener(({ from, envelope }) => {
    if (from === id && envelope.kind === 'raft' && envelope.message.kind === 'vote') count += 1;
  });
  run();
  return count;
}

/** Counts the hellos that are sent during `run`. */
function countHellos(cluster: NodeNetwork, run: () => void): number {
  let count = 0;
  cluster.messages.addListener(({ envelope }) => {
    if (envelope.kind === 'hello') count += 1;
  });
  run();
  return count;
}

test('a joining node that has only part of the log does not vote, even if a stale leader has contacted it first', () => {
  const joiningNode = new SoloNode({ voters: [] });
  for (const peer of [2, 3]) joiningNode.deliver(peer, createHello(peer));
  joiningNode.runTurns();
  const logStart = { index: 0, term: 0 };
  const append = { kind: 'append', entries: [], commit: 0, round: 1 } as const;
  // Node 2 is a stale leader. Its configuration still has a removed member with the same id as the joining node, so it
  // mistakes the joining node for that member.
  joiningNode.deliverRaft(2, { ...append, term: 2, prev: { index: 3, term: 1 } });
  joiningNode.runTurns();
  // Node 3 is the current leader. Its log has nine entries, of which the joining node receives only five.
  joiningNode.deliverRaft(3, { ...append, term: 3, prev: { index: 9, term: 3 } });
  joiningNode.runTurns();
  joiningNode.deliverRaft(3, {
    ...append,
    term: 3,
    prev: logStart,
    entries: createPutEntries(1, 1, 5),
    round: 2,
  });
  joiningNode.runTurns();
  joiningNode.runTurns(10_000);
  joiningNode.deliverRaft(2, { kind: 'vote', isPreVote: false, term: 4, last: { index: 5, term: 1 } });
  expect(omitHellosAndAlarms(joiningNode.runTurns())).toMatchObject([
    { message: { kind: 'voteReply', granted: false } },
  ]);
});

/** Connects the node to node 3, and returns the `addedAtIndex` of each hello that it sends to node 3. */
function readAddedAtIndexes(solo: SoloNode): readonly number[] {
  solo.node.onConnected(3);
  return solo
    .runTurns(1000)
    .flatMap(({ to, envelope }) => (to === 3 && envelope.kind === 'hello' ? [envelope.addedAtIndex] : []));
}

test('a node still reports when it was added while its removal is uncommitted, because its peers may need its log', () => {
  const removedConfig = buildConfig(remove(1), 1, bootstrapConfig([1, 2, 3]));
  const readdedConfig = buildConfig(add(1), 2, removedConfig);
  const removedAgainConfig = buildConfig(remove(1), 3, readdedConfig);
  const solo = new SoloNode({ voters: [] });
  solo.deliver(2, createHello(2));
  solo.runTurns();
  const entries = [removedConfig, readdedConfig, removedAgainConfig].map((config, i) =>
    makeEntry({ term: 1, index: i + 1, kind: 'config', payload: encodeConfig(config) }),
  );
  solo.deliverRaft(2, { kind: 'append', prev: { index: 0, term: 0 }, entries, commit: 2, round: 1, term: 1 });
  solo.runTurns();
  expect(readAddedAtIndexes(solo)).toEqual([2]);
  expect(readAddedAtIndexes(new SoloNode({ fs: solo.fs, voters: [] }))).toEqual([2]);
  // The node became a member through the first append, which restarted the handshake. Node 2 must therefore send its
  // hello again.
  solo.deliver(2, createHello(2));
  solo.deliverRaft(2, {
    kind: 'append',
    prev: { index: 3, term: 1 },
    entries: [],
    commit: 3,
    round: 2,
    term: 1,
  });
  solo.runTurns();
  expect(readAddedAtIndexes(solo)).toEqual([0]);
});
