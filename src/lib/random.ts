/**
 * Seeded pseudo-random numbers: xoshiro128** 1.1 (Blackman and Vigna, public domain), seeded by splitmix32.
 * The deterministic parts of the code have no other source of randomness, so a seed reproduces a run.
 */

import { at } from './assert.ts';

/**
 * Randomness for delays and timeouts. Users can choose the same seed for several runs, so this source must not be used
 * to generate ids.
 */
export type DelayRandomSource = Pick<Random, 'fraction'>;

/**
 * Randomness for boot ids and request ids, which must never repeat. On a real node, this source does not depend on the
 * user's seed. In a simulation, it is derived from the seed of the simulation and the number of times that the node has
 * started.
 */
export type IdRandomSource = Pick<Random, 'uint32' | 'peekedUint32'>;

/** A stream of pseudo-random numbers. It is not cryptographically secure. */
export class Random {
  #a: number;
  #b: number;
  #c: number;
  #d: number;

  /** @param seed any number or text; equal seeds give equal streams */
  constructor(seed: number | string) {
    let state = hash(String(seed));
    const next = (): number => {
      state = (state + 0x9e3779b9) | 0;
      let z = state;
      z = Math.imul(z ^ (z >>> 16), 0x85ebca6b);
      z = Math.imul(z ^ (z >>> 13), 0xc2b2ae35);
      return z ^ (z >>> 16);
    };
    this.#a = next();
    this.#b = next();
    this.#c = next();
    this.#d = next() | 1; // The state must not be all zeros, which is a fixed point.
  }

  /** The value that the next call of {@link uint32} will return. Reading it does not advance the stream. */
  get peekedUint32(): number {
    return Math.imul(rotateLeft(Math.imul(this.#b, 5), 7), 9) >>> 0;
  }

  uint32(): number {
    const result = this.peekedUint32;
    const t = this.#b << 9;
    this.#c ^= this.#a;
    this.#d ^= this.#b;
    this.#b ^= this.#c;
    this.#a ^= this.#d;
    this.#c ^= t;
    this.#d = rotateLeft(this.#d, 11);
    return result;
  }

  /** Returns a number in [0, 1). */
  fraction(): number {
    return this.uint32() / 0x1_0000_0000;
  }

  /** Returns an integer between `min` and `max`, inclusive. */
  int(min: number, max: number): number {
    return min + Math.floor(this.fraction() * (max - min + 1));
  }

  /** Returns true with the given probability. */
  chance(probability: number): boolean {
    return this.fraction() < probability;
  }

  /** Returns a random element of a non-empty list. */
  pick<T>(list: readonly T[]): T {
    return at(list, this.int(0, list.length - 1));
  }

  toShuffled<T>(list: readonly T[]): readonly T[] {
    const result = [...list];
    for (let i = result.length - 1; i > 0; i--) {
      const j = this.int(0, i);
      const element = at(result, i);
      result[i] = at(result, j);
      result[j] = element;
    }
    return result;
  }

  /** Creates an independent stream, so that consuming numbers in one place does not change the numbers in another. */
  fork(label: string): Random {
    return new Random(`${this.uint32()}/${label}`);
  }
}

function rotateLeft(x: number, bits: number): number {
  return (x << bits) | (x >>> (32 - bits));
}

/** Computes FNV-1a over UTF-16 code units, which is good enough to spread seeds. */
function hash(text: string): number {
  let h = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) h = Math.imul(h ^ text.charCodeAt(i), 0x01000193);
  return h | 0;
}
