/** Checks when a node saves a snapshot. */
import { expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { SoloNode } from '../solo.ts';

/** Writes new keys with values of 1 MB, and returns the index of the newest snapshot once the node is idle. */
function addKeys(solo: SoloNode, prefix: string, count: number): number {
  for (let i = 0; i < count; i++) {
    const replies = solo.submit(createWriteRequest(createPut(`${prefix}${i}`, 'v'.repeat(1_000_000))));
    solo.runTurns();
    expect(replies.map(({ kind }) => kind)).toEqual(['done']);
  }
  solo.runTurns(100);
  return solo.node.status().snapshotIndex;
}

test('a store that only grows saves a snapshot when its log is as large as the previous one, also after a restart', () => {
  const solo = new SoloNode({ voters: [1] });
  solo.runTurns(10_000);
  expect(addKeys(solo, 'a', 16)).toBe(0);
  const firstIndex = addKeys(solo, 'b', 1);
  expect(firstIndex).toBeGreaterThan(16);
  const restarted = new SoloNode({ voters: [1], fs: solo.fs, seed: 2 });
  restarted.runTurns(10_000);
  expect(addKeys(restarted, 'c', 18)).toBe(firstIndex);
  expect(addKeys(restarted, 'd', 5)).toBeGreaterThan(firstIndex);
});
