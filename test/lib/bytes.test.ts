/** Tests the conversions between bytes, text and integers, and the order of keys. */

import { TextDecoder } from 'node:util';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { AssertionError } from '../../src/lib/assert.ts';
import {
  allocateShared,
  concatBytes,
  decodeUtf8Lossy,
  equalBytes,
  fromLatin1,
  toLatin1,
  getPrefixEnd,
  readUint64,
  decodeUtf8,
  encodeUtf8,
  isAscii,
  writeUint64,
} from '../../src/lib/bytes.ts';
import { Random } from '../../src/lib/random.ts';

function randomBytes(random: Random): Uint8Array {
  // Using few distinct values makes equal bytes and common prefixes likely.
  const values = [0, 1, 0x7f, 0x80, 0xfe, 0xff];
  return Uint8Array.from({ length: random.int(0, 6) }, () => values[random.int(0, 5)] ?? 0);
}

describe('text', () => {
  test.each(['', 'plain', 'é', '𝄞', '\u0000', '\ufeffmark', '\ufffd'])(
    '%j survives a round trip through UTF-8',
    (text) => {
      expect(decodeUtf8(encodeUtf8(text))).toBe(text);
      expect(decodeUtf8Lossy(encodeUtf8(text))).toBe(text);
    },
  );

  test.each([
    [0xff],
    [0xc3],
    [0xc0, 0x80],
    [0xed, 0xa0, 0x80],
    [0xf5, 0x80, 0x80, 0x80],
    [0x61, 0x80],
    [0xef, 0xbf, 0xbd, 0xff],
  ])('the bytes %j… are not UTF-8', (...values) => {
    const bytes = Uint8Array.from(values);
    expect(decodeUtf8(bytes)).toBeUndefined();
    expect(decodeUtf8Lossy(bytes)).toContain('\ufffd');
  });
});

describe('latin1', () => {
  test('stores every byte as one character, and restores it', () => {
    const bytes = Uint8Array.from({ length: 256 }, (_, i) => i);
    const text = toLatin1(bytes);
    expect(text).toHaveLength(256);
    for (let i = 0; i < 256; i++) expect(text.charCodeAt(i)).toBe(i);
    expect(fromLatin1(text)).toEqual(bytes);
    // This view has a non-zero offset into its buffer.
    expect(toLatin1(bytes.subarray(65, 68))).toBe('ABC');
  });

  test('keeps the order of bytes', () => {
    const random = new Random(1);
    for (let i = 0; i < 2000; i++) {
      const a = randomBytes(random);
      const b = randomBytes(random);
      const order = toLatin1(a) < toLatin1(b) ? -1 : toLatin1(a) > toLatin1(b) ? 1 : 0;
      expect(order).toBe(Buffer.compare(a, b));
      expect(equalBytes(a, b)).toBe(order === 0);
    }
  });
});

describe('getPrefixEnd', () => {
  test.each([
    ['', undefined],
    ['a', 'b'],
    ['a\u00fe', 'a\u00ff'],
    ['a\u00ff', 'b'],
    ['a\u00ff\u00ff', 'b'],
    ['\u00ff', undefined],
    ['\u00ff\u00ff\u00ff', undefined],
    ['\u0000', '\u0001'],
    ['\u0000\u00ff', '\u0001'],
  ])('of %j is %j', (prefix, end) => {
    expect(getPrefixEnd(prefix)).toBe(end);
  });

  test('separates the keys that have the prefix from all other keys', () => {
    const random = new Random(2);
    for (let i = 0; i < 5000; i++) {
      const prefix = toLatin1(randomBytes(random));
      const key = toLatin1(randomBytes(random));
      const end = getPrefixEnd(prefix);
      const isInRange = key >= prefix && (end === undefined || key < end);
      expect(isInRange).toBe(key.startsWith(prefix));
    }
  });
});

describe('concatBytes', () => {
  test('copies the parts into a new buffer', () => {
    const part = Uint8Array.of(1, 2);
    const joined = concatBytes([part, new Uint8Array(0), Uint8Array.of(3)]);
    part[0] = 9;
    expect(joined).toEqual(Uint8Array.of(1, 2, 3));
    expect(joined.buffer.byteLength).toBe(3);
    expect(concatBytes([])).toEqual(new Uint8Array(0));
  });
});

describe('uint64', () => {
  test.each([0, 1, 255, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 32 + 1, 2 ** 52 + 3, Number.MAX_SAFE_INTEGER])(
    '%d survives a round trip through eight little-endian bytes',
    (value) => {
      const view = new DataView(new ArrayBuffer(10));
      writeUint64(view, 1, value);
      expect(readUint64(view, 1)).toBe(value);
      expect(view.getBigUint64(1, true)).toBe(BigInt(value));
      expect([view.getUint8(0), view.getUint8(9)]).toEqual([0, 0]);
    },
  );

  test.each([-1, 0.5, NaN, Infinity, Number.MAX_SAFE_INTEGER + 1])('%d is rejected', (value) => {
    expect(() => writeUint64(new DataView(new ArrayBuffer(8)), 0, value)).toThrow(AssertionError);
  });

  test('reads a number above the safe range as an unsafe integer, so that callers can detect it', () => {
    const view = new DataView(new ArrayBuffer(8));
    view.setBigUint64(0, 2n ** 53n, true);
    expect(Number.isSafeInteger(readUint64(view, 0))).toBe(false);
    view.setBigUint64(0, 2n ** 64n - 1n, true);
    expect(Number.isSafeInteger(readUint64(view, 0))).toBe(false);
  });
});

test('allocateShared() returns bytes that no other array overlaps, and gives a long array its own buffer', () => {
  const arrays = Array.from({ length: 255 }, (_, i) => allocateShared(11 * i).fill(i));

  expect(arrays.map((bytes, i) => bytes.length === 11 * i && bytes.every((byte) => byte === i))).not.toContain(false);
  expect(new Set(arrays.slice(0, 20).map(({ buffer }) => buffer)).size).toBeLessThanOrEqual(2);
  expect(arrays.at(-1)?.buffer.byteLength).toBe(11 * 254);
});

test('binary values are recognized without decoding them', () => {
  const decode = vi.spyOn(TextDecoder.prototype, 'decode');
  onTestFinished(() => decode.mockRestore());
  expect(decodeUtf8(Uint8Array.of(0x61, 0x80))).toBeUndefined();
  expect(decodeUtf8(Uint8Array.of(0x61))).toBe('a');
  expect(decode).toHaveBeenCalledOnce();
});

test.each([1, 256, 257, 5000])('isAscii finds any other character at the end of %i characters', (length) => {
  const start = 'a'.repeat(length - 1);
  expect(isAscii(`${start}\x7f`)).toBe(true);
  for (const last of ['\x80', '\xff', '€', '\ud800']) expect(isAscii(start + last)).toBe(false);
});
