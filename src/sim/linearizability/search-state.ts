/**
 * The state of a search for a linearization: the moves (compiled operations, see moves.ts) that have not been linearized yet, and
 * the configurations (nodes of the search tree) that have failed.
 */
import { at } from '../../lib/assert.ts';
import type { Move } from './moves.ts';

/**
 * The starts and ends of the moves that are not linearized yet, in the order of time. They are kept in doubly linked lists, so
 * that a move is removed and restored with a few assignments (Knuth's dancing links). Certain and uncertain moves are in separate
 * lists.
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
  readonly #uncertainHead: number;

  constructor(moves: readonly Move[], positionCount: number) {
    this.#moves = moves;
    this.#next = new Int32Array(positionCount + 2);
    this.#previous = new Int32Array(positionCount + 2);
    this.#events = new Int32Array(positionCount + 2);
    this.#uncertainHead = positionCount + 1;
    for (const [index, { start, end, isCertain }] of moves.entries()) {
      this.#events[start] = index;
      if (isCertain) this.#events[end] = ~index;
    }
    let lastCertain = 0;
    let lastUncertain = this.#uncertainHead;
    for (let position = 1; position <= positionCount; position++) {
      const event = at(this.#events, position);
      if (at(moves, Math.max(event, ~event)).isCertain) {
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

  /** Whether no certain move remains. */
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

  /** Whether a move ends at this position, or the position is 0, which marks the end of the list. */
  isEnd(position: number): boolean {
    return position === 0 || at(this.#events, position) < 0;
  }

  /** Returns the index of the move that starts at this position. */
  getMoveAt(position: number): number {
    return at(this.#events, position);
  }

  /** Returns the uncertain moves that started before this position. */
  listUncertainBefore(position: number): readonly number[] {
    const moveIndexes: number[] = [];
    let next = at(this.#next, this.#uncertainHead);
    for (; next !== this.#uncertainHead && next < position; next = this.getNext(next))
      moveIndexes.push(this.getMoveAt(next));
    return moveIndexes;
  }

  remove(index: number): void {
    const { start, end, isCertain } = at(this.#moves, index);
    // The end is unlinked first. Otherwise the start could still point to the removed end, and a loop that is currently at the
    // start would continue there.
    if (isCertain) this.#link(at(this.#previous, end), at(this.#next, end));
    this.#link(at(this.#previous, start), at(this.#next, start));
  }

  /** Restores the move that was removed last. */
  restore(index: number): void {
    const { start, end, isCertain } = at(this.#moves, index);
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
 * The maximum number of 32-bit words in the cache. Beyond it nothing more is stored, and the search is slower but still correct.
 */
const CACHE_WORDS_MAX = 40_000_000;
const ENTRY_OVERHEAD_WORDS = 24;

/**
 * A cache of the configurations from which no valid order can be completed. They are looked up by hash, and then compared in
 * full.
 */
export class FailedConfigurations {
  readonly #currentPairs: Int32Array;
  readonly #linearizedFlags: Uint8Array;
  readonly #entries = new Map<number, Int32Array[]>();
  #wordCount = 0;
  #pairsHash = 0;

  /** @param currentPairs the current pairs of the keys, shared with the search */
  constructor(currentPairs: Int32Array, moveCount: number) {
    this.#currentPairs = currentPairs;
    this.#linearizedFlags = new Uint8Array(moveCount);
  }

  /** Must be called when a key changes from one pair to another. */
  updatePair(oldPair: number, newPair: number): void {
    this.#pairsHash ^= mixBits(oldPair) ^ mixBits(newPair);
  }

  /** Must be called when an uncertain move is linearized, and when that is undone. */
  setLinearized(index: number, isLinearized: boolean): void {
    this.#linearizedFlags[index] = isLinearized ? 1 : 0;
  }

  /**
   * Whether the current configuration is known to fail. That is the case if it has failed before with the same uncertain moves
   * available, or with additional ones.
   */
  has(firstEnd: number, pendingMoves: readonly number[]): boolean {
    const entries = this.#entries.get(this.#hash(firstEnd, pendingMoves));
    return entries?.some((entry) => this.#covers(entry, firstEnd, pendingMoves)) === true;
  }

  /** Stores the current configuration as failed. `linearizedMoves` lists the uncertain moves that have been linearized. */
  add(firstEnd: number, pendingMoves: readonly number[], linearizedMoves: readonly number[]): void {
    if (this.#wordCount > CACHE_WORDS_MAX) return;
    const entry = Int32Array.from([
      firstEnd,
      pendingMoves.length,
      ...pendingMoves,
      ...this.#currentPairs,
      ...linearizedMoves,
    ]);
    this.#wordCount += entry.length + ENTRY_OVERHEAD_WORDS;
    const hash = this.#hash(firstEnd, pendingMoves);
    const entries = this.#entries.get(hash);
    if (entries === undefined) this.#entries.set(hash, [entry]);
    else entries.push(entry);
  }

  #hash(firstEnd: number, pendingMoves: readonly number[]): number {
    let hash = this.#pairsHash ^ mixBits(firstEnd);
    for (const index of pendingMoves) hash = mixBits(hash ^ index);
    return hash;
  }

  #covers(entry: Int32Array, firstEnd: number, pendingMoves: readonly number[]): boolean {
    if (entry[0] !== firstEnd || entry[1] !== pendingMoves.length) return false;
    let offset = 2;
    for (const index of pendingMoves) if (entry[offset++] !== index) return false;
    for (const pair of this.#currentPairs) if (entry[offset++] !== pair) return false;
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
