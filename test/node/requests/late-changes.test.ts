/** Tests that a membership change which a hanging node has held back does not undo a later one. */

import { expect, test } from 'vitest';
import type { Request } from '../../../src/net/protocol.ts';
import { type MemberChange, listMembers } from '../../../src/raft/membership.ts';
import { NodeNetwork } from '../../support/node-network.ts';

const HANG_MS = 5000;

function createRequest(kind: MemberChange['kind'], node: number): Request {
  return {
    kind: 'changeMembers',
    changes: [kind === 'add' || kind === 'addLearner' ? { kind, node, address: '' } : { kind, node }],
  };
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

test('a follower can remove a member right after it has added it', () => {
  const { cluster, follower } = start();
  const node = cluster.join();
  for (const kind of ['addLearner', 'remove'] as const) {
    expect(cluster.submitAndWait(follower, createRequest(kind, node)).kind).toBe('ok');
  }
});
