/**
 * Checks that the generator is xoshiro128** as published, so that a seed printed by one build reproduces in another.
 */

import { describe, expect, test } from 'vitest';
import { Random } from '../../src/lib/random.ts';

/**
 * The authors' C code, ported to BigInt. It is slow, but easy to compare with
 * https://prng.di.unimi.it/xoshiro128starstar.c
 */
class ReferenceRandom {
  readonly state: bigint[];

  constructor(state: readonly bigint[]) {
    this.state = [...state];
  }

  next(): number {
    const [a = 0n, b = 0n, c = 0n, d = 0n] = this.state;
    const result = u32(rotateLeft(u32(b * 5n), 7n) * 9n);
    const c2 = c ^ a;
    const d2 = d ^ b;
    this.state[1] = b ^ c2;
    this.state[0] = a ^ d2;
    this.state[2] = c2 ^ u32(b << 9n);
    this.state[3] = rotateLeft(d2, 11n);
    return Number(result);
  }
}

function u32(x: bigint): bigint {
  return BigInt.asUintN(32, x);
}

function rotateLeft(x: bigint, bits: bigint): bigint {
  return u32((x << bits) | (x >> (32n - bits)));
}

/**
 * Derives the initial state from a seed. It hashes the seed with FNV-1a, and expands the hash to four words with
 * splitmix32.
 */
function deriveState(seed: string): readonly bigint[] {
  let h = 0x811c9dc5n;
  for (let i = 0; i < seed.length; i++) h = u32((h ^ BigInt(seed.charCodeAt(i))) * 0x01000193n);
  const state: bigint[] = [];
  for (let i = 0; i < 4; i++) {
    h = u32(h + 0x9e3779b9n);
    let z = h;
    z = u32((z ^ (z >> 16n)) * 0x85ebca6bn);
    z = u32((z ^ (z >> 13n)) * 0xc2b2ae35n);
    state.push(z ^ (z >> 16n));
  }
  return state.map((word, i) => (i === 3 ? word | 1n : word));
}

const firstValueOfFork = (label: string): number => new Random(4).fork(label).uint32();

describe('Random', () => {
  test('the reference implementation gives the published values for the state 1, 2, 3, 4', () => {
    const reference = new ReferenceRandom([1n, 2n, 3n, 4n]);
    const values = Array.from({ length: 10 }, () => reference.next());
    expect(values).toEqual([
      11520, 0, 5927040, 70819200, 2031721883, 1637235492, 1287239034, 3734860849, 3729100597, 4258142804,
    ]);
  });

  test.each(['', '0', '1', '42', 'a text', '-1', '4294967295'])(
    'matches the reference implementation for seed "%s"',
    (seed) => {
      const reference = new ReferenceRandom(deriveState(seed));
      const random = new Random(seed);
      for (let i = 0; i < 500; i++) expect(random.uint32()).toBe(reference.next());
    },
  );

  test('produces the same values for the seeds 7 and "7", and different values for different seeds', () => {
    expect(new Random(7).uint32()).toBe(new Random('7').uint32());
    const firstValues = new Set(Array.from({ length: 1000 }, (_, seed) => new Random(seed).uint32()));
    expect(firstValues.size).toBeGreaterThan(995);
  });

  test('ratio() is uniformly distributed in [0, 1)', () => {
    const random = new Random(1);
    const buckets = Array.from({ length: 16 }, () => 0);
    const count = 32_000;
    for (let i = 0; i < count; i++) {
      const ratio = random.fraction();
      if (ratio < 0 || ratio >= 1) throw new Error(`Ratio ${ratio} is out of range`);
      const bucket = Math.floor(ratio * 16);
      buckets[bucket] = (buckets[bucket] ?? 0) + 1;
    }
    const expected = count / 16;
    const chiSquare = buckets.reduce((sum, n) => sum + (n - expected) ** 2 / expected, 0);
    expect(chiSquare).toBeLessThan(37.7); // This is p = 0.001 at 15 degrees of freedom.
  });

  test('int() includes both ends and nothing beyond them', () => {
    const random = new Random(2);
    const values = new Set(Array.from({ length: 1000 }, () => random.int(-2, 3)));
    expect([...values].toSorted((a, b) => a - b)).toEqual([-2, -1, 0, 1, 2, 3]);
    expect(random.int(5, 5)).toBe(5);
  });

  test('toShuffled() can return every permutation, and pick() can return every element', () => {
    const random = new Random(4);
    const orders = Array.from({ length: 200 }, () => random.toShuffled(['a', 'b', 'c']).join(''));
    expect([...new Set(orders)].toSorted()).toEqual(['abc', 'acb', 'bac', 'bca', 'cab', 'cba']);
    expect(new Set(Array.from({ length: 50 }, () => random.pick('abc'.split('')))).size).toBe(3);
  });

  test('chance() is never true for 0, and always true for 1', () => {
    const random = new Random(3);
    for (let i = 0; i < 1000; i++) expect([random.chance(0), random.chance(1)]).toEqual([false, true]);
  });

  test("fork() returns an independent stream, which is determined by the parent's state and the label", () => {
    expect(firstValueOfFork('a')).toBe(firstValueOfFork('a'));
    expect(firstValueOfFork('a')).not.toBe(firstValueOfFork('b'));
    const parent = new Random(5);
    const child = parent.fork('x');
    const unforked = new Random(5);
    // `fork()` consumes one value of the parent.
    unforked.uint32();
    for (let i = 0; i < 100; i++) child.uint32();
    expect(parent.uint32()).toBe(unforked.uint32());
  });
});
