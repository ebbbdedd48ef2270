/**
 * The index of a table in memory, which finds the data block for a key. A few bytes of each block's last key are packed
 * into a number, called an abbreviated key (as in PostgreSQL). A search compares whole keys only when their abbreviated
 * keys are equal.
 */

import { at } from '../../lib/assert.ts';
import { BLOCK_BYTES_MAX, type Block, type BlockHandle } from './block.ts';

/** The number of key bytes in an abbreviated key. A double cannot represent more bytes exactly. */
const ABBREVIATED_KEY_BYTES = 6;

export class TableIndex {
  readonly handles: readonly BlockHandle[];
  readonly #block: Block;
  readonly #firstKey: string;
  readonly #lastKey: string;
  /** The length of the prefix that all keys in the table share. */
  readonly prefixLength: number;
  readonly #abbreviatedKeys: Float64Array;

  /**
   * `range` has the first and the last key of the table. Throws {@link CorruptionError} if a handle or key cannot be
   * read.
   */
  constructor(block: Block, range: { readonly firstKey: string; readonly lastKey: string }) {
    this.#block = block;
    this.#firstKey = range.firstKey;
    this.#lastKey = range.lastKey;
    this.prefixLength = measureCommonPrefix(range.firstKey, range.lastKey);

    this.handles = block.decodeHandles();
    this.#abbreviatedKeys = new Float64Array(this.handles.length);
    for (let i = 0; i < this.handles.length; i++) {
      this.#abbreviatedKeys[i] = abbreviateKey(block.readFirstKey(i), this.prefixLength);
    }
  }

  /**
   * Finds the first block whose last key and revision are not before (key, revision). Returns `handles.length` if there
   * is none.
   */
  find(key: string, revision: number): number {
    if (key < this.#firstKey) return 0;
    if (key > this.#lastKey) return this.handles.length;

    // `key` lies between the first and the last key, so it has their common prefix too.
    const abbreviatedKeys = this.#abbreviatedKeys;
    const abbreviatedKey = abbreviateKey(key, this.prefixLength);
    let low = 0;
    let high = abbreviatedKeys.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((abbreviatedKeys[middle] ?? 0) < abbreviatedKey) low = middle + 1;
      else high = middle;
    }
    if (low === abbreviatedKeys.length || abbreviatedKeys[low] !== abbreviatedKey) return low;

    // Blocks with an equal abbreviation can only be told apart by their full keys.
    let end = low + 1;
    for (let stride = 1; end < abbreviatedKeys.length && abbreviatedKeys[end] === abbreviatedKey; stride *= 2) {
      end += stride;
    }
    return this.#block.lowerBound(key, revision, this.prefixLength, low, Math.min(end, abbreviatedKeys.length));
  }

  /**
   * Whether a block holds one large version, whose key is at or after `end`. The budget of a log entry does not count
   * keys outside its ranges, so such a block must not be read. The writer gives each version that exceeds the block
   * size a block of its own.
   */
  isLargeVersionAfter(blockNumber: number, end: string): boolean {
    return at(this.handles, blockNumber).bytes > 2 * BLOCK_BYTES_MAX && this.#block.readFirstKey(blockNumber) >= end;
  }
}

/** Packs the bytes of `key` that follow its prefix into a number that sorts like the key. */
function abbreviateKey(key: string, prefixLength: number): number {
  let value = 0;
  for (let i = prefixLength; i < prefixLength + ABBREVIATED_KEY_BYTES; i++) {
    value = value * 0x100 + (i < key.length ? key.charCodeAt(i) : 0);
  }
  return value;
}

function measureCommonPrefix(a: string, b: string): number {
  const lengthMax = Math.min(a.length, b.length);
  let i = 0;
  while (i < lengthMax && a.charCodeAt(i) === b.charCodeAt(i)) i++;
  return i;
}
