/** The state of a search for an order: the operations that are not placed yet, and the configurations that have failed. */
import { at } from '../../lib/assert.ts';
import type { Move } from './moves.ts';

/**
 * The remaining starts and ends, as linked lists over the positions of the sequence, so that a move is removed and restored with a few
 * assignments (Knuth's dancing links). Uncertain moves are in a list of their own.
 */
export class RemainingMoves {
  readonly #moves: readonly Move[];
  readonly #next: Int32Array;
  readonly #previous: Int32Array;
  /**
   * For each position, the index of the move that starts there, or the bitwise complement of the index of the move that ends
   * there.
   */
  readonly #events: Int32Array;
  readonly #unknownHead: number;

  constructor(moves: readonly Move[], positions: number) {
    this.#moves = moves;
    this.#next = new Int32Array(positions + 2);
    this.#previous = new Int32Array(positions + 2);
    this.#events = new Int32Array(positions + 2);
    this.#unknownHead = positions + 1;
    for (const [index, { start, end, isCertain }] of moves.entries()) {
      this.#events[start] = index;
      if (isCertain) this.#events[end] = ~index;
    }
    let last = 0;
    let lastUnknown = this.#unknownHead;
    for (let position = 1; position <= positions; position++) {
      const event = at(this.#events, position);
      if (at(moves, Math.max(event, ~event)).isCertain) {
        this.#join(last, position);
        last = position;
      } else {
        this.#join(lastUnknown, position);
        lastUnknown = position;
      }
    }
    this.#join(last, 0);
    this.#join(lastUnknown, this.#unknownHead);
  }

  /** Whether no certain move remains. */
  get isEmpty(): boolean {
    return this.#next[0] === 0;
  }

  /** Returns the first remaining position, or 0 if there is none. */
  first(): number {
    return at(this.#next, 0);
  }

  /** Returns the next remaining position, or 0 if there is none. `position` may just have been removed. */
  after(position: number): number {
    return at(this.#next, position);
  }

  /** Whether the position is an end, or 0. */
  isEnd(position: number): boolean {
    return position === 0 || at(this.#events, position) < 0;
  }

  /** Returns the index of the move that starts at this position. */
  moveAt(position: number): number {
    return at(this.#events, position);
  }

  /** Returns the uncertain moves that started before this position. */
  unknownBefore(position: number): readonly number[] {
    const found: number[] = [];
    let next = at(this.#next, this.#unknownHead);
    for (; next !== this.#unknownHead && next < position; next = this.after(next))
      found.push(this.moveAt(next));
    return found;
  }

  /** Removes a move. */
  lift(index: number): void {
    const { start, end, isCertain } = at(this.#moves, index);
    // The end is removed first, so that an iteration that is at the start continues correctly from there.
    if (isCertain) this.#join(at(this.#previous, end), at(this.#next, end));
    this.#join(at(this.#previous, start), at(this.#next, start));
  }

  /** Restores the move that was removed last. */
  unlift(index: number): void {
    const { start, end, isCertain } = at(this.#moves, index);
    this.#insert(start);
    if (isCertain) this.#insert(end);
  }

  #join(position: number, next: number): void {
    this.#next[position] = next;
    this.#previous[next] = position;
  }

  #insert(position: number): void {
    this.#next[at(this.#previous, position)] = position;
    this.#previous[at(this.#next, position)] = position;
  }
}

/**
 * The maximum number of 32-bit words in the cache. Beyond it nothing more is stored, and the search is slower but still correct.
 */
const WORDS_MAX = 40_000_000;
/** The estimated overhead of a cache entry, in words. */
const ENTRY_WORDS = 24;

/** A cache of the configurations from which no order continues. They are looked up by hash and compared in full. */
export class FailedConfigurations {
  readonly #currentPairs: Int32Array;
  readonly #isUsed: Uint8Array;
  readonly #entries = new Map<number, Int32Array[]>();
  #words = 0;
  #pairsHash = 0;

  /** @param held the current pairs of the keys, shared with the search */
  constructor(held: Int32Array, moveCount: number) {
    this.#currentPairs = held;
    this.#isUsed = new Uint8Array(moveCount);
  }

  /** Notes that a key has changed from one pair to another. */
  change(old: number, pair: number): void {
    this.#pairsHash ^= mixBits(old) ^ mixBits(pair);
  }

  /** Notes that an uncertain move was placed, or removed again. */
  use(index: number, isUsed: boolean): void {
    this.#isUsed[index] = isUsed ? 1 : 0;
  }

  /** Whether the current configuration has failed before, possibly with more uncertain moves left. */
  has(firstEnd: number, pending: readonly number[]): boolean {
    const entries = this.#entries.get(this.#hash(firstEnd, pending));
    return entries?.some((entry) => this.#covers(entry, firstEnd, pending)) === true;
  }

  /** Stores the current configuration as failed. `used` lists the uncertain moves that were placed in it. */
  add(firstEnd: number, pending: readonly number[], used: readonly number[]): void {
    if (this.#words > WORDS_MAX) return;
    const entry = Int32Array.from([firstEnd, pending.length, ...pending, ...this.#currentPairs, ...used]);
    this.#words += entry.length + ENTRY_WORDS;
    const hash = this.#hash(firstEnd, pending);
    const entries = this.#entries.get(hash);
    if (entries === undefined) this.#entries.set(hash, [entry]);
    else entries.push(entry);
  }

  #hash(firstEnd: number, pending: readonly number[]): number {
    let hash = this.#pairsHash ^ mixBits(firstEnd);
    for (const index of pending) hash = mixBits(hash ^ index);
    return hash;
  }

  #covers(entry: Int32Array, firstEnd: number, pending: readonly number[]): boolean {
    if (entry[0] !== firstEnd || entry[1] !== pending.length) return false;
    let next = 2;
    for (const index of pending) if (entry[next++] !== index) return false;
    for (const pair of this.#currentPairs) if (entry[next++] !== pair) return false;
    for (; next < entry.length; next++) if (this.#isUsed[at(entry, next)] === 0) return false;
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
