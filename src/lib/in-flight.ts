/**
 * A map from numbers to short-lived items, such as requests in flight. It is cheaper for the garbage collector than a
 * Map.
 *
 * When a Map rehashes, V8 links its old hash table to the new one. If an old table has reached the old generation of
 * the heap, this link keeps all later tables and their deleted items alive until the next major GC. Meanwhile, minor
 * GCs waste time copying those items. This class stores each key in a slot of a ring buffer instead, so a deleted item
 * can be collected at once.
 */

import { IdMap } from './id-map.ts';

const SLOTS_MIN = 16;
const FREE_SLOT = -1;

/** The keys must be non-negative safe integers. Consecutive keys are fastest, but a client may choose them. */
export class InFlightMap<T> {
  /** A key and its item are stored in the slot `key % length` of these two arrays. */
  #keys: number[] = Array.from({ length: SLOTS_MIN }, () => FREE_SLOT);
  #items: (T | undefined)[] = Array.from({ length: SLOTS_MIN });
  #usedSlots = 0;
  /** Long-lived items, which were moved here when another key needed their slot. */
  readonly #longLivedItems: IdMap<number, T | undefined> = new IdMap();
  /**
   * No long-lived item has a higher key. This spares new keys the lookup, which in Node.js 26 leaves garbage in the old
   * generation.
   */
  #longLivedKeyMax = -1;

  get size(): number {
    return this.#usedSlots + this.#longLivedItems.size;
  }

  get(key: number): T | undefined {
    const slot = key & (this.#keys.length - 1);
    return this.#keys[slot] === key ? this.#items[slot] : this.#longLivedItems.get(key);
  }

  has(key: number): boolean {
    return this.#keys[key & (this.#keys.length - 1)] === key || this.#longLivedItems.has(key);
  }

  set(key: number, item: T): void {
    if (key <= this.#longLivedKeyMax && this.#longLivedItems.has(key)) {
      this.#longLivedItems.set(key, item);
      return;
    }
    const slot = key & (this.#keys.length - 1);
    const occupant = this.#keys[slot] ?? FREE_SLOT;
    if (occupant === FREE_SLOT) {
      this.#usedSlots += 1;
    } else if (occupant !== key) {
      if (this.#usedSlots * 2 > this.#keys.length) {
        this.#grow();
        return this.set(key, item);
      }
      this.#longLivedItems.set(occupant, this.#items[slot]);
      this.#longLivedKeyMax = Math.max(this.#longLivedKeyMax, occupant);
    }
    this.#keys[slot] = key;
    this.#items[slot] = item;
  }

  /** @returns whether the item existed */
  delete(key: number): boolean {
    const slot = key & (this.#keys.length - 1);
    if (this.#keys[slot] !== key) return this.#longLivedItems.delete(key);
    this.#keys[slot] = FREE_SLOT;
    this.#items[slot] = undefined;
    this.#usedSlots -= 1;
    return true;
  }

  /** Iterates over the items in ascending order of their keys, skipping those that are deleted during the iteration. */
  *[Symbol.iterator](): IterableIterator<[number, T]> {
    const keys = [...this.#longLivedItems.keys(), ...this.#keys.filter((key) => key !== FREE_SLOT)];
    for (const key of keys.toSorted((a, b) => a - b)) {
      const item = this.get(key);
      if (item !== undefined) yield [key, item];
    }
  }

  #grow(): void {
    const keys = this.#keys;
    const items = this.#items;
    this.#keys = Array.from({ length: 2 * keys.length }, () => FREE_SLOT);
    this.#items = Array.from({ length: 2 * keys.length });
    for (const [slot, key] of keys.entries()) {
      if (key === FREE_SLOT) continue;
      const newSlot = key & (this.#keys.length - 1);
      this.#keys[newSlot] = key;
      this.#items[newSlot] = items[slot];
    }
  }
}
