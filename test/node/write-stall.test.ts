/** Tests that a node reports writes that have stalled for ten seconds, and nothing less. */

import { expect, test } from 'vitest';
import { createDelete, createPut } from '../../src/kv/operation.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { NodeNetwork } from '../support/node-network.ts';
import { SoloNode } from './solo.ts';

const ENGINE_STALL = 'has stalled writes for over 10 s: its LSM flushes or compactions are behind';

function startLeader(getPressurePercent: () => number): SoloNode {
  const solo = new SoloNode({
    voters: [1],
    openStore: (fs, path) => {
      const store = new MemoryStore({ fs, directory: `${path}/snapshots` });
      Object.defineProperty(store.engine, 'pressurePercent', { get: getPressurePercent });
      return store;
    },
  });
  solo.runTurns(10_000);
  return solo;
}

test('a leader that takes only deletions reports a stall once, stays ready, and recovers', () => {
  let pressurePercent = 100;
  const solo = startLeader(() => pressurePercent);
  for (let i = 0; i < 10; i++) {
    expect(solo.node.status().problems).toEqual([]);
    solo.submit(createWriteRequest(createDelete('k')));
    solo.runTurns(1000);
  }
  expect(solo.node.status()).toMatchObject({ problems: [`It ${ENGINE_STALL}`], storage: 'ok' });

  const readyReplies = solo.submit({ kind: 'ready' });
  solo.runTurns();
  expect(readyReplies).toMatchObject([{ kind: 'ok' }]);
  expect(solo.node.takeEvents().filter(({ kind }) => kind === 'stall')).toMatchObject([{ text: ENGINE_STALL }]);

  pressurePercent = 0;
  solo.runTurns();
  expect(solo.node.status().problems).toEqual([]);
});

test.each([
  [20_000, []],
  [200_000, [`It ${ENGINE_STALL}`]],
])('throttling is a stall only if it admits nothing, with values of %i bytes', (bytes, problems) => {
  const solo = startLeader(() => 99);
  for (let i = 0; i < 15; i++) {
    solo.submit(createWriteRequest(createPut('k', 'v'.repeat(bytes))));
    solo.runTurns(1000);
  }
  expect(solo.node.status().problems).toEqual(problems);
});

test.each([
  [true, 'it knows no leader'],
  [false, 'its new entries are not committed'],
])('with checkQuorum %s, an isolated leader reports that %s', (checkQuorum, cause) => {
  const network = new NodeNetwork({ nodes: 3, seed: 1, raft: { checkQuorum } });
  const { id } = network.runUntilElected();
  const listProblems = (): string[] => network.hosts.flatMap((host) => host.runningNode.status().problems);
  // A node that waits to be added knows no leader either.
  network.join();
  network.isolate(id);
  network.submit(id, createWriteRequest(createPut('k', 'v')));
  network.run(network.nowMs + 9000);
  expect(listProblems()).toEqual([]);
  network.run(network.nowMs + 2000);
  expect(listProblems()).toEqual([`It has stalled writes for over 10 s: ${cause}`]);

  network.heal();
  expect(network.runUntil(() => listProblems().length === 0, 5000)).toBe(true);
});
