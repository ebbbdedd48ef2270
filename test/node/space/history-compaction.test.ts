/** The size limit of the history depends on the changes, and not on how they are divided into transactions. */

import { expect, test } from 'vitest';
import { Store } from '../../../src/kv/store.ts';
import { HISTORY_BYTES_MAX, HISTORY_REVISIONS } from '../../../src/node/space/compaction-rules.ts';
import { HistoryCompaction } from '../../../src/node/space/history-compaction.ts';
import { QuotaUsage } from '../../../src/node/space/quota-usage.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import type { Version } from '../../../src/storage/version-engine.ts';
import { LONG } from '../../support/tags.ts';

const KEY = 'key';
const SMALL_BYTES = 128;

/** A leader with plenty of room. Its engine stores nothing, and its limit on revisions is never reached. */
class Leader {
  readonly store = new Store(Object.assign(new MemoryEngine(), { put: () => undefined }));
  /** The revision of each change. */
  readonly #revisions: number[] = [];
  readonly #history: HistoryCompaction;

  constructor(historyRevisions = HISTORY_REVISIONS) {
    const room = { spareBytes: Infinity, usage: new QuotaUsage() };
    this.#history = new HistoryCompaction({
      options: { historyRevisions },
      machine: { store: this.store, findDueCompaction: () => undefined },
      raft: { lacksWriteQuorum: false },
      memoryQuota: room,
      diskQuota: { ...room, writeBlockReason: undefined },
    });
  }

  /** Returns whether a watch can still get the last `count` changes. */
  canResume(count: number): boolean {
    return (this.#revisions.at(-count) ?? Infinity) >= this.store.compactedRevision;
  }

  /** Makes `count` changes of `bytes` each, and checks after each transaction that the last `keptCount` remain. */
  write(kind: 'create' | 'update' | 'delete', count: number, batchSize: number, bytes: number, keptCount = 0): void {
    const value = 'v'.repeat(bytes - KEY.length);
    const old: Version = { key: KEY, value, revision: 1, subRevision: 0, createRevision: 1, version: 1, lease: 0n };
    for (let i = 1; i <= count; i++) {
      if (kind === 'delete') this.store.delete(old);
      else this.store.put(KEY, kind === 'update' ? old : undefined, value, 0n);
      this.#revisions.push(this.store.readRevision);
      if (i % batchSize !== 0 && i < count) continue;

      this.store.commit();
      this.compactIfDue(0);
      if (keptCount > 0 && !this.canResume(Math.min(i, keptCount))) expect.fail(`Compacted too far after ${i} changes`);
    }
  }

  compactIfDue(nowMs: number): void {
    this.#history.trackDeletions(nowMs);
    const revision = this.#history.findDueRevision(nowMs);
    if (revision !== undefined) this.store.compact(revision);
  }
}

test.each([128, 30_000])('the last 100,000 small changes always remain, in transactions of %i', LONG, (batchSize) => {
  const leader = new Leader();
  leader.write('update', 10, 1, 1_000_000);
  leader.write('update', 180_000, batchSize, SMALL_BYTES, HISTORY_REVISIONS);
  expect(leader.canResume(160_000)).toBe(false);
});

test('single writes do not push out the transactions before them', LONG, () => {
  const leader = new Leader();
  leader.write('update', 120_000, 128, SMALL_BYTES);
  leader.write('update', 10_000, 1, SMALL_BYTES);
  expect([leader.canResume(HISTORY_REVISIONS), leader.canResume(120_000)]).toEqual([true, false]);
});

test('the last 100,000 deletions in transactions remain after the compaction of a large deletion', LONG, () => {
  const leader = new Leader();
  leader.write('create', 140_000, 1000, SMALL_BYTES);
  leader.write('delete', 140_000, 128, SMALL_BYTES, HISTORY_REVISIONS);
  for (const nowMs of [10_000, 20_000]) leader.compactIfDue(nowMs);
  expect([leader.canResume(HISTORY_REVISIONS), leader.canResume(140_000)]).toEqual([true, false]);
});

test('a store that retains more revisions retains as many changes in transactions', LONG, () => {
  const leader = new Leader(200_000);
  leader.write('update', 240_000, 128, 60, 240_000);
});

test.each([100, HISTORY_REVISIONS, 1e9])(
  'large values are limited to 16 MiB with %i revisions',
  LONG,
  (historyRevisions) => {
    const leader = new Leader(historyRevisions);
    for (let i = 0; i < 50; i++) {
      leader.write('update', 1, 1, 1_000_000);
      expect(leader.store.historyBytes).toBeLessThan(HISTORY_BYTES_MAX);
    }
    expect(leader.canResume(13)).toBe(true);
  },
);
