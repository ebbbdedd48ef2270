/** Tests that lookups and scans of a table return the versions that were written. */

import { describe, expect, test, vi } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { BlockCache } from '../../../src/storage/lsm/block-cache.ts';
import {
  randomBelow,
  naiveGet,
  createTableDisk,
  openTable,
  normalizeVersions,
  put,
  randomKey,
  randomVersions,
  tombstone,
  writeVersions,
} from './table-support.ts';

describe('a table', () => {
  test('that is larger than the read-ahead buffer returns all its versions from scanUncached()', () => {
    const random = new Random(1);
    const versions = Array.from({ length: 300 }, (_, i) => {
      // Most blocks have a few hundred bytes or a few kilobytes, and some are larger than the read-ahead buffer.
      const bytes = at([100, 3000, 10_000, 100_000], random.chance(0.02) ? 3 : randomBelow(random, 3));
      return put(`key-${String(i).padStart(5, '0')}`, i + 1, String.fromCharCode(i % 256).repeat(bytes));
    });
    const fs = createTableDisk();
    const meta = writeVersions(fs, versions, { blockBytes: 4096 });
    const table = openTable(fs, meta, new BlockCache(0));
    expect(meta.bytes).toBeGreaterThan(1_000_000);
    table.verify();
    expect(normalizeVersions(table.scanUncached())).toEqual(normalizeVersions(versions));
    table.close();
  });

  test('does not read a large value for a lookup or a scan that ends before its key', () => {
    const keys = Array.from({ length: 20 }, (_, i) => `key-${10 + i}`);
    const versions = keys.flatMap((key) => [put(key, 5, 'small'), put(`${key}/large`, 5, 'v'.repeat(20_000))]);
    const fs = createTableDisk();
    const cache = new BlockCache(0);
    const table = openTable(fs, writeVersions(fs, versions), cache);
    const allocateSpy = vi.spyOn(cache, 'allocate');
    for (const key of keys) {
      expect([...table.scan({ start: `${key}/a`, end: `${key}/large` })]).toEqual([]);
      expect([...table.scan({ start: key, end: `${key}/b` })]).toMatchObject([{ key }]);
      // The Bloom filter lets about one absent key in a hundred pass.
      for (let i = 0; i < 100; i++) expect(table.get(`${key}/${i}`, 5)).toBeUndefined();
    }
    expect(Math.max(...allocateSpy.mock.calls.flat())).toBeLessThan(1000);
    for (const version of versions) {
      const { key, value } = version;
      expect(table.get(key, 5)?.value).toBe(value);
      expect(normalizeVersions(table.scan({ start: key, end: `${key}\0` }))).toEqual(normalizeVersions([version]));
    }
    table.close();
  });

  test('returns the same random versions as a naive search, both by key and in order', () => {
    for (let seed = 1; seed <= 30; seed++) {
      const random = new Random(seed);
      const versions = randomVersions(random, 1 + randomBelow(random, 400));
      const fs = createTableDisk();
      const blockBytes = at([64, 200, 1000, 8192], randomBelow(random, 4));
      const meta = writeVersions(fs, versions, { blockBytes });
      const table = openTable(fs, meta, new BlockCache(random.chance(0.3) ? 0 : 3000));
      const label = `seed ${seed}`;
      table.verify();
      expect(normalizeVersions(table.scan()), label).toEqual(normalizeVersions(versions));
      expect(normalizeVersions(table.scanUncached()), label).toEqual(normalizeVersions(versions));
      for (let i = 0; i < 120; i++) {
        const existing = at(versions, randomBelow(random, versions.length));
        const key = random.chance(0.7) ? existing.key : randomKey(random);
        const revision = random.chance(0.7) ? existing.revision - randomBelow(random, 2) : randomBelow(random, 2 ** 42);
        const found = table.get(key, revision);
        const expected = naiveGet(versions, key, revision);
        expect(found === undefined ? [] : normalizeVersions([found]), label).toEqual(
          expected === undefined ? [] : normalizeVersions([expected]),
        );
        if (i % 10 > 0) continue;
        expect(normalizeVersions(table.scan({ start: key, end: undefined })), label).toEqual(
          normalizeVersions(versions.filter((version) => version.key >= key)),
        );
      }
      table.close();
    }
  });

  test('is described correctly by the metadata that its writer returns', () => {
    const fs = createTableDisk();
    const versions = [put('a', 9), put('a', 4), tombstone('b', 7), put('c', 3), tombstone('c', 2)];
    const meta = writeVersions(fs, versions, { number: 42 });
    expect(meta).toMatchObject({
      fileNumber: 42,
      firstKey: 'a',
      lastKey: 'c',
      revisionMin: 2,
      revisionMax: 9,
      versionCount: 5,
      obsoleteCount: 3,
    });
    expect(meta.bytes).toBe(fs.peekFile('tables/000042.sst').length);
  });
});
