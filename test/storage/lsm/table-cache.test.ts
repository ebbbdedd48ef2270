/** Tests the Bloom filter, the block cache, and the table cache with its limit on open files. */

import { describe, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import type { File } from '../../../src/storage/fs.ts';
import { BlockCache } from '../../../src/storage/lsm/block-cache.ts';
import { BloomBuilder, isValidFilter, mayContain } from '../../../src/storage/lsm/bloom.ts';
import { TableCache } from '../../../src/storage/lsm/table-cache.ts';
import type { TableMeta } from '../../../src/storage/lsm/table-format.ts';
import type { Table } from '../../../src/storage/lsm/table.ts';
import type { Version } from '../../../src/storage/version-engine.ts';
import { randomBelow, createTableDisk, openTable, normalizeVersions, put, writeVersions } from './table-support.ts';

function addTables(cache: TableCache, metas: readonly TableMeta[]): readonly Table[] {
  return metas.map((meta) => {
    cache.add(meta);
    return cache.get(meta.fileNumber);
  });
}

/** Returns `count` keys with one version each. */
function createVersions(count: number, prefix = 'k'): readonly Version[] {
  return Array.from({ length: count }, (_, i) =>
    put(`${prefix}${String(i).padStart(5, '0')}`, i + 1, `${prefix}${i}`.repeat(20)),
  );
}

/**
 * Writes `count` tables to one directory. The keys of the first table begin with "0", those of the second with "1", and
 * so on.
 */
function writeTestTables(count: number): {
  readonly fs: CrashFileSystem;
  readonly metas: readonly TableMeta[];
} {
  const fs = createTableDisk();
  const metas = Array.from({ length: count }, (_, i) =>
    writeVersions(fs, createVersions(50, String(i)), { number: i + 1 }),
  );
  return { fs, metas };
}

function createCache(fs: CrashFileSystem, openTablesMax: number, blockCache = new BlockCache(0)): TableCache {
  fs.overwriteFile('reserve', new Uint8Array(0));
  const openPlaceholderFile = (): File => fs.open('reserve', 'read');
  return new TableCache({ fs, directory: 'tables', blockCache, openTablesMax, openPlaceholderFile });
}

describe('a Bloom filter', () => {
  test('contains every added key, and has about 1% false positives at ten bits per key', () => {
    for (const [name, createKey] of [
      ['sequential', (i: number) => `key-${i}`],
      ['padded', (i: number) => `/registry/pods/${String(i).padStart(10, '0')}`],
      ['binary', (i: number) => String.fromCharCode(i & 255, (i >> 8) & 255, (i >> 16) & 255)],
    ] as const) {
      const builder = new BloomBuilder(10);
      for (let i = 0; i < 20_000; i++) builder.add(createKey(i));
      const filter = builder.finish();
      // At ten bits per key, 20,000 keys need 25,000 bytes.
      expect(filter.length, name).toBeLessThan(25_100);
      let falsePositives = 0;
      let falseNegatives = 0;
      for (let i = 0; i < 20_000; i++) if (!mayContain(filter, createKey(i))) falseNegatives++;
      expect(falseNegatives, name).toBe(0);
      for (let i = 20_000; i < 60_000; i++) if (mayContain(filter, createKey(i))) falsePositives++;
      expect(falsePositives / 40_000, name).toBeLessThan(0.0135);
    }
  });

  test('matches every key if it has zero bits per key, and no key if it has bits but no keys were added', () => {
    const zeroBitsBuilder = new BloomBuilder(0);
    zeroBitsBuilder.add('a');
    expect(zeroBitsBuilder.finish()).toHaveLength(0);
    expect(mayContain(zeroBitsBuilder.finish(), 'b')).toBe(true);
    expect(mayContain(new BloomBuilder(10).finish(), 'b')).toBe(false);
  });

  test('is valid only if it consists of 64-byte cache lines followed by one byte with a plausible probe count', () => {
    expect(isValidFilter(new BloomBuilder(10).finish())).toBe(true);
    expect(isValidFilter(new Uint8Array(65))).toBe(false);
    expect(isValidFilter(new Uint8Array(64).fill(6))).toBe(false);
  });
});

describe('the block cache', () => {
  test('stays within its size limit during random reads', () => {
    const { fs, metas } = writeTestTables(4);
    const cache = new BlockCache(6000);
    const tables = metas.map((meta) => openTable(fs, meta, cache));
    const random = new Random(1);
    const { callCount } = fs;
    for (let i = 0; i < 500; i++) {
      const tableIndex = randomBelow(random, 4);
      const expectedVersion = at(createVersions(50, String(tableIndex)), randomBelow(random, 50));
      const found = at(tables, tableIndex).get(expectedVersion.key, 99);
      expect(found === undefined ? [] : normalizeVersions([found])).toEqual(normalizeVersions([expectedVersion]));
      expect(cache.usedBytes).toBeLessThanOrEqual(6000);
    }
    expect(fs.callCount - callCount).toBeGreaterThan(100);
  });

  test('serves repeated reads from memory', () => {
    const { fs, metas } = writeTestTables(1);
    const cache = new BlockCache(2 ** 20);
    const table = openTable(fs, at(metas, 0), cache);
    table.get('000007', 99);
    const { callCount } = fs;
    table.get('000007', 99);
    table.get('000008', 99);
    expect(fs.callCount).toBe(callCount);
  });

  test('does not let a long scan evict a block that was read repeatedly', () => {
    const fs = createTableDisk();
    const versions = createVersions(2000);
    const table = openTable(fs, writeVersions(fs, versions), new BlockCache(10_000));
    table.get('k00500', 9999);
    table.get('k00500', 9999);
    expect([...table.scan()]).toHaveLength(versions.length);
    const { callCount } = fs;
    table.get('k00500', 9999);
    expect(fs.callCount).toBe(callCount);
  });

  test('frees the blocks of a closed table', () => {
    const { fs, metas } = writeTestTables(2);
    const cache = new BlockCache(2 ** 20);
    const tables = metas.map((meta) => openTable(fs, meta, cache));
    tables.forEach((table, i) => table.get(`${i}00007`, 99));
    const { usedBytes } = cache;
    at(tables, 0).close();
    expect(cache.usedBytes).toBeLessThan(usedBytes);
    at(tables, 1).close();
    expect(cache.usedBytes).toBe(0);
  });

  test('does not change returned versions when it reuses a buffer', () => {
    const fs = createTableDisk();
    const versions = createVersions(600);
    const table = openTable(fs, writeVersions(fs, versions), new BlockCache(3000));
    const random = new Random(3);
    const lookupResults: Version[] = [];
    const scan = table.scan({ start: 'k00100', end: undefined });
    const scanResults: Version[] = [];
    for (let i = 0; i < 300; i++) {
      const expectedVersion = at(versions, randomBelow(random, 600));
      const found = table.get(expectedVersion.key, 9999);
      if (found !== undefined) lookupResults.push(found);
      const next = scan.next();
      if (next.done !== true) scanResults.push(next.value);
    }
    expect(lookupResults).toHaveLength(300);
    for (const version of lookupResults) {
      expect(normalizeVersions([version])).toEqual(normalizeVersions([at(versions, version.revision - 1)]));
    }
    expect(normalizeVersions(scanResults)).toEqual(normalizeVersions(versions.slice(100, 400)));
  });
});

describe('the table cache', () => {
  test('reads all tables without exceeding its limit on open files', () => {
    const { fs, metas } = writeTestTables(6);
    const cache = createCache(fs, 2);
    const tables = addTables(cache, metas);
    const runs = tables.map((table) => table.scan());
    for (let i = 0; i < 50; i++) {
      runs.forEach((run, tableIndex) => {
        expect(normalizeVersions([run.next().value ?? put('', 1)])).toEqual(
          normalizeVersions([at(createVersions(50, String(tableIndex)), i)]),
        );
        expect(fs.openFileCount, 'two tables and the reserved descriptor').toBeLessThanOrEqual(3);
      });
    }
    cache.close();
  });

  test('closes one of its open files if no file descriptor is free for the next table', () => {
    const { fs, metas } = writeTestTables(3);
    const cache = createCache(fs, 9);
    const tables = addTables(cache, metas);
    const filesMax = fs.openFileCount;
    fs.intercept = ({ kind }) =>
      kind === 'open' && fs.openFileCount >= filesMax ? { kind: 'error', errno: 'EMFILE' } : undefined;
    for (const [i, table] of [...tables, ...tables].entries()) {
      const key = `${i % 3}00007`;
      expect(table.get(key, 99)?.key).toBe(key);
      expect(fs.openFileCount).toBe(filesMax);
    }
    // The cache keeps a descriptor in reserve even when no table is left.
    for (const { fileNumber } of metas) cache.remove(fileNumber);
    expect(fs.openFileCount).toBe(filesMax);
    cache.close();
    expect(fs.openFileCount).toBe(0);
  });

  test('leaves descriptors free once they have run out, and grows again later', () => {
    const { fs, metas } = writeTestTables(12);
    const tables = addTables(createCache(fs, 99), metas);
    const readAll = (): void => tables.forEach((table) => table.get(table.meta.firstKey, 99));
    fs.intercept = ({ kind }) =>
      kind === 'open' && fs.openFileCount >= 10 ? { kind: 'error', errno: 'EMFILE' } : undefined;
    readAll();
    readAll();
    expect(fs.openFileCount).toBe(6);

    fs.intercept = () => undefined;
    for (let i = 0; i < 150; i++) readAll();
    expect(fs.openFileCount).toBe(13);
  });

  test('removes a table with its file and its blocks', () => {
    const { fs, metas } = writeTestTables(2);
    const blocks = new BlockCache(2 ** 20);
    const cache = createCache(fs, 9, blocks);
    const [table] = addTables(cache, metas);
    expect([...(table?.scan() ?? [])]).toHaveLength(50);
    cache.remove(1);
    expect([cache.has(1), cache.has(2), fs.list('tables')]).toEqual([false, true, ['000002.sst']]);
    expect([blocks.usedBytes, fs.openFileCount]).toEqual([0, 1]);
    expect(() => table?.get('000007', 99)).toThrow('The table is closed');
  });

  test('close() closes all files and removes none', () => {
    const { fs, metas } = writeTestTables(2);
    const cache = createCache(fs, 9);
    for (const table of addTables(cache, metas)) table.get('000007', 99);
    cache.close();
    expect(fs.openFileCount).toBe(0);
    expect(fs.list('tables')).toEqual(['000001.sst', '000002.sst']);
  });
});
