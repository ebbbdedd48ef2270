/** Compares the size of the history with an exact list of all revisions. */

import { expect, test } from 'vitest';
import { HistorySize } from '../../src/kv/history-size.ts';
import { formatCountersLine, parseStateLine } from '../../src/kv/state-lines.ts';
import { CorruptionError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';

test('a few spans tell what a compaction leaves, even if revisions differ greatly in size', () => {
  const random = new Random('history size');
  const sizes = Array.from({ length: 20_000 }, () => (random.chance(0.005) ? 1_000_000 : random.int(256, 2000)));
  const sumAfter = (revision: number): number => sizes.slice(revision).reduce((sum, bytes) => sum + bytes, 0);
  const history = new HistorySize();
  for (const [i, bytes] of sizes.entries()) history.add(i + 1, 1, bytes);
  expect([history.bytes, history.versionCount]).toEqual([sumAfter(0), sizes.length]);
  expect(history.spans.length).toBeLessThan(1000);
  expect(history.findCompactionRevision(history.bytes)).toBe(0);

  const errorMax = history.bytes / 128;
  while (history.bytes > 0) {
    const bytesMax = Math.floor(history.bytes * random.fraction());
    const revision = history.findCompactionRevision(bytesMax);
    expect(sumAfter(revision - 1)).toBeGreaterThan(bytesMax - errorMax);

    history.compact(revision);
    expect(history.bytes).toBeLessThanOrEqual(bytesMax);
    expect(Math.abs(history.bytes - sumAfter(revision))).toBeLessThan(errorMax);
  }
});

test.each([
  { name: 'is compacted', first: 3, last: 4 },
  { name: 'ends before it begins', first: 5, last: 4 },
  { name: 'overlaps the next', first: 4, last: 8 },
])('a snapshot is corrupt if a span $name', ({ first, last }) => {
  const size = { versionCount: 1, bytes: 300 };
  const counters = { revision: 9, compactedRevision: 3, isCompactedAtZero: false, keyCount: 0, liveBytes: 0 };
  const parse = (span: { first: number; last: number }): unknown => {
    const history = [span, { first: 8, last: 9 }].map((each) => Object.assign(each, size));
    return parseStateLine(formatCountersLine({ ...counters, history, hash: '0'.repeat(16) }), 1);
  };
  expect(parse({ first: 4, last: 7 })).toMatchObject({ kind: 'counters' });
  expect(() => parse({ first, last })).toThrow(CorruptionError);
});
