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

test('disk space is reserved for the data that are added while a snapshot is written', () => {
  const solo = new SoloNode({ voters: [1] });
  solo.fs.capacityBytes = 100 * 2 ** 20;
  solo.runTurns(10_000);
  addKeys(solo, 'a', 8);
  const readSpareBytes = (): number => {
    const { quotaBytes = 0, quotaUsedBytes } = solo.node.status();
    return quotaBytes - quotaUsedBytes;
  };
  const spareBytes = readSpareBytes();
  solo.submit({ kind: 'compact' });
  solo.node.turn(solo.nowMs);
  solo.submit(createWriteRequest(createPut('b', 'v'.repeat(1_000_000))));
  for (let i = 0; i < 2; i++) solo.node.turn((solo.nowMs += 60));
  expect(solo.node.status()).toMatchObject({ keys: 9, snapshotIndex: 0 });
  // The value takes space once in the log, and once in the next snapshot.
  expect(spareBytes - readSpareBytes()).toBeGreaterThan(2_000_000);
});
