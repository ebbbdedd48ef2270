/**
 * The data structures of the search for a linearization: the operations that have not been linearized yet, and a cache
 * of the search states that have failed. {@link CompiledOperation} defines certain and uncertain operations.
 */

import { at } from '../../lib/assert.ts';
import type { CompiledOperation } from './compile.ts';

/**
 * The starts and ends of the operations that are not linearized yet, in the order of time. They are kept in doubly
 * linked lists, so that an operation is removed and restored with a few assignments (Knuth's dancing links). Certain
 * and uncertain operations are in separate lists.
 */
export class RemainingOperations {
  readonly #operations: readonly CompiledOperation[];
  readonly #next: Int32Array;
  readonly #previous: Int32Array;
  /**
   * For each position, the index of the operation that starts there, or the bitwise complement of the index of the
   * operation that ends there.
   */
  readonly #events: Int32Array;
  readonly #uncertainHead: number;

  constructor(operations: readonly CompiledOperation[], positionCount: number) {
    this.#operations = operations;
    this.#next = new Int32Array(positionCount + 2);
    this.#previous = new Int32Array(positionCount + 2);
    this.#events = new Int32Array(positionCount + 2);
    this.#uncertainHead = positionCount + 1;

    for (const [index, { start, end, isCertain }] of operations.entries()) {
      this.#events[start] = index;
      if (isCertain) this.#events[end] = ~index;
    }

    let lastCertain = 0;
    let lastUncertain = this.#uncertainHead;
    for (let position = 1; position <= positionCount; position++) {
      const event = at(this.#events, position);
      if (at(operations, Math.max(event, ~event)).isCertain) {
        this.#link(lastCertain, position);
        lastCertain = position;
      } else {
        this.#link(lastUncertain, position);
        lastUncertain = position;
      }
    }
    this.#link(lastCertain, 0);
    this.#link(lastUncertain, this.#uncertainHead);
  }

  /** Whether no certain operation remains. */
  get isEmpty(): boolean {
    return this.#next[0] === 0;
  }

  /** Returns the first remaining position, or 0 if there is none. */
  getFirst(): number {
    return at(this.#next, 0);
  }

  /** Returns the next remaining position, or 0 if there is none. `position` may just have been removed. */
  getNext(position: number): number {
    return at(this.#next, position);
  }

  /** Whether an operation ends at this position, or the position is 0, which marks the end of the list. */
  isEnd(position: number): boolean {
    return position === 0 || at(this.#events, position) < 0;
  }

  /** Returns the index of the operation that starts at this position. */
  getOperationIndexAt(position: number): number {
    return at(this.#events, position);
  }

  /** Returns the uncertain operations that started before this position. */
  listUncertainBefore(position: number): readonly number[] {
    const operationIndexes: number[] = [];
    let next = at(this.#next, this.#uncertainHead);
    for (; next !== this.#uncertainHead && next < position; next = this.getNext(next)) {
      operationIndexes.push(this.getOperationIndexAt(next));
    }
    return operationIndexes;
  }

  remove(index: number): void {
    const { start, end, isCertain } = at(this.#operations, index);
    // The end is unlinked first. Otherwise the start could still point to the removed end, and a loop that is currently
    // at the start would continue there.
    if (isCertain) this.#link(at(this.#previous, end), at(this.#next, end));
    this.#link(at(this.#previous, start), at(this.#next, start));
  }

  /** Restores the operation that was removed last. */
  restore(index: number): void {
    const { start, end, isCertain } = at(this.#operations, index);
    this.#insert(start);
    if (isCertain) this.#insert(end);
  }

  #link(position: number, next: number): void {
    this.#next[position] = next;
    this.#previous[next] = position;
  }

  #insert(position: number): void {
    this.#next[at(this.#previous, position)] = position;
    this.#previous[at(this.#next, position)] = position;
  }
}

/**
 * The maximum number of 32-bit words in the cache. Beyond it nothing more is stored, and the search is slower but still
 * correct.
 */
const CACHE_WORDS_MAX = 40_000_000;
const ENTRY_OVERHEAD_WORDS = 24;
/** The memory that a counted word takes at most. Short entries take the most, because each is an array of its own. */
const BYTES_PER_WORD_MAX = 16;

/**
 * A cache of the states from which no valid order can be completed. They are looked up by hash, and then compared in
 * full.
 */
export class FailedStateCache {
  readonly #currentValueIds: Int32Array;
  readonly #linearizedFlags: Uint8Array;
  readonly #entries = new Map<number, Int32Array[]>();
  readonly #wordsMax: number;
  #wordCount = 0;
  #valuesHash = 0;

  /** @param currentValueIds the id of each key's current value. The search owns and updates this array. */
  constructor(currentValueIds: Int32Array, operationCount: number, bytesMax = Infinity) {
    this.#wordsMax = Math.min(CACHE_WORDS_MAX, bytesMax / BYTES_PER_WORD_MAX);
    this.#currentValueIds = currentValueIds;
    this.#linearizedFlags = new Uint8Array(operationCount);
  }

  /** Must be called when the value of a key changes. */
  updateValue(oldValueId: number, newValueId: number): void {
    this.#valuesHash ^= mixBits(oldValueId) ^ mixBits(newValueId);
  }

  /** Must be called when an uncertain operation is linearized, and when that is undone. */
  setLinearized(index: number, isLinearized: boolean): void {
    this.#linearizedFlags[index] = isLinearized ? 1 : 0;
  }

  /**
   * Whether the current state is known to fail. That is the case if the same state has failed before while at least the
   * same uncertain operations were still available.
   */
  has(earliestEnd: number, eligibleIndexes: readonly number[]): boolean {
    const entries = this.#entries.get(this.#hash(earliestEnd, eligibleIndexes));
    return entries?.some((entry) => this.#covers(entry, earliestEnd, eligibleIndexes)) === true;
  }

  /**
   * Stores the current state as failed. `linearizedUncertainIndexes` lists the uncertain operations that have been
   * linearized.
   */
  add(earliestEnd: number, eligibleIndexes: readonly number[], linearizedUncertainIndexes: readonly number[]): void {
    if (this.#wordCount > this.#wordsMax) return;
    const entry = Int32Array.from([
      earliestEnd,
      eligibleIndexes.length,
      ...eligibleIndexes,
      ...this.#currentValueIds,
      ...linearizedUncertainIndexes,
    ]);
    this.#wordCount += entry.length + ENTRY_OVERHEAD_WORDS;
    const hash = this.#hash(earliestEnd, eligibleIndexes);
    const entries = this.#entries.get(hash);
    if (entries === undefined) this.#entries.set(hash, [entry]);
    else entries.push(entry);
  }

  #hash(earliestEnd: number, eligibleIndexes: readonly number[]): number {
    let hash = this.#valuesHash ^ mixBits(earliestEnd);
    for (const index of eligibleIndexes) hash = mixBits(hash ^ index);
    return hash;
  }

  #covers(entry: Int32Array, earliestEnd: number, eligibleIndexes: readonly number[]): boolean {
    if (entry[0] !== earliestEnd || entry[1] !== eligibleIndexes.length) return false;
    let offset = 2;
    for (const index of eligibleIndexes) if (entry[offset++] !== index) return false;
    for (const valueId of this.#currentValueIds) if (entry[offset++] !== valueId) return false;
    for (; offset < entry.length; offset++) if (this.#linearizedFlags[at(entry, offset)] === 0) return false;
    return true;
  }
}

/** Spreads an integer over 32 bits (finalizer of MurmurHash3, public domain). */
function mixBits(value: number): number {
  let h = (value + 0x9e3779b9) | 0;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return h ^ (h >>> 16);
}
