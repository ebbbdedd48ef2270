/**
 * Remembers the leases that have just ended before their time, for example because their key was set again. An export
 * reads keys at an earlier revision, and still needs to know when they would have expired. This is a cache, not
 * replicated state: no operation reads it, and no snapshot contains it.
 */

import { IdMap } from '../lib/id-map.ts';

export const ENDED_LEASES_MAX = 40_000;
/** The estimated memory of a lease without keys, and of its place in a map. */
export const ENDED_LEASE_BYTES = 400;

/**
 * The leases are kept in two generations. When the newer one has half of the allowed leases, the older one is dropped
 * as a whole, which is cheaper than to find the oldest lease at every write.
 */
export class EndedLeases<T> {
  #newer = new IdMap<bigint, T>();
  #older = new IdMap<bigint, T>();
  #countMax = ENDED_LEASES_MAX;

  get bytes(): number {
    return (this.#newer.size + this.#older.size) * ENDED_LEASE_BYTES;
  }

  get(id: bigint): T | undefined {
    return this.#newer.get(id) ?? this.#older.get(id);
  }

  add(id: bigint, lease: T): void {
    this.#newer.set(id, lease);
    if (2 * this.#newer.size >= this.#countMax) this.#dropOlder();
  }

  delete(id: bigint): void {
    this.#newer.delete(id);
    this.#older.delete(id);
  }

  /** Limits the memory from now on, and forgets the leases that no longer fit. */
  limitTo(bytesMax: number): void {
    this.#countMax = Math.min(ENDED_LEASES_MAX, bytesMax / ENDED_LEASE_BYTES);
    while (this.bytes > Math.max(0, bytesMax)) this.#dropOlder();
  }

  clear(): void {
    this.#newer.clear();
    this.#older.clear();
  }

  #dropOlder(): void {
    this.#older = this.#newer;
    this.#newer = new IdMap();
  }
}
