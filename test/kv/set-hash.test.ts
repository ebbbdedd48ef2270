/**
 * Tests the order-independent hash that is used to compare the states of replicas. Hashes are stored on disk, so the
 * algorithm must never change.
 */

import { describe, expect, test } from 'vitest';
import { SetHash } from '../../src/kv/set-hash.ts';
import { toLatin1 } from '../../src/lib/bytes.ts';
import { Random } from '../../src/lib/random.ts';
import type { Version } from '../../src/storage/version-engine.ts';

const KEY = 'key-000000000001';

function generateText(bytes: number): string {
  const random = new Random(bytes);
  return toLatin1(Uint8Array.from({ length: bytes }, () => random.int(0, 255)));
}

function createVersion(key: string, value: string): Version {
  return { key, value, revision: 2 ** 40 + 7, subRevision: 1, createRevision: 3, version: 2, lease: -5n };
}

function hashValue(value: string): string {
  const hash = new SetHash();
  hash.addVersion(createVersion(KEY, value));
  return hash.toHex();
}

describe('SetHash', () => {
  test.each([
    [0, '891f752be8e9f16b'],
    [1, 'cacba528f84f7794'],
    [3, '6c2dfb5f45f93ba3'],
    [4, '8d0561a1c35cab09'],
    [100, '219f74ceda82f2fa'],
    [511, '2914191e917cbc0d'],
    [512, '28fce9ca1591b709'],
    [513, 'bce3096aa4717c59'],
    [515, '4e7557e9a20c32ec'],
    [10_000, '9aa027d9e95d0ec2'],
  ])('hashes a value of %i bytes as earlier releases did', (bytes, expected) => {
    expect(hashValue(generateText(bytes))).toBe(expected);
  });

  test('changes with every byte of a value and with its length', () => {
    const value = generateText(777);
    const hashes = new Set([hashValue(value), hashValue(value.slice(0, 776)), hashValue(value.slice(1))]);
    for (let i = 0; i < value.length; i++) {
      const flippedByte = String.fromCharCode(value.charCodeAt(i) ^ 1);
      hashes.add(hashValue(value.slice(0, i) + flippedByte + value.slice(i + 1)));
    }
    expect(hashes.size).toBe(value.length + 3);
  });

  test('equals the hash of the empty set once every element has been removed', () => {
    const hash = new SetHash();
    const lists = [[3], [512, 2 ** 40], [-(2n ** 63n), 4099]];
    for (const list of lists) hash.addIntegers(list);
    for (const list of lists) hash.removeIntegers(list);
    expect(hash.toHex()).toBe('0000000000000000');
  });
});
