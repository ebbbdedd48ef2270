/**
 * Bloom filters (Bloom 1970): each table has one, which rules out most keys that are not in the table. All bits of a
 * key lie within 64 consecutive bytes, so that a lookup touches only one CPU cache line ("Cache-, Hash- and
 * Space-Efficient Bloom Filters", Putze, Sanders and Singler 2007). The price is slightly more false positives.
 *
 * ```text
 * bytes 0..n-2   cache lines of 64 bytes (512 bits), least significant bit first
 * byte  n-1      how many bits each key sets, 1..30
 * ```
 *
 * An empty filter matches every key. The hash is part of the format, and never changes within a format version.
 */

import { assert, at } from '../../lib/assert.ts';

const PROBES_MAX = 30;
const CACHE_LINE_BYTES = 64;

/**
 * The number of probes (the bits that each key sets) is the bits per key times this factor. The factor is a little
 * below ln 2, which is the optimum for a classic Bloom filter.
 */
const PROBE_COUNT_FACTOR = 0.62;

/**
 * This is 2^32 divided by the golden ratio. Multiplying by it spreads a number over all higher bits (Knuth, vol. 3,
 * 6.4).
 */
const GOLDEN_RATIO_MULTIPLIER = 0x9e3779b1;

/* `hashKey` stores its two results in these variables, because returning them would allocate an object. */
let cacheLineHash = 0;
let probeHash = 0;

/**
 * Computes two multiplicative hashes in one pass, and mixes each with the other, so that every bit depends on every
 * byte.
 */
function hashKey(key: string): void {
  let a = 0x9e3779b1 ^ key.length;
  let b = 0x85ebca77;
  for (let i = 0; i < key.length; i++) {
    const byte = key.charCodeAt(i);
    a = Math.imul(a ^ byte, 0x9e3779b1);
    b = Math.imul(b ^ byte, 0x5f356495);
  }

  a = Math.imul(a ^ (a >>> 16), 0x85ebca6b) ^ Math.imul(b ^ (b >>> 13), 0xc2b2ae35);
  b = Math.imul(b ^ (b >>> 16), 0x85ebca6b) ^ Math.imul(a ^ (a >>> 13), 0xc2b2ae35);
  cacheLineHash = (a ^ (a >>> 15)) >>> 0;
  probeHash = (b ^ (b >>> 15)) >>> 0;
}

/** Builds the filter of a table. It uses eight bytes of memory per key. */
export class BloomBuilder {
  readonly #bitsPerKey: number;
  #hashes = new Uint32Array(1024);
  #hashCount = 0;

  /** @param bitsPerKey 10 for about 1% false positives; 0 for an empty filter */
  constructor(bitsPerKey: number) {
    assert(Number.isInteger(bitsPerKey) && bitsPerKey >= 0, 'Bits per key must be a natural number');
    this.#bitsPerKey = bitsPerKey;
  }

  get estimatedBytes(): number {
    return this.#bitsPerKey === 0 ? 0 : Math.ceil((this.#hashCount / 2) * (this.#bitsPerKey / 8)) + CACHE_LINE_BYTES;
  }

  /** Adds a key. Duplicates only waste space. */
  add(key: string): void {
    if (this.#bitsPerKey === 0) return;
    if (this.#hashCount === this.#hashes.length) {
      const larger = new Uint32Array(this.#hashCount * 2);
      larger.set(this.#hashes);
      this.#hashes = larger;
    }

    hashKey(key);
    this.#hashes[this.#hashCount] = cacheLineHash;
    this.#hashes[this.#hashCount + 1] = probeHash;
    this.#hashCount += 2;
  }

  finish(): Uint8Array {
    if (this.#bitsPerKey === 0) return new Uint8Array(0);

    const keyCount = this.#hashCount / 2;
    const cacheLineCount = Math.max(1, Math.ceil((keyCount * this.#bitsPerKey) / (CACHE_LINE_BYTES * 8)));
    const probeCount = Math.min(PROBES_MAX, Math.max(1, Math.round(this.#bitsPerKey * PROBE_COUNT_FACTOR)));
    const filter = new Uint8Array(cacheLineCount * CACHE_LINE_BYTES + 1);
    filter[filter.length - 1] = probeCount;

    for (let i = 0; i < this.#hashCount; i += 2) {
      const start = (at(this.#hashes, i) % cacheLineCount) * CACHE_LINE_BYTES;
      let bits = at(this.#hashes, i + 1);
      for (let probe = 0; probe < probeCount; probe++) {
        // The top six bits choose a byte of the cache line, and the next three a bit of that byte.
        const byteIndex = start + (bits >>> 26);
        filter[byteIndex] = (filter[byteIndex] ?? 0) | (1 << ((bits >>> 23) & 7));
        bits = Math.imul(bits, GOLDEN_RATIO_MULTIPLIER);
      }
    }
    return filter;
  }
}

export function isValidFilter(filter: Uint8Array): boolean {
  if (filter.length === 0) return true;
  const probeCount = filter[filter.length - 1] ?? 0;
  return (
    filter.length > CACHE_LINE_BYTES &&
    filter.length % CACHE_LINE_BYTES === 1 &&
    probeCount >= 1 &&
    probeCount <= PROBES_MAX
  );
}

/** Returns whether a key may have been added. At ten bits per key, about 1% of absent keys are false positives. */
export function mayContain(filter: Uint8Array, key: string): boolean {
  const lastIndex = filter.length - 1;
  if (lastIndex <= 0) return true;

  hashKey(key);
  const start = (cacheLineHash % (lastIndex / CACHE_LINE_BYTES)) * CACHE_LINE_BYTES;
  const probeCount = filter[lastIndex] ?? 0;
  let bits = probeHash;
  for (let probe = 0; probe < probeCount; probe++) {
    const byte = filter[start + (bits >>> 26)] ?? 0;
    const mask = 1 << ((bits >>> 23) & 7);
    if ((byte & mask) === 0) return false;
    bits = Math.imul(bits, GOLDEN_RATIO_MULTIPLIER);
  }
  return true;
}
