/** Checks that log compaction waits for followers that are catching up from a snapshot, but never indefinitely. */

import { describe, expect, test } from 'vitest';
import { LogRetention, type RetentionInputs } from '../../../src/node/snapshot/log-retention.ts';
import type { PeerProgress } from '../../../src/raft/messages.ts';

/** With these inputs, the log is compacted up to index 990, unless a follower still needs earlier entries. */
const VIEW: RetentionInputs = {
  nowMs: 0,
  snapshotIndex: 1000,
  trailingEntries: 10,
  snapshotEntries: 100,
  walBytes: 1,
  dataBytes: 1,
  spareBytes: Infinity,
  peers: [],
  indexesBeingSent: new Map(),
};

function createPeer(id: number, match: number): PeerProgress {
  return { id, mode: 'replicate', match, next: match + 1 };
}

describe('LogRetention', () => {
  test('keeps the trailing entries before a snapshot, and never returns a negative index', () => {
    const retention = new LogRetention();
    expect(retention.computeLogCompactionIndex(VIEW)).toBe(990);
    expect(retention.computeLogCompactionIndex({ ...VIEW, trailingEntries: 0 })).toBe(1000);
    expect(retention.computeLogCompactionIndex({ ...VIEW, snapshotIndex: 4 })).toBe(0);
  });

  test('keeps the entries after a snapshot that is being sent, unless it is more than four snapshot intervals old', () => {
    const retention = new LogRetention();
    for (let i = 0; i < 5; i++) retention.computeLogCompactionIndex(VIEW);
    expect(retention.computeLogCompactionIndex({ ...VIEW, indexesBeingSent: new Map([[2, 700]]) })).toBe(700);
    expect(retention.computeLogCompactionIndex({ ...VIEW, indexesBeingSent: new Map([[2, 600]]) })).toBe(600);
    expect(retention.computeLogCompactionIndex({ ...VIEW, indexesBeingSent: new Map([[2, 599]]) })).toBe(990);
    const twoTransfers = new Map([
      [2, 700],
      [3, 100],
    ]);
    expect(retention.computeLogCompactionIndex({ ...VIEW, indexesBeingSent: twoTransfers })).toBe(700);
  });

  test('does not wait for followers if the log is too large relative to the stored data or the free disk space', () => {
    const retention = new LogRetention();
    const computeIndex = (view: Partial<RetentionInputs>): number =>
      retention.computeLogCompactionIndex({ ...VIEW, indexesBeingSent: new Map([[2, 700]]), ...view });
    // The log may have four times the size of the data, but the limit is at least 2^28 and at most 2^31 bytes.
    expect(computeIndex({ walBytes: 2 ** 28 })).toBe(700);
    expect(computeIndex({ walBytes: 2 ** 28 + 1 })).toBe(990);
    expect(computeIndex({ walBytes: 2 ** 30, dataBytes: 2 ** 28 })).toBe(700);
    expect(computeIndex({ walBytes: 2 ** 31 + 1, dataBytes: 2 ** 40 })).toBe(990);
    expect(computeIndex({ walBytes: 2000, spareBytes: 1999 })).toBe(990);
  });

  test('waits for a snapshot transfer until more than four newer snapshots are saved, however far apart they are', () => {
    const retention = new LogRetention();
    const indexesBeingSent = new Map([[2, 1000]]);
    const compactionIndexes = [1000, 2000, 4000, 8000, 16_000, 32_000].map((snapshotIndex) =>
      retention.computeLogCompactionIndex({ ...VIEW, snapshotIndex, indexesBeingSent }),
    );
    expect(compactionIndexes).toEqual([990, 1000, 1000, 1000, 1000, 31_990]);
  });

  test('keeps the entries that a follower needs after its snapshot, as long as it makes progress', () => {
    const retention = new LogRetention();
    retention.recordSnapshotInstalled(2, 700, 0);
    expect(retention.computeLogCompactionIndex({ ...VIEW, peers: [createPeer(2, 650)] })).toBe(700);
    expect(retention.computeLogCompactionIndex({ ...VIEW, nowMs: 50_000, peers: [createPeer(2, 750)] })).toBe(750);
    expect(retention.computeLogCompactionIndex({ ...VIEW, nowMs: 110_000, peers: [createPeer(2, 750)] })).toBe(750);
    // The follower has made no progress for more than 60 seconds.
    expect(retention.computeLogCompactionIndex({ ...VIEW, nowMs: 110_001, peers: [createPeer(2, 750)] })).toBe(990);
  });

  test('forgets a follower that has caught up or is no longer a member', () => {
    for (const peers of [[createPeer(2, 990)], [createPeer(3, 1)]]) {
      const retention = new LogRetention();
      retention.recordSnapshotInstalled(2, 700, 0);
      expect(retention.computeLogCompactionIndex({ ...VIEW, peers })).toBe(990);
      expect(retention.computeLogCompactionIndex({ ...VIEW, peers: [createPeer(2, 800)] })).toBe(990);
    }
  });
});
