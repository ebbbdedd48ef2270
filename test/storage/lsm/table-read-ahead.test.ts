/** Tests when a scan of a table reads ahead, by the sizes of its read calls. */

import { describe, expect, test, vi } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { BlockCache } from '../../../src/storage/lsm/block-cache.ts';
import type { Table } from '../../../src/storage/lsm/table.ts';
import type { Version } from '../../../src/storage/version-engine.ts';
import { createTableDisk, openTable, put, writeVersions } from './table-support.ts';

const BLOCK_BYTES = 4096;
const READ_AHEAD_BYTES = 64 * 1024;

function formatKey(i: number): string {
  return `k${String(i).padStart(5, '0')}`;
}

/** Returns `count` keys with one version each. By default, three of them fill a block. */
function createVersions(count: number, valueBytes = 1200): readonly Version[] {
  return Array.from({ length: count }, (_, i) => put(formatKey(i), i + 1, String(i).padEnd(valueBytes, '.')));
}

/** Opens a table without a cache. `readSizes` gets the size of each read after those that load the index. */
function openObservedTable(versions: readonly Version[]): { readonly table: Table; readonly readSizes: number[] } {
  const fs = createTableDisk();
  const meta = writeVersions(fs, versions, { blockBytes: BLOCK_BYTES });
  const readSizes: number[] = [];
  const open = fs.open.bind(fs);
  vi.spyOn(fs, 'open').mockImplementation((path, mode) => {
    const file = open(path, mode);
    const read = file.read.bind(file);
    file.read = (offset, length, buffer): Uint8Array => {
      readSizes.push(length);
      return read(offset, length, buffer);
    };
    return file;
  });

  const table = openTable(fs, meta, new BlockCache(0));
  table.get(meta.firstKey, meta.revisionMax);
  readSizes.length = 0;
  return { table, readSizes };
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

describe('a scan of a table', () => {
  test('reads 500 blocks in few calls of a limited size', () => {
    const versions = createVersions(1500);
    const { table, readSizes } = openObservedTable(versions);
    expect([...table.scan()]).toEqual(versions);
    expect(readSizes.length).toBeLessThan(60);
    expect(Math.max(...readSizes)).toBeLessThanOrEqual(READ_AHEAD_BYTES);
  });

  test('reads only the blocks that it needs if it is abandoned early', () => {
    const { table, readSizes } = openObservedTable(createVersions(300));
    const scan = table.scan();
    for (let i = 0; i < 45; i++) scan.next();
    expect(sum(readSizes)).toBeLessThanOrEqual(15 * BLOCK_BYTES);
  });

  test('does not read ahead beyond its range', () => {
    const { table, readSizes } = openObservedTable(createVersions(300));
    expect([...table.scan({ start: '', end: formatKey(59) })]).toHaveLength(59);
    expect(sum(readSizes)).toBeLessThanOrEqual(20 * BLOCK_BYTES);
  });

  test('does not read the history that it seeks past', () => {
    const versions = Array.from({ length: 600 * 9 }, (_, i) =>
      put(formatKey(Math.floor(i / 9)), 10_000 - i, 'v'.repeat(1200)),
    );
    const { table, readSizes } = openObservedTable(versions);
    expect([...table.scan(undefined, 10_000)]).toHaveLength(600);
    expect(sum(readSizes)).toBeLessThanOrEqual(600 * BLOCK_BYTES);
  });

  test('reads large values only once', () => {
    const { table, readSizes } = openObservedTable(createVersions(40, 40_000));
    expect([...table.scan()]).toHaveLength(40);
    expect(sum(readSizes)).toBeLessThan(table.meta.bytes);
  });

  test('continues after another scan has run and the file was closed', () => {
    const versions = createVersions(300);
    const { table } = openObservedTable(versions);
    const scans = [0, 100].map((start) => table.scan({ start: formatKey(start), end: undefined }));
    const results: unknown[][] = [[], []];
    for (let i = 0; i < 200; i++) {
      scans.forEach((scan, scanIndex) => at(results, scanIndex).push(scan.next().value));
      table.unload();
    }
    expect(results).toEqual([versions.slice(0, 200), versions.slice(100)]);
  });
});
