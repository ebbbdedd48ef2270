/**
 * An ordered set of keys in sorted chunks: an insert or a removal moves only the keys of one chunk. In a single sorted
 * array, each random insert into a million keys would move half of them.
 */
import { assert, at } from './assert.ts';

/** A chunk with more keys than this is split in two. */
const CHUNK_KEYS_MAX = 512;
/**
 * Two adjacent chunks are merged if their total key count is at most this, so that removals do not leave many small
 * chunks.
 */
const MERGED_CHUNK_KEYS_MAX = 256;

export class SortedKeys {
  /** Each key appears once, and keys ascend within and across chunks. No chunk is empty. */
  #chunks: string[][] = [];
  /** Counts the calls that move keys, so that an iterator notices when its position is no longer valid. */
  #changeCount = 0;

  /** Adds a key, which must not be in the set. */
  insert(key: string): void {
    this.#changeCount += 1;
    const chunkIndex = this.#findChunk(key);
    const chunk = this.#chunks[chunkIndex];
    if (chunk === undefined) {
      this.#chunks.push([key]);
      return;
    }
    // Keys often arrive in ascending order. If an append overfills the last chunk, only the new key moves to a new
    // chunk, so that the old chunk stays full.
    const isLastChunk = chunkIndex === this.#chunks.length - 1;
    const i = isLastChunk && at(chunk, chunk.length - 1) < key ? chunk.length : lowerBound(chunk, key);
    assert(chunk[i] !== key, 'The key is already in the set');
    const isAppending = isLastChunk && i === chunk.length;
    if (i === chunk.length) chunk.push(key);
    else chunk.splice(i, 0, key);
    if (chunk.length <= CHUNK_KEYS_MAX) return;
    this.#chunks.splice(chunkIndex + 1, 0, chunk.splice(isAppending ? i : chunk.length >>> 1));
  }

  /** Removes a key, which must be in the set. */
  remove(key: string): void {
    this.#changeCount += 1;
    const chunkIndex = this.#findChunk(key);
    const chunk = at(this.#chunks, chunkIndex);
    const i = lowerBound(chunk, key);
    assert(chunk[i] === key, 'The key is not in the set');
    chunk.splice(i, 1);
    if (chunk.length === 0) {
      this.#chunks.splice(chunkIndex, 1);
      return;
    }
    const next = this.#chunks[chunkIndex + 1];
    if (next !== undefined && chunk.length + next.length <= MERGED_CHUNK_KEYS_MAX) {
      for (const movedKey of next) chunk.push(movedKey);
      this.#chunks.splice(chunkIndex + 1, 1);
    }
  }

  /** Counts the keys before `end`, or all keys. It takes one step for each chunk. */
  countBefore(end: string | undefined): number {
    let count = 0;
    const lastIndex = end === undefined ? this.#chunks.length : this.#findChunk(end);
    for (let i = 0; i < lastIndex; i++) count += at(this.#chunks, i).length;
    return end === undefined ? count : count + lowerBound(this.#chunks[lastIndex] ?? [], end);
  }

  clear(): void {
    this.#changeCount += 1;
    this.#chunks = [];
  }

  /**
   * Yields the keys from `start` on, in order. The set may change during the iteration, and the iterator yields the
   * keys that are present when it reaches them.
   */
  *iterateFrom(start: string): IterableIterator<string> {
    let chunkIndex = this.#findChunk(start);
    let i = lowerBound(this.#chunks[chunkIndex] ?? [], start);
    let changeCount = this.#changeCount;

    for (;;) {
      const chunk = this.#chunks[chunkIndex];
      if (chunk === undefined) return;
      const key = chunk[i];
      if (key === undefined) {
        chunkIndex += 1;
        i = 0;
        continue;
      }

      yield key;
      i += 1;
      if (changeCount === this.#changeCount) continue;

      // The keys changed while the generator was suspended, so the position after `key` must be found again.
      changeCount = this.#changeCount;
      chunkIndex = this.#findChunk(key);
      const currentChunk = this.#chunks[chunkIndex] ?? [];
      i = lowerBound(currentChunk, key);
      if (currentChunk[i] === key) i += 1;
    }
  }

  /** Returns the index of the last chunk whose first key is not above `key`, or 0 if there is none. */
  #findChunk(key: string): number {
    let low = 0;
    let high = this.#chunks.length;
    // The fast path for inserts in ascending order.
    if (high > 0 && at(at(this.#chunks, high - 1), 0) <= key) return high - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#chunks[middle]?.[0] ?? key) <= key) low = middle + 1;
      else high = middle;
    }
    return Math.max(0, low - 1);
  }
}

/** Returns the index of the first key that is not below `key`. */
export function lowerBound(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    // The searches in this file avoid `at`, which V8 cannot specialize because it is called with every kind of array.
    if ((keys[middle] ?? key) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
