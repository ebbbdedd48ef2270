/** Checks CRC-32 against known values and a reference implementation. */

import { describe, expect, test } from 'vitest';
import { crc32, crc32Combine } from '../../src/lib/crc32.ts';
import { Random } from '../../src/lib/random.ts';

const toBytes = (value: string): Uint8Array => Uint8Array.from(value, (c) => c.charCodeAt(0));

/** Computes the checksum bit by bit, directly from the polynomial. */
function computeReferenceCrc(bytes: Uint8Array): number {
  let crc = 0xffff_ffff;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ 0xedb8_8320 : crc >>> 1;
  }
  return ~crc >>> 0;
}

function randomBytes(random: Random, length: number): Uint8Array {
  return Uint8Array.from({ length }, () => random.int(0, 255));
}

describe('crc32', () => {
  test.each([
    ['', 0x0000_0000],
    ['a', 0xe8b7_be43],
    ['abc', 0x3524_41c2],
    ['123456789', 0xcbf4_3926],
    ['message digest', 0x2015_9d7f],
    ['The quick brown fox jumps over the lazy dog', 0x414f_a339],
    ['\0'.repeat(32), 0x190a_55ad],
    ['\u00ff'.repeat(32), 0xff6c_ab0b],
  ])('returns the known checksum of %j', (input, expected) => {
    expect(crc32(toBytes(input))).toBe(expected);
  });

  test('equals the bitwise reference implementation at every length and alignment', () => {
    const random = new Random(1);
    const buffer = randomBytes(random, 100);
    for (let start = 0; start < 9; start++) {
      for (let end = start; end <= start + 40; end++) {
        expect(crc32(buffer, start, end)).toBe(computeReferenceCrc(buffer.subarray(start, end)));
      }
    }
  });

  test('can continue from the checksum of a prefix, wherever the input is split', () => {
    const random = new Random(2);
    const bytes = randomBytes(random, 70);
    const wholeCrc = crc32(bytes);
    for (let splitOffset = 0; splitOffset <= bytes.length; splitOffset++) {
      expect(crc32(bytes, splitOffset, bytes.length, crc32(bytes, 0, splitOffset))).toBe(wholeCrc);
    }
  });

  test('detects every flipped bit', () => {
    const bytes = randomBytes(new Random(3), 24);
    const wholeCrc = crc32(bytes);
    for (let bit = 0; bit < bytes.length * 8; bit++) {
      const flipped = bytes.slice();
      flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      expect(crc32(flipped)).not.toBe(wholeCrc);
    }
  });
});

describe('crc32Combine', () => {
  test('combines the checksums of two parts, wherever the input is split', () => {
    const bytes = randomBytes(new Random(4), 300);
    const wholeCrc = crc32(bytes);
    for (let splitOffset = 0; splitOffset <= bytes.length; splitOffset++) {
      const secondCrc = crc32(bytes, splitOffset);
      expect(crc32Combine(crc32(bytes, 0, splitOffset), secondCrc, bytes.length - splitOffset)).toBe(wholeCrc);
    }
  });

  test('combines many parts, with a total length that exceeds 32 bits', () => {
    const zeros = new Uint8Array(1 << 16);
    let combinedCrc = crc32(toBytes('a'));
    let expected = combinedCrc;
    for (let i = 0; i < 40; i++) {
      combinedCrc = crc32Combine(combinedCrc, crc32(zeros), zeros.length);
      expected = crc32(zeros, 0, zeros.length, expected);
      expect(combinedCrc).toBe(expected);
    }
    // Compute the checksum of 2^36 zeros by repeated doubling. Appending that block twice must give the same checksum
    // as appending 2^37 zeros at once.
    let zerosCrc = crc32(zeros);
    let zeroCount = zeros.length;
    for (; zeroCount < 2 ** 36; zeroCount *= 2) zerosCrc = crc32Combine(zerosCrc, zerosCrc, zeroCount);
    const combinedInHalves = crc32Combine(crc32Combine(7, zerosCrc, zeroCount), zerosCrc, zeroCount);
    const combinedAtOnce = crc32Combine(7, crc32Combine(zerosCrc, zerosCrc, zeroCount), 2 * zeroCount);
    expect(combinedInHalves).toBe(combinedAtOnce);
  });
});
