/** Tests that any damage to a table is detected, and never causes a wrong read result. */

import { crc32 } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { CorruptionError, StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import type { File, FileSystem } from '../../../src/storage/fs.ts';
import { BlockCache } from '../../../src/storage/lsm/block-cache.ts';
import type { TableMeta } from '../../../src/storage/lsm/table-format.ts';
import { FOOTER_BYTES } from '../../../src/storage/lsm/table-writer.ts';
import { Table } from '../../../src/storage/lsm/table.ts';
import type { Version } from '../../../src/storage/version-engine.ts';
import { getStride } from '../../support/iterations.ts';
import { randomBelow, createTableDisk, put, randomVersions, writeVersions } from './table-support.ts';

const PATH = 'tables/000001.sst';

function throwUnsupported(): never {
  throw new Error('A table reader must not make this call');
}

/** Creates a disk with one file, whose bytes the test can change while the file is open. */
function createDisk(bytes: Uint8Array): FileSystem {
  const file: File = {
    read: (offset, length) => bytes.slice(offset, offset + length),
    size: () => bytes.length,
    close: () => undefined,
    write: throwUnsupported,
    truncate: throwUnsupported,
    sync: throwUnsupported,
  };
  return {
    open: () => file,
    exists: throwUnsupported,
    list: throwUnsupported,
    makeDirectory: throwUnsupported,
    rename: throwUnsupported,
    remove: throwUnsupported,
    syncDirectory: throwUnsupported,
    freeBytes: throwUnsupported,
  };
}

interface TableFixture {
  readonly versions: readonly Version[];
  readonly bytes: Uint8Array;
  readonly meta: TableMeta;
}

/** Creates a table of about 4 KiB with several blocks. */
function createFixture(seed: number): TableFixture {
  const fs = createTableDisk();
  const random = new Random(seed);
  const versions = randomVersions(random, 60).map((version) =>
    version.version === 0 ? version : { ...version, value: 'v'.repeat(randomBelow(random, 90)) },
  );
  const meta = writeVersions(fs, versions, { blockBytes: 700 });
  return { versions, meta, bytes: fs.peekFile(PATH) };
}

function createTable(bytes: Uint8Array, meta: TableMeta): Table {
  return new Table({ fs: createDisk(bytes), directory: 'tables', meta, cache: new BlockCache(2 ** 20) });
}

/** Returns the error that a call throws, or undefined if it does not throw. */
function catchError(call: () => void): unknown {
  try {
    call();
    return undefined;
  } catch (error) {
    return error;
  }
}

function isSame(a: Version | undefined, b: Version | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return (
    a.key === b.key &&
    a.revision === b.revision &&
    a.subRevision === b.subRevision &&
    a.createRevision === b.createRevision &&
    a.version === b.version &&
    a.lease === b.lease &&
    a.value === b.value
  );
}

/** Returns whether every read of a damaged table either throws {@link CorruptionError} or returns what was written. */
function isReadCorrectOrRejected({ versions, meta }: TableFixture, bytes: Uint8Array, versionIndex: number): boolean {
  const table = createTable(bytes, meta);
  const target = versions[versionIndex % versions.length];
  const matchesAllVersions = (scanned: readonly Version[]): boolean =>
    scanned.length === versions.length && scanned.every((version, i) => isSame(version, versions[i]));
  const reads = [
    () => target !== undefined && isSame(table.get(target.key, target.revision), target),
    () => matchesAllVersions([...table.scan()]),
    () => matchesAllVersions([...table.scanUncached()]),
  ];
  return reads.every((read) => {
    try {
      return read();
    } catch (error) {
      return error instanceof CorruptionError && error.message.includes(`"${PATH}" at offset `);
    }
  });
}

describe('a damaged table', () => {
  // Tens of thousands of errors are thrown here, and capturing their stack traces would take most of the time.
  const { stackTraceLimit } = Error;
  beforeAll(() => {
    Error.stackTraceLimit = 0;
  });
  afterAll(() => {
    Error.stackTraceLimit = stackTraceLimit;
  });

  test('verify() detects any flipped bit, and reads never return a wrong result', () => {
    const intact = createFixture(7);
    expect(intact.bytes.length).toBeGreaterThan(3000);
    createTable(intact.bytes, intact.meta).verify();
    const bytes = intact.bytes.slice();
    const undetectedBits: number[] = [];
    const misreadBits: number[] = [];
    for (let bit = 0; bit < bytes.length * 8; bit += getStride()) {
      const byte = bytes[bit >> 3] ?? 0;
      bytes[bit >> 3] = byte ^ (1 << (bit & 7));
      if (!(catchError(() => createTable(bytes, intact.meta).verify()) instanceof CorruptionError)) {
        undetectedBits.push(bit);
      }
      // The reads are slow, so they are checked for only one bit of each byte.
      if (bit % 8 === (bit >> 3) % 8 && !isReadCorrectOrRejected(intact, bytes, bit)) misreadBits.push(bit);
      bytes[bit >> 3] = byte;
    }
    expect(undetectedBits).toEqual([]);
    expect(misreadBits).toEqual([]);
  }, 120_000);

  test('is detected when the file is truncated or extended', () => {
    const { bytes, meta } = createFixture(8);
    const undetectedLengths: number[] = [];
    for (let length = 0; length < bytes.length; length++) {
      const truncated = bytes.subarray(0, length);
      const scanError = catchError(() => createTable(truncated, meta).scan().next());
      const verifyError = catchError(() => createTable(truncated, meta).verify());
      if (!(scanError instanceof CorruptionError && verifyError instanceof CorruptionError)) {
        undetectedLengths.push(length);
      }
    }
    expect(undetectedLengths).toEqual([]);
    const longer = new Uint8Array(bytes.length + 1);
    longer.set(bytes);
    expect(catchError(() => createTable(longer, meta).scan().next())).toBeInstanceOf(CorruptionError);
  });

  test('is detected when a random range of its bytes is copied over another', () => {
    const random = new Random(9);
    const intact = createFixture(9);
    for (let i = 0; i < 300; i++) {
      const bytes = intact.bytes.slice();
      const length = 1 + randomBelow(random, 600);
      const [from, to] = [randomBelow(random, bytes.length), randomBelow(random, bytes.length)];
      bytes.set(bytes.slice(from, Math.min(from + length, bytes.length - Math.max(0, to - from))), to);
      if (Buffer.compare(bytes, intact.bytes) === 0) continue;
      const error = catchError(() => createTable(bytes, intact.meta).verify());
      expect(error, `${length} bytes from ${from} to ${to}`).toBeInstanceOf(CorruptionError);
      expect(isReadCorrectOrRejected(intact, bytes, i), `${length} bytes from ${from} to ${to}`).toBe(true);
    }
  });

  test('is detected when a block is replaced by another of equal size', () => {
    const versions = Array.from({ length: 4 }, (_, i) => put('same', 9 - i, `${i}`.repeat(300)));
    const fs = createTableDisk();
    const meta = writeVersions(fs, versions, { blockBytes: 300 });
    const bytes = fs.peekFile(PATH).slice();
    const blockBytes = bytes.indexOf('1'.charCodeAt(0)) - bytes.indexOf('0'.charCodeAt(0));
    bytes.copyWithin(blockBytes, 0, blockBytes);
    expect(() => createTable(bytes, meta).get('same', 8)).toThrow(
      /^Cannot read table "tables\/000001.sst" at offset \d+: checksum is [0-9a-f]+, expected [0-9a-f]+$/,
    );
  });

  test('is detected when the whole file is replaced by another table of equal size', () => {
    const [fs, otherFs] = [createTableDisk(), createTableDisk()];
    const meta = writeVersions(fs, [put('a', 1, 'mine')]);
    writeVersions(otherFs, [put('a', 2, 'your')]);
    const bytes = otherFs.peekFile(PATH);
    expect(bytes.length).toBe(meta.bytes);
    expect(() => createTable(bytes, meta).get('a', 9)).toThrow(/revisionMin is 2, expected 1$/);
  });

  test('is detected by verify() even if the damage happened after the table was loaded', () => {
    const { bytes, meta, versions } = createFixture(10);
    const table = createTable(bytes, meta);
    expect([...table.scan()]).toHaveLength(versions.length);
    bytes[20] = (bytes[20] ?? 0) ^ 1;
    expect(() => table.verify()).toThrow(CorruptionError);
  });

  test('is distinguished from a table with a newer format, which is reported as a StorageError', () => {
    const { bytes, meta } = createFixture(11);
    const footer = bytes.subarray(bytes.length - FOOTER_BYTES);
    const view = new DataView(footer.buffer, footer.byteOffset);
    // The format version is at offset 32 of the footer, and the checksum is at offset 36.
    view.setUint32(32, 2, true);
    view.setUint32(36, crc32(footer.subarray(0, 36), bytes.length - FOOTER_BYTES), true);
    const error = catchError(() => createTable(bytes, meta).get('a', 1));
    expect(error).toBeInstanceOf(StorageError);
    expect(error).toHaveProperty(
      'message',
      'Cannot open table "tables/000001.sst": it has format 2, but this program supports only formats up to 1; upgrade oxide-kv',
    );
  });
});
