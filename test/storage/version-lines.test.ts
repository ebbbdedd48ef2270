import { describe, expect, test } from 'vitest';
import { textToLatin1 } from '../../src/lib/bytes.ts';
import { CorruptionError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import type { Version } from '../../src/storage/version-engine.ts';
import { formatVersion, measureEscapes, parseVersion } from '../../src/storage/version-lines.ts';
import { collectGarbage } from '../support/garbage.ts';
import { LONG } from '../support/tags.ts';
import { describeVersion } from '../support/version-model.ts';

const VERSION: Version = {
  key: 'a',
  revision: 5,
  subRevision: 2,
  createRevision: 3,
  version: 2,
  lease: 0n,
  value: 'x',
};
const TOMBSTONE: Version = { ...VERSION, createRevision: 0, version: 0, value: '' };

describe('formatVersion() and parseVersion()', () => {
  test('round-trip random versions', () => {
    const random = new Random('lines');
    const generateText = (max: number): string =>
      String.fromCharCode(...Array.from({ length: random.int(0, max) }, () => random.int(0, 255)));
    for (let i = 0; i < 3000; i++) {
      const createRevision = random.int(1, 2 ** 50);
      const original: Version = {
        key: random.chance(0.5) ? generateText(4) : `key ${i}`,
        revision: createRevision + random.int(0, 2 ** 52),
        subRevision: random.int(0, 9),
        createRevision,
        version: random.int(1, 2 ** 40),
        lease: random.chance(0.5) ? 0n : BigInt.asIntN(64, BigInt(random.uint32()) << 31n),
        value: random.chance(0.5) ? generateText(6) : textToLatin1(generateText(6)),
      };
      for (const version of [original, { ...original, ...TOMBSTONE, key: original.key }]) {
        const line = formatVersion(version);
        const isSame = describeVersion(parseVersion(line, 1)) === describeVersion(version);
        if (!isSame || line.includes('\n')) expect.fail(line);
      }
    }
  });

  test('round-trip the extreme values of all fields', () => {
    for (const lease of [-(2n ** 63n), 2n ** 63n - 1n, 1n]) {
      const version = { ...VERSION, revision: 2 ** 53 - 1, createRevision: 2 ** 53 - 1, lease };
      expect(describeVersion(parseVersion(formatVersion(version), 1))).toBe(describeVersion(version));
    }
  });

  test('accept only the canonical form', () => {
    const line = '{"key":"a","value":"x","revision":5,"subRevision":2,"createRevision":3,"version":2,"lease":"7"}';
    expect(formatVersion({ ...VERSION, lease: 7n })).toBe(line);
    const tombstoneLine = '{"key":"a","deleted":true,"revision":5,"subRevision":2}';
    expect(formatVersion(TOMBSTONE)).toBe(tombstoneLine);
    const invalidLines = [
      '',
      'null',
      '[]',
      '"a"',
      '{}',
      `${line} `,
      line.replace(':', ': '),
      line.replace('"x"', '"\\u0078"'),
      line.replace('"x"', '{"base64":"eA=="}'),
      line.replace('"x"', '{"base64":"/w"}'),
      line.replace('"x"', '{"base64":"/w==","more":1}'),
      line.replace('"x"', '"\\ud800"'),
      line.replace('"x"', '7'),
      line.replace('"a"', 'null'),
      line.replace('"a"', '{"base64":"YQ=="}'),
      line.replace(':5', ':5.0'),
      line.replace(':5', ':0'),
      line.replace(':5', ':2'),
      line.replace(':5', ':-5'),
      line.replace(':5', ':9007199254740992'),
      line.replace(':3', ':0'),
      line.replace('"version":2', '"version":0'),
      line.replace('"7"', '7'),
      line.replace('"7"', '"0"'),
      line.replace('"7"', '"-0"'),
      line.replace('"7"', '"07"'),
      line.replace('"7"', '""'),
      line.replace('"7"', '"9223372036854775808"'),
      line.replace('"subRevision":2,', ''),
      line.replace('"subRevision":2,', '"subRevision":2,"subRevision":2,'),
      line.replace('}', ',"more":1}'),
      tombstoneLine.replace('true', 'false'),
      tombstoneLine.replace('"deleted":true,', ''),
      tombstoneLine.replace('}', ',"lease":"7"}'),
      tombstoneLine.replace('}', ',"createRevision":0}'),
    ];
    const withoutLease = invalidLines
      .map((text) => text.replace(',"lease":"7"', ''))
      .filter((text) => text !== tombstoneLine);
    for (const text of [...invalidLines, ...withoutLease]) {
      expect(() => parseVersion(text, 8), text).toThrow(CorruptionError);
    }
    expect(() => parseVersion('{}', 8)).toThrow(/^Cannot restore checkpoint: line 8: it is not a version$/);
  });
});

test.each(['a', '"', '{"a":"b"},', '"ü"', '\0abcd'])('a line tells what the escapes of %j add to it', (pattern) => {
  for (const lease of [0n, 7n]) {
    const text = textToLatin1(pattern.repeat(300));
    const version = { ...VERSION, key: text, value: text, lease };
    expect(parseVersion(formatVersion(version), 1).escapeBytes).toBe(measureEscapes(version));
  }
});

test('a line with an escape is accepted only if that is how its text is written', () => {
  for (let code = 0; code < 128; code++) {
    const character = String.fromCharCode(code);
    const validLine = formatVersion({ ...VERSION, value: `abcdef${character}` });
    expect(parseVersion(validLine, 1).value).toBe(`abcdef${character}`);

    for (const spelling of [character, `\\${character}`, `\\u${code.toString(16).padStart(4, '0')}`]) {
      const line = formatVersion(VERSION).replace('"x"', () => `"abcdef${spelling}"`);
      const isShortEscape = /^\\["\\bfnrt]$/.test(spelling);
      if (line === validLine || isShortEscape) expect(formatVersion(parseVersion(line, 1))).toBe(line);
      else expect(() => parseVersion(line, 1), line).toThrow(CorruptionError);
    }
  }
});

const TEXT_LENGTH = 4 * 2 ** 20;

function measureHeapBytes(): number {
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

function parseFromLargeText(key: string, value: string): Version {
  const line = formatVersion({ key, value, revision: 5, subRevision: 2, createRevision: 3, version: 2, lease: 0n });
  return parseVersion(line.padEnd(TEXT_LENGTH).slice(0, line.length), 1);
}

test.for([12, 13, 100])(
  'a key and a value of %i bytes do not keep the text around their line in memory',
  LONG,
  (length) => {
    const key = 'k'.repeat(length);
    const value = 'v'.repeat(length);
    const startBytes = measureHeapBytes();

    const versions = Array.from({ length: 10 }, () => parseFromLargeText(key, value));

    // V8 itself keeps the text of the last match of a regular expression.
    expect(measureHeapBytes() - startBytes).toBeLessThan(3 * TEXT_LENGTH);
    for (const version of versions) expect(version).toMatchObject({ key, value });
  },
);

test.for([500_000, 12_000_000])('a value of %i escapes is read back', LONG, (count) => {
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
