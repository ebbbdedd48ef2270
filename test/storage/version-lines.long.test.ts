import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import type { Version } from '../../src/storage/version-engine.ts';
import { formatVersion, parseVersion } from '../../src/storage/version-lines.ts';

const TEXT_LENGTH = 4 * 2 ** 20;

function measureHeapBytes(): number {
  setFlagsFromString('--expose-gc');
  runInNewContext('gc()');
  return process.memoryUsage().heapUsed;
}

function parseFromLargeText(key: string, value: string): Version {
  const line = formatVersion({ key, value, revision: 5, subRevision: 2, createRevision: 3, version: 2, lease: 0n });
  return parseVersion(line.padEnd(TEXT_LENGTH).slice(0, line.length), 1);
}

test.for([12, 13, 100])('a key and a value of %i bytes do not keep the text around their line in memory', (length) => {
  const key = 'k'.repeat(length);
  const value = 'v'.repeat(length);
  const startBytes = measureHeapBytes();

  const versions = Array.from({ length: 10 }, () => parseFromLargeText(key, value));

  // V8 itself keeps the text of the last match of a regular expression.
  expect(measureHeapBytes() - startBytes).toBeLessThan(3 * TEXT_LENGTH);
  for (const version of versions) expect(version).toMatchObject({ key, value });
});

test.for([500_000, 12_000_000])('a value of %i escapes is read back', (count) => {
  const value = '"'.repeat(count);
  const line = formatVersion({
    key: 'k',
    value,
    revision: 5,
    subRevision: 2,
    createRevision: 3,
    version: 2,
    lease: 0n,
  });
  expect(parseVersion(line, 1).value === value).toBe(true);
});
