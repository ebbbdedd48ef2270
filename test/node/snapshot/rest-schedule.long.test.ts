/** Checks in virtual time when a store at rest saves a snapshot. */

import { expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { RestSchedule } from '../../../src/node/snapshot/rest-schedule.ts';
import { SoloNode, createDisk } from '../solo.ts';

const MIB = 2 ** 20;

function startNode(fs = createDisk(), seed = 1): SoloNode {
  const solo = new SoloNode({ voters: [1], fs, seed });
  solo.runTurns(10_000);
  return solo;
}

function write(solo: SoloNode, count: number, valueBytes: number): void {
  for (let i = 0; i < count; i++) {
    const replies = solo.submit(createWriteRequest(createPut(`k${solo.nowMs}`, 'v'.repeat(valueBytes))));
    solo.runTurns();
    expect(replies.map(({ kind }) => kind)).toEqual(['done']);
  }
}

/** Lets time pass with only the turns that the node asks for, and returns whether it has saved a snapshot. */
function savesWithin(solo: SoloNode, seconds: number): boolean {
  const { snapshotIndex } = solo.node.status();
  const endMs = solo.nowMs + seconds * 1000;
  while (solo.node.deadlineMs < endMs) solo.runTurns(Math.max(1, solo.node.deadlineMs - solo.nowMs));
  solo.nowMs = Math.max(solo.nowMs, endMs);
  return solo.node.status().snapshotIndex > snapshotIndex;
}

test('a large log causes a snapshot after 30 s of rest, and the next one five minutes later at the earliest', () => {
  const solo = startNode();
  write(solo, 4, MIB);
  expect(savesWithin(solo, 29)).toBe(false);
  expect(savesWithin(solo, 2)).toBe(true);

  write(solo, 4, MIB);
  expect(savesWithin(solo, 298)).toBe(false);
  expect(savesWithin(solo, 3)).toBe(true);
});

test('a recent snapshot for another reason does not delay the one at rest', () => {
  const solo = startNode();
  solo.submit({ kind: 'compact' });
  expect(savesWithin(solo, 1)).toBe(true);

  write(solo, 4, MIB);
  expect(savesWithin(solo, 31)).toBe(true);
});

test.for([
  { name: 'sustained writes cause no snapshot at rest', bytesPerSecond: 3000, seconds: 400, snapshots: 0 },
  { name: 'a trickle of writes does not prevent the snapshot at rest', bytesPerSecond: 500, seconds: 31, snapshots: 1 },
])('$name', ({ bytesPerSecond, seconds, snapshots }) => {
  const solo = startNode();
  write(solo, 4, MIB);

  const snapshotIndexes = new Set([0]);
  for (let i = 0; i < seconds; i++) {
    write(solo, 1, bytesPerSecond);
    solo.runTurns(1000);
    snapshotIndexes.add(solo.node.status().snapshotIndex);
  }
  expect(snapshotIndexes.size - 1).toBe(snapshots);
});

test.for([
  { name: 'is written without pauses', valueBytes: 1, isSaved: true },
  { name: 'pauses when writes resume', valueBytes: 100_000, isSaved: false },
])('a snapshot at rest $name', ({ valueBytes, isSaved }) => {
  const solo = startNode();
  write(solo, 32, MIB / 8);
  solo.nowMs += 30_000;
  solo.node.turn(solo.nowMs);

  // A pause is a multiple of the time that a slice took, so this clock advances whenever it is read.
  let { nowMs } = solo;
  Object.defineProperty(solo, 'nowMs', {
    get: () => (nowMs += 0.01),
    set: (ms: number) => {
      nowMs = ms;
    },
  });
  write(solo, 1, valueBytes);

  expect(solo.node.status().snapshotIndex > 0).toBe(isSaved);
  expect(savesWithin(solo, 1)).toBe(!isSaved);
});

test('a log that was replayed at a restart causes a snapshot at rest', () => {
  const solo = startNode();
  write(solo, 4, MIB);

  const restarted = startNode(solo.fs, 2);
  expect(savesWithin(restarted, 15)).toBe(false);
  expect(savesWithin(restarted, 16)).toBe(true);
});

test.for([
  { snapshotMiB: 1, logMiB: 4 },
  { snapshotMiB: 160, logMiB: 10 },
])('a snapshot of $snapshotMiB MiB at rest needs a log of $logMiB MiB', ({ snapshotMiB, logMiB }) => {
  const schedule = new RestSchedule();
  expect(schedule.isDue(logMiB * MIB - 1, snapshotMiB * MIB, 0)).toBe(false);
  expect(schedule.isDue(logMiB * MIB, snapshotMiB * MIB, 0)).toBe(true);
});
