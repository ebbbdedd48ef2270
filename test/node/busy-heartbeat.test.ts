/** Tests what a node does while a long turn keeps its thread busy. */
import { createPrefixRange } from '../../src/lib/key-range.ts';
import { isDeepStrictEqual } from 'node:util';
import { expect, test } from 'vitest';
import { createPut } from '../../src/kv/operation.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { type Version, isTombstone } from '../../src/storage/version-engine.ts';
import { Solo, createPutEntries } from './solo.ts';

const KEYS = 2048;

/** Creates a node whose engine takes `putMs` for each change that matches `isSlow`. */
function createBusyNode(putMs: number, isSlow: (version: Version) => boolean): Solo {
  const solo: Solo = new Solo({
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

test('a leader that deletes many keys keeps sending heartbeats, and gives its followers time for the same work', () => {
  const solo = createBusyNode(0.5, isTombstone);
  const term = solo.lead();
  const acknowledge = (): ReturnType<Solo['turn']> => {
    solo.turn();
    const { last } = solo.node.status().raft;
    solo.deliverRaft(2, { kind: 'appendReply', term, match: last.index, round: 0 });
    return solo.turn();
  };
  for (let key = 0; key < KEYS; key++) solo.ask(createWriteRequest(createPut(`k${key}`, 'v')));
  acknowledge();
  expect(solo.node.status().keys).toBe(KEYS);

  solo.ask(createWriteRequest({ kind: 'deleteRange', range: createPrefixRange(''), prevKv: false }));
  const sent = acknowledge();
  const { commit } = solo.node.status().raft;
  const sign = { kind: 'raft', message: { kind: 'heartbeat', term, from: 1, to: 2, commit, round: 0 } };
  const heard = sent.filter(({ to }) => to === 2).map(({ envelope }) => envelope);
  expect(heard.filter((envelope) => isDeepStrictEqual(envelope, sign)).length).toBeGreaterThan(1);

  // The followers are silent for as long as the leader was busy, and it stays leader.
  for (let i = 0; i < 10; i++) solo.turn(100);
  expect(solo.node.status().raft.role).toBe('leader');
  for (let i = 0; i < 5; i++) solo.turn(100);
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
  expect(solo.node.status().raft).toMatchObject({ commit: 8, applied: 3 });
  solo.turn();
  expect(solo.node.status().raft.applied).toBe(8);
});
