/**
 * Tests that bbolt files can be read back, and that their structure meets the rules of bbolt's own consistency check.
 */

import { describe, expect, test } from 'vitest';
import { concatBytes, fromLatin1, toLatin1 } from '../../src/lib/bytes.ts';
import { Random } from '../../src/lib/random.ts';
import { type BoltBucket, type BoltPart, type BoltKeyValue, encodeBoltFile } from '../../src/storage/bolt-file.ts';
import { BoltReader } from '../../src/storage/bolt-reader.ts';

const PAGE_BYTES = 4096;

/** Copies the parts that `encodeBoltFile()` yields, because it reuses their buffers. */
function copyParts(parts: Iterable<BoltPart | undefined>): readonly BoltPart[] {
  return Array.from(parts, (part) => part && { ...part, bytes: part.bytes.slice() }).filter(
    (part) => part !== undefined,
  );
}

function encodeFile(buckets: readonly BoltBucket[]): Buffer {
  const parts = copyParts(encodeBoltFile(buckets));
  let expectedRemaining = parts.reduce((sum, { bytes }) => sum + bytes.length, 0);
  for (const { bytes, remainingBytes } of parts) expect(remainingBytes).toBe((expectedRemaining -= bytes.length));
  expect(expectedRemaining).toBe(0);
  return Buffer.from(concatBytes(parts.map(({ bytes }) => bytes)));
}

function createReader(file: Uint8Array): BoltReader {
  const read = (offset: number, length: number): Uint8Array => file.subarray(offset, offset + length);
  return new BoltReader({ size: () => file.length, read }, 'x.db');
}

function formatKeyValues(keyValues: Iterable<BoltKeyValue>): readonly string[] {
  return Array.from(keyValues, ({ key, value }) => `${toLatin1(key)}=${toLatin1(value)}`);
}

function generateKeyValues(
  random: Random,
  count: number,
  keyBytesMax: number,
  valueBytesMax: number,
): readonly BoltKeyValue[] {
  const keys = new Set(
    Array.from({ length: count }, () =>
      String(random.uint32())
        .repeat(keyBytesMax / 8)
        .slice(0, random.int(8, keyBytesMax)),
    ),
  );
  return [...keys]
    .toSorted()
    .map((key) => ({ key: fromLatin1(key), value: new Uint8Array(random.int(0, valueBytesMax)).fill(120) }));
}

/**
 * Checks a page and its descendants as bbolt does, and adds their numbers to `visitedPages`. Returns the page's first
 * key. The flags of a page are 1 for a branch and 2 for a leaf. A leaf element whose flags are 1 holds a nested bucket.
 */
function checkPage(file: Buffer, page: number, visitedPages: Set<number>): string | undefined {
  const start = page * PAGE_BYTES;
  expect(file.readBigUInt64LE(start)).toBe(BigInt(page));
  // The page header has 16 bytes: the page number (8), the flags (2), the element count (2) and the number of overflow
  // pages (4). The elements follow, with 16 bytes each.
  const [flags, count, overflow] = [
    file.readUInt16LE(start + 8),
    file.readUInt16LE(start + 10),
    file.readUInt32LE(start + 12),
  ];
  for (let i = page; i <= page + overflow; i++) {
    expect(visitedPages.has(i)).toBe(false);
    visitedPages.add(i);
  }
  const keys = Array.from({ length: count }, (_, i) => {
    const elementOffset = start + 16 * (i + 1);
    const [keyOffsetField, keyLengthField] = flags === 1 ? [0, 4] : [4, 8];
    const keyOffset = elementOffset + file.readUInt32LE(elementOffset + keyOffsetField);
    const key = file.toString('latin1', keyOffset, keyOffset + file.readUInt32LE(elementOffset + keyLengthField));
    if (flags === 1) {
      expect(checkPage(file, Number(file.readBigUInt64LE(elementOffset + 8)), visitedPages)).toBe(key);
    } else if (file.readUInt32LE(elementOffset) === 1) {
      checkPage(file, Number(file.readBigUInt64LE(keyOffset + key.length)), visitedPages);
    }
    return key;
  });
  expect(keys).toEqual(keys.toSorted());
  // bbolt cannot delete from a branch with a single child.
  if (flags === 1) expect(count).toBeGreaterThan(1);
  else expect(flags).toBe(2);
  return keys[0];
}

describe('encodeBoltFile()', () => {
  test.each([
    ['an empty bucket', 0, 8, 0],
    ['one key-value', 1, 8, 10],
    ['many key-values', 4000, 20, 50],
    ['long keys, which make the tree deep', 600, 1900, 10],
    ['keys longer than a page', 40, 9000, 10],
    ['values of many pages', 200, 30, 50_000],
  ])('writes a valid file for %s', (_, count, keyBytesMax, valueBytesMax) => {
    const random = new Random(`${count}`);
    const writtenKeyValues = generateKeyValues(random, count, keyBytesMax, valueBytesMax);
    const buckets = [
      { name: 'empty', keyValues: () => [] },
      { name: 'key', keyValues: () => writtenKeyValues },
      { name: 'last', keyValues: () => writtenKeyValues.slice(-1) },
    ];
    const file = encodeFile(buckets);
    const reader = createReader(file);
    for (const { name, keyValues: expected } of buckets) {
      expect(formatKeyValues(reader.readBucket(name))).toEqual(formatKeyValues(expected()));
    }
    expect(formatKeyValues(reader.readBucket('another'))).toEqual([]);
    // Pages 0 and 1 are the meta pages, and page 2 is the free list. The root page number is at offset 16 after the
    // page header.
    const visitedPages = new Set([0, 1, 2]);
    checkPage(file, Number(file.readBigUInt64LE(16 + 16)), visitedPages);
    expect(visitedPages.size).toBe(file.length / PAGE_BYTES);
  });
});

test('BoltReader never reads past the end of a damaged file', () => {
  const random = new Random('damage');
  const writtenKeyValues = generateKeyValues(random, 400, 300, 20);
  const file = encodeFile([{ name: 'key', keyValues: () => writtenKeyValues }]);
  let rejectionCount = 0;
  for (let i = 0; i < 100; i++) {
    const damagedFile = Buffer.from(file);
    const page = random.int(2, file.length / PAGE_BYTES - 1);
    // These offsets cover the page header after the page number, and the first elements.
    for (let byte = 0; byte < 3; byte++) damagedFile[page * PAGE_BYTES + random.int(8, 48)] = random.int(0, 255);
    try {
      expect(formatKeyValues(createReader(damagedFile).readBucket('key')).length).toBeLessThan(10_000);
    } catch (error) {
      expect(String(error)).toMatch(/Cannot read "x\.db" at \d+: /);
      rejectionCount += 1;
    }
  }
  expect(rejectionCount).toBeGreaterThan(15);
  expect(() => createReader(file.subarray(0, file.length - 1))).toThrow('the rest is missing');
  expect(() => createReader(Buffer.alloc(100_000, 'x'))).toThrow('it is not an etcd database');
});
