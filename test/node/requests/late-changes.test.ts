/** Tests that a membership change which a hanging node or the network has held back does not undo a later one. */

import { expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { type MemberChange, listMembers } from '../../../src/raft/membership.ts';
import { NodeNetwork } from '../../support/node-network.ts';

const HANG_MS = 5000;
const WRITE = createWriteRequest(createPut('k', 'v'));

function createRequest(kind: MemberChange['kind'], node: number): Extract<Request, { kind: 'changeMembers' }> {
  return {
    kind: 'changeMembers',
    changes: [kind === 'add' || kind === 'addLearner' ? { kind, node, address: '' } : { kind, node }],
  };
}

function getCommitIndex(cluster: NodeNetwork, id: number): number {
  return cluster.host(id).runningNode.status().raft.commit;
}

function start(): { cluster: NodeNetwork; leader: number; follower: number; other: number } {
  const cluster = new NodeNetwork({ nodes: 5, seed: 1 });
  const leader = cluster.runUntilElected().id;
  cluster.run(cluster.nowMs + 500);
  const [follower = 0, other = 0] = [1, 2, 3].filter((id) => id !== leader);
  return { cluster, leader, follower, other };
}

test.each([
  ['remove', 'add', 'before'],
  ['remove', 'add', 'after'],
  ['addLearner', 'remove', 'before'],
  ['addLearner', 'remove', 'after'],
] as const)('an old %s does not undo a later %s, if the node reads it %s the new entries', (kind, laterKind, order) => {
  const { cluster, leader, follower, other } = start();
  const node = kind === 'remove' ? other : cluster.join();
  const wakeMs = cluster.nowMs + HANG_MS;
  const isMemberAt = (id: number): boolean =>
    listMembers(cluster.host(id).runningNode.status().raft.config).includes(node);
  const getConfigIndex = (id: number): number => cluster.host(id).runningNode.status().raft.configIndex;

  cluster.freeze(follower, wakeMs);
  const early = order === 'before' ? cluster.submit(follower, createRequest(kind, node)) : undefined;
  for (const each of [kind, laterKind]) {
    expect(cluster.submitAndWait(leader, createRequest(each, node)).kind).toBe('ok');
  }
  cluster.run(wakeMs);
  expect(cluster.runUntil(() => getConfigIndex(follower) === getConfigIndex(leader), 1000)).toBe(true);
  const old = early ?? cluster.submit(follower, createRequest(kind, node));

  cluster.run(cluster.nowMs + 2000);
  expect(old.outcome).toMatchObject({ code: 'unavailable', message: expect.stringContaining('did not know yet') });
  expect(isMemberAt(leader)).toBe(laterKind === 'add');

  // A client that really wants the change gets it from the same node.
  expect(cluster.submitAndWait(follower, createRequest(kind, node)).kind).toBe('ok');
});

test.each([
  ['is still in the log', false, false],
  ['was compacted', true, false],
  ['was compacted before a restart', true, true],
])('an old addition does not undo a removal that %s', (_, shouldCompact, shouldRestart) => {
  const cluster = new NodeNetwork({ nodes: 1, seed: 1 });
  const submit = (request: Request): Reply => cluster.submitAndWait(cluster.runUntilElected().id, request);
  const node = cluster.join();
  const addition = createRequest('addLearner', node);

  // An addition may also have been sent while its node was a member.
  submit(WRITE);
  const beforeAddition = getCommitIndex(cluster, 1);
  expect(submit(addition).kind).toBe('ok');
  const beforeRemoval = getCommitIndex(cluster, 1);
  expect(submit(createRequest('remove', node)).kind).toBe('ok');

  if (shouldCompact) expect(submit({ kind: 'compact' }).kind).toBe('ok');
  if (shouldRestart) {
    cluster.crash(1);
    cluster.start(1);
  }
  const refusal = { code: 'unavailable', message: expect.stringContaining('did not know yet') };
  for (const knownIndex of [beforeAddition, beforeRemoval]) {
    expect(submit({ ...addition, knownIndex })).toMatchObject(refusal);
  }
  expect(submit({ ...addition, knownIndex: getCommitIndex(cluster, 1) }).kind).toBe('ok');
});

test('an addition that only writes and compactions have overtaken succeeds', () => {
  const { cluster, leader, other } = start();
  expect(cluster.submitAndWait(leader, createRequest('remove', other)).kind).toBe('ok');
  const knownIndex = getCommitIndex(cluster, leader);
  for (const request of [WRITE, { kind: 'compact' }, WRITE, { kind: 'compact' }] as const) {
    expect(cluster.submitAndWait(leader, request).kind).not.toBe('error');
  }
  expect(cluster.host(leader).runningNode.inspector.getInvariantState().base.index).toBeGreaterThan(knownIndex);
  expect(cluster.submitAndWait(leader, { ...createRequest('add', other), knownIndex }).kind).toBe('ok');
});

test('a follower can remove a member right after it has added it, and add it again', () => {
  const { cluster, follower } = start();
  const node = cluster.join();
  for (const kind of ['addLearner', 'remove', 'addLearner'] as const) {
    expect(cluster.submitAndWait(follower, createRequest(kind, node)).kind).toBe('ok');
  }
});
