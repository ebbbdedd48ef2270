/** Tests what a node does while slow syncs, or slow writes to the storage engine, block its event loop. */

import { isDeepStrictEqual } from 'node:util';
import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { interceptSyncs } from '../../../src/storage/files.ts';
import { MemoryStore } from '../../../src/storage/memory-store.ts';
import { openStore } from '../../../src/storage/open-store.ts';
import { type Version, isTombstone } from '../../../src/storage/version-engine.ts';
import { SoloNode, createDisk, createHello, createPutEntries, createSnapshotPart } from '../solo.ts';

const KEY_COUNT = 2048;

/** Creates a node whose engine takes `putMs` for each change that matches `isSlow`. */
function createBusyNode(putMs: number, isSlow: (version: Version) => boolean): SoloNode {
  const solo: SoloNode = new SoloNode({
    openStore: (fs, path) => {
      const store = new MemoryStore({ fs, directory: `${path}/snapshots` });
      const put = store.engine.put.bind(store.engine);
      store.engine.put = (version) => {
        if (isSlow(version)) solo.nowMs += putMs;
        put(version);
      };
      return store;
    },
  });
  return solo.completeHandshakes();
}

test('a leader keeps sending heartbeats while it deletes many keys, and then allows its followers as much time to respond', () => {
  const solo = createBusyNode(0.5, isTombstone);
  const term = solo.becomeLeader();
  const acknowledge = (): ReturnType<SoloNode['runTurns']> => {
    solo.runTurns();
    const { last } = solo.node.status().raft;
    solo.deliverRaft(2, { kind: 'appendReply', term, match: last.index, round: 0 });
    return solo.runTurns();
  };
  for (let key = 0; key < KEY_COUNT; key++) solo.submit(createWriteRequest(createPut(`k${key}`, 'v')));
  acknowledge();
  expect(solo.node.status().keys).toBe(KEY_COUNT);

  solo.submit(createWriteRequest({ kind: 'deleteRange', range: createPrefixRange(''), prevKv: false }));
  const sentMessages = acknowledge();
  const { commit } = solo.node.status().raft;
  const heartbeat = { kind: 'raft', message: { kind: 'heartbeat', term, from: 1, to: 2, commit, round: 0 } };
  const envelopesToN2 = sentMessages.filter(({ to }) => to === 2).map(({ envelope }) => envelope);
  expect(envelopesToN2.filter((envelope) => isDeepStrictEqual(envelope, heartbeat)).length).toBeGreaterThan(1);

  // The deletion took about a second, and will block the followers for as long. The leader therefore waits that much
  // longer for their responses before it steps down.
  for (let i = 0; i < 10; i++) solo.runTurns(100);
  expect(solo.node.status().raft.role).toBe('leader');
  for (let i = 0; i < 5; i++) solo.runTurns(100);
  expect(solo.node.status().raft.role).toBe('follower');
});

test('a node applies slow entries a few at a time, and handles messages from its peers in between', () => {
  const solo = createBusyNode(4, () => true);
  const prev = { index: 0, term: 0 };
  solo.deliverRaft(2, {
    kind: 'append',
    term: 1,
    prev,
    entries: createPutEntries(1, 1, 8),
    commit: 8,
    round: 1,
  });
  solo.node.turn(solo.nowMs);
  // One event loop turn stops applying entries after 10 ms, and each entry takes 4 ms.
  expect(solo.node.status().raft).toMatchObject({ commit: 8, applied: 3 });
  solo.runTurns();
  expect(solo.node.status().raft.applied).toBe(8);
});

const SYNC_MS = 100;

/** Creates a node that begins a log segment with every write. After `slowDown`, each of its syncs takes `SYNC_MS`. */
function createSlowNode(kind: 'memory' | 'lsm'): {
  readonly solo: SoloNode;
  /** Returns a list that receives, for each sync, how long the node has been silent when that sync ends. */
  readonly slowDown: () => readonly number[];
} {
  let silencesMs: number[] | undefined;
  const fs = createDisk();
  const wrappedFs = interceptSyncs(fs, (sync) => {
    sync();
    if (silencesMs === undefined) return;
    solo.nowMs += SYNC_MS;
    silencesMs.push(solo.nowMs - solo.lastSentMs);
  });
  const solo: SoloNode = new SoloNode({
    fs,
    wrappedFs,
    segmentBytesMax: 64,
    openStore: (disk, directory) => openStore({ fs: disk, directory, choice: { kind } }),
  });
  return { solo: solo.completeHandshakes(), slowDown: () => (silencesMs = []) };
}

function expectNoTwoSilentSyncs(silencesMs: readonly number[]): void {
  expect(silencesMs.length).toBeGreaterThan(2);
  expect(Math.max(...silencesMs)).toBeLessThan(2 * SYNC_MS);
}

describe.each(['memory', 'lsm'] as const)('with the %s engine, no two slow syncs pass in silence', (kind) => {
  test('while a leader begins a log segment, saves a snapshot and removes segments', () => {
    const { solo, slowDown } = createSlowNode(kind);
    const term = solo.becomeLeader();
    const silencesMs = slowDown();
    solo.submit(createWriteRequest(createPut('k', 'v')));
    solo.node.turn(solo.nowMs);
    solo.deliverRaft(2, { kind: 'appendReply', term, match: solo.node.status().raft.last.index, round: 1 });
    const replies = solo.submit({ kind: 'compact' });
    for (let turn = 0; turn < 30; turn++) {
      solo.deliverRaft(2, { kind: 'heartbeatReply', term, round: 0 });
      solo.node.turn(solo.nowMs);
    }
    expect(replies).toMatchObject([{ kind: 'ok' }]);
    expect(solo.node.status().raft).toMatchObject({ role: 'leader', first: 3 });
    expectNoTwoSilentSyncs(silencesMs);
  });

  test('while a follower begins a log segment, saves a snapshot and removes segments', () => {
    const { solo, slowDown } = createSlowNode(kind);
    const append = { kind: 'append', term: 1, commit: 2, round: 1 } as const;
    solo.deliverRaft(2, { ...append, prev: { index: 0, term: 0 }, entries: createPutEntries(1, 1, 1) });
    solo.runTurns();
    const silencesMs = slowDown();
    solo.deliverRaft(2, { ...append, prev: { index: 1, term: 1 }, entries: createPutEntries(1, 2, 2) });
    const replies = solo.submit({ kind: 'compact' });
    for (let round = 2; round < 30; round++) {
      solo.deliverRaft(2, { kind: 'heartbeat', term: 1, commit: 2, round });
      solo.node.turn(solo.nowMs);
    }
    expect(replies).toMatchObject([{ kind: 'ok', index: 2 }]);
    expectNoTwoSilentSyncs(silencesMs);
  });
});

test('no two slow syncs pass in silence while a follower installs a snapshot', () => {
  const { solo, slowDown } = createSlowNode('memory');
  const silencesMs = slowDown();
  solo.deliver(2, createSnapshotPart(1, { index: 9, term: 1 }));
  solo.runTurns();
  expect(solo.node.status().snapshotIndex).toBe(9);
  expectNoTwoSilentSyncs(silencesMs);
});

test('busy followers keep their leader in office, but confirm no read', () => {
  const solo = new SoloNode().completeHandshakes();
  const term = solo.becomeLeader();
  solo.deliverRaft(2, { kind: 'appendReply', term, match: 1, round: 1 });
  const replies = solo.submit({ kind: 'query', query: { kind: 'get', key: 'k' } });
  for (let i = 0; i < 8; i++) {
    solo.deliverRaft(2, { kind: 'heartbeatReply', term, round: 0 });
    solo.runTurns(100);
  }
  expect(solo.node.status().raft.role).toBe('leader');
  expect(replies).toEqual([]);
  for (let i = 0; i < 3; i++) solo.runTurns(100);
  expect(solo.node.status().raft.role).toBe('follower');
});

test('a busy minority does not keep its leader in office', () => {
  const voters = [1, 2, 3, 4];
  const solo = new SoloNode({ voters });
  for (const from of [2, 3]) solo.deliver(from, { ...createHello(from), initialMembers: voters });
  solo.runTurns();
  solo.runTurns(10_000);
  for (const isPreVote of [true, false]) {
    for (const from of [2, 3]) solo.deliverRaft(from, { kind: 'voteReply', isPreVote, granted: true, term: 1 });
    solo.runTurns();
  }
  expect(solo.node.status().raft.role).toBe('leader');
  for (let i = 0; i < 4; i++) {
    solo.deliverRaft(2, { kind: 'heartbeatReply', term: 1, round: 0 });
    solo.runTurns(100);
  }
  expect(solo.node.status().raft.role).toBe('follower');
});

test('a leader does not blame its followers for a heartbeat round that its own syncs have delayed', () => {
  const { solo, slowDown } = createSlowNode('memory');
  const term = solo.becomeLeader();
  solo.deliverRaft(2, { kind: 'heartbeatReply', term, round: 1 });
  const silencesMs = slowDown();
  // The leader saves the new boot id of n3 before it begins the round that is due.
  const hello = createHello(3);
  solo.deliver(3, { ...hello, bootIds: [...hello.bootIds, { bootCount: 2, progressCounter: 0, runId: 8 }] });
  solo.runTurns(50);
  expect(silencesMs).toHaveLength(2);
  solo.runTurns(100);
  expect(solo.node.status().raft.role).toBe('leader');
});
