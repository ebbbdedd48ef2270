/** Compares the table of a backup's newest rows with a Map. */

import { expect, test } from 'vitest';
import { NewestRows, type RowLocation } from '../../../src/cli/offline/newest-rows.ts';
import { Random } from '../../../src/lib/random.ts';

test.each([3, 1024, 6000])('keeps the newest row of each of %i keys in order, through rebuilds', (keyCount) => {
  const random = new Random(`rows ${keyCount}`);
  const rows = new NewestRows();
  const expected = new Map<string, RowLocation>();
  for (let i = 1; i <= 15_000; i++) {
    const key = `\xff${random.int(1, keyCount)}`;
    const row = random.chance(0.8) ? { offset: 2 ** 40 + i, bytes: i, keyBytes: i % 7, lease: BigInt(-i) } : undefined;
    rows.set(key, row);
    expected.delete(key);
    if (row !== undefined) expected.set(key, row);
  }
  expect(rows.size).toBe(expected.size);
  expect([...rows]).toEqual([...expected.values()]);
});
