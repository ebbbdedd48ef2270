/** Tests what a node does while slow writes to the storage engine block its event loop. */
import { createPrefixRange } from '../../src/lib/key-range.ts';
import { isDeepStrictEqual } from 'node:util';
import { expect, test } from 'vitest';
import { createPut } from '../../src/kv/operation.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { type Version, isTombstone } from '../../src/storage/version-engine.ts';
import { SoloNode, createPutEntries } from './solo.ts';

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

  // The deletion took about a second, and will block the followers for as long. The leader therefore waits that much longer for
  // their responses before it steps down.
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
