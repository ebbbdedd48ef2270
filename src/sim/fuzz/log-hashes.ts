/**
 * Rolling hashes of a log. The hash at an index covers all entries up to that index, so two logs can be compared in
 * constant time to check Log Matching (Raft §5.3).
 */

import { at } from '../../lib/assert.ts';
import type { LogIndex, Term } from '../../raft/entry.ts';

/**
 * Returns the hash of a log after one more entry.
 *
 * @param contentHash a hash of the entry's content
 */
export function extendHash(previousHash: number, term: Term, contentHash: number): number {
  let h = Math.imul(previousHash ^ contentHash, 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13) ^ term, 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}

/** The hashes of the positions from `firstIndex` to `lastIndex`. Earlier positions are compacted. */
export class LogHashes {
  firstIndex: LogIndex = 0;
  #hashes: number[] = [0];

  get lastIndex(): LogIndex {
    return this.firstIndex + this.#hashes.length - 1;
  }

  /** The hash of the whole log. */
  get lastHash(): number {
    return at(this.#hashes, this.#hashes.length - 1);
  }

  at(index: LogIndex): number | undefined {
    return this.#hashes[index - this.firstIndex];
  }

  copy(): LogHashes {
    const copy = new LogHashes();
    copy.firstIndex = this.firstIndex;
    copy.#hashes = this.#hashes.slice();
    return copy;
  }

  push(hash: number): void {
    this.#hashes.push(hash);
  }

  /** Discards all hashes, and resets the log to begin at `index`. */
  reset(index: LogIndex, hash: number): void {
    this.firstIndex = index;
    this.#hashes = [hash];
  }

  truncateAfter(index: LogIndex): void {
    this.#hashes.length = Math.min(this.#hashes.length, index - this.firstIndex + 1);
  }

  /** Compacts the log before `index`, which must be in the log. */
  compactBefore(index: LogIndex): void {
    this.#hashes.splice(0, index - this.firstIndex);
    this.firstIndex = index;
  }
}
