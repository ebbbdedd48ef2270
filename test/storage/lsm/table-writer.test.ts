/** Tests how the table writer uses the disk, and which input it rejects. */

import { describe, expect, test } from 'vitest';
import { StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Call } from '../../../src/sim/engine/disk.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { TableFileWriter } from '../../../src/storage/lsm/table-writer.ts';
import type { Version } from '../../../src/storage/version-engine.ts';
import { createTableDisk, openTable, normalizeVersions, put, tombstone, writeVersions } from './table-support.ts';

function createWriter(fs: CrashFileSystem): TableFileWriter {
  return new TableFileWriter({ fs, directory: 'tables', fileNumber: 1, blockBytes: 512, bloomBitsPerKey: 10 });
}

/** Returns a function that adds the versions to a new table, for use with `toThrow()`. */
function createAddCallback(...versions: readonly Version[]): () => void {
  return () => {
    const table = createWriter(createTableDisk());
    for (const version of versions) table.add(version);
  };
}

/** Returns `count` versions with values of 16 KiB. */
function createLargeVersions(count: number): readonly Version[] {
  return Array.from({ length: count }, (_, i) => put(`k${String(i).padStart(4, '0')}`, 1, 'v'.repeat(16_384)));
}

describe('a table writer', () => {
  test('writes in large chunks and syncs periodically, so that the final sync is fast', () => {
    const fs = createTableDisk();
    const calls: Call['kind'][] = [];
    fs.intercept = (call) => {
      calls.push(call.kind);
      return undefined;
    };
    const { bytes } = writeVersions(fs, createLargeVersions(400));
    const writes = calls.filter((kind) => kind === 'write').length;
    // The writer buffers up to 256 KiB for one write, and syncs after every 2 MiB.
    expect(writes).toBeLessThan(bytes / 2 ** 17);
    expect(calls.filter((kind) => kind === 'sync').length).toBe(1 + Math.floor(bytes / 2 ** 21));
    expect(calls.at(-1)).toBe('sync');
    expect(calls.filter((kind) => kind === 'create')).toHaveLength(1);
  });

  test('syncs the file before finish() returns', () => {
    const fs = createTableDisk();
    const versions = createLargeVersions(40);
    const meta = writeVersions(fs, versions);
    fs.syncDirectory('.');
    fs.syncDirectory('tables');
    const crashedFs = fs.crash(new Random(1), 'loseAll');
    expect(normalizeVersions(openTable(crashedFs, meta).scan())).toEqual(normalizeVersions(versions));
  });

  test('throws a StorageError when a write or a sync fails, and can then be aborted', () => {
    for (const kind of ['write', 'sync'] as const) {
      const fs = createTableDisk();
      fs.intercept = (call) =>
        call.kind === kind && call.numberOfKind === 2 ? { kind: 'error', errno: 'ENOSPC' } : undefined;
      const table = createWriter(fs);
      const write = (): void => {
        for (const version of createLargeVersions(400)) table.add(version);
        table.finish();
      };
      expect(write).toThrow(StorageError);
      table.abort();
      expect(fs.list('tables')).toEqual([]);
    }
  });

  test('removes the file when it is aborted', () => {
    const fs = createTableDisk();
    const table = createWriter(fs);
    table.add(put('a', 1));
    table.abort();
    table.abort();
    expect(fs.list('tables')).toEqual([]);
  });

  test('does not overwrite an existing table', () => {
    const fs = createTableDisk();
    writeVersions(fs, [put('a', 1)]);
    const originalBytes = fs.peekFile('tables/000001.sst');
    expect(() => writeVersions(fs, [put('b', 2)])).toThrow(StorageError);
    expect(fs.peekFile('tables/000001.sst')).toEqual(originalBytes);
  });

  test('estimates the size of the table', () => {
    const table = createWriter(createTableDisk());
    for (let i = 0; i < 2000; i++) table.add(put(`key${String(i).padStart(6, '0')}`, 1 + i));
    const estimate = table.estimatedBytes;
    const { bytes } = table.finish();
    expect(Math.abs(bytes - estimate)).toBeLessThan(bytes / 50);
  });

  test('compresses shared key prefixes, and encodes the first version of a key compactly', () => {
    const fs = createTableDisk();
    const prefix = 'a-long-common-beginning/'.repeat(10);
    const versions = Array.from({ length: 1000 }, (_, i) => put(`${prefix}${String(i).padStart(4, '0')}`, 5, ''));
    expect(writeVersions(fs, versions, { blockBytes: 8192 }).bytes / 1000).toBeLessThan(35);
  });

  test('rejects versions that are out of order', () => {
    expect(createAddCallback(put('b', 1), put('a', 2))).toThrow('Versions must be added in sorted order');
    expect(createAddCallback(put('a', 1), put('a', 2))).toThrow('Versions must be added in sorted order');
    expect(createAddCallback(put('a', 2), put('a', 2))).toThrow('Versions must be added in sorted order');
  });

  test('rejects invalid versions', () => {
    expect(createAddCallback(put('a', 0))).toThrow('The revision of a version must be positive');
    expect(createAddCallback(put('a', 1, 'v', { createRevision: 2 }))).toThrow('not below its create revision');
    expect(createAddCallback({ ...tombstone('a', 1), value: 'v'.repeat(1) })).toThrow('A tombstone must have no value');
    expect(createAddCallback(put('\u0100', 1))).toThrow('A key is a latin-1 string');
  });

  test('rejects finishing an empty table, and finishing twice', () => {
    expect(() => createWriter(createTableDisk()).finish()).toThrow('A table has at least one version');
    const table = createWriter(createTableDisk());
    table.add(put('a', 1));
    table.finish();
    expect(() => table.add(put('b', 1))).toThrow('The table is finished');
    expect(() => table.finish()).toThrow('The table is finished');
  });

  test('preserves versions with extreme field values', () => {
    const fs = createTableDisk();
    const max = Number.MAX_SAFE_INTEGER;
    const versions = [
      put('', max, '', { createRevision: max - 1, version: max, subRevision: max, lease: -(2n ** 63n) }),
      put('', 2 ** 31, 'x', { lease: 2n ** 63n - 1n }),
      tombstone('', 1, 3),
      put('\u00ff'.repeat(65_536), 2 ** 32, 'v'.repeat(3 * 2 ** 20)),
      put(`${'\u00ff'.repeat(65_536)}\u0000`, 7, 'v'),
    ];
    const table = openTable(fs, writeVersions(fs, versions));
    table.verify();
    expect(normalizeVersions(table.scan())).toEqual(normalizeVersions(versions));
    for (const version of versions) {
      const found = table.get(version.key, version.revision);
      expect(found === undefined ? [] : normalizeVersions([found])).toEqual(normalizeVersions([version]));
    }
  });
});
