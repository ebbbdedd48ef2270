/**
 * The index of a table in memory, which finds the data block for a key. A few bytes of each block's last key are packed into a
 * number, called the digest, so that a search compares whole keys only when the digests are equal.
 */
import type { Block, BlockHandle } from './block.ts';

/** The number of key bytes in a digest. A double cannot represent more bytes exactly. */
const DIGEST_BYTES = 6;

export class TableIndex {
  readonly handles: readonly BlockHandle[];
  readonly #block: Block;
  readonly #firstKey: string;
  readonly #lastKey: string;
  /** The length of the prefix that all keys in the table share. */
  readonly prefixLength: number;
  readonly #digests: Float64Array;

  /** `range` has the first and the last key of the table. Throws {@link CorruptionError} if a handle or key cannot be read. */
  constructor(block: Block, range: { readonly first: string; readonly last: string }) {
    this.#block = block;
    this.#firstKey = range.first;
    this.#lastKey = range.last;
    this.prefixLength = measureCommonPrefix(range.first, range.last);
    this.handles = block.decodeHandles();
    this.#digests = new Float64Array(this.handles.length);
    for (let i = 0; i < this.handles.length; i++)
      this.#digests[i] = packKeyBytes(block.readFirstKey(i), this.prefixLength);
  }

  /**
   * Finds the first block whose last key and revision are not before (key, revision). Returns `handles.length` if there is none.
   */
  find(key: string, revision: number): number {
    if (key < this.#firstKey) return 0;
    if (key > this.#lastKey) return this.handles.length;
    // `key` lies between the first and the last key, so it has their common prefix too.
    const digests = this.#digests;
    const keyDigest = packKeyBytes(key, this.prefixLength);
    let low = 0;
    let high = digests.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((digests[middle] ?? 0) < keyDigest) low = middle + 1;
      else high = middle;
    }
    if (low === digests.length || digests[low] !== keyDigest) return low;
    let end = low + 1;
    for (let stride = 1; end < digests.length && digests[end] === keyDigest; stride *= 2) end += stride;
    return this.#block.lowerBound(key, revision, this.prefixLength, low, Math.min(end, digests.length));
  }
}

/** Packs the bytes of `key` that follow its prefix into a number that sorts like the key. */
function packKeyBytes(key: string, prefixLength: number): number {
  let value = 0;
  for (let i = prefixLength; i < prefixLength + DIGEST_BYTES; i++)
    value = value * 0x100 + (i < key.length ? key.charCodeAt(i) : 0);
  return value;
}

function measureCommonPrefix(a: string, b: string): number {
  const lengthMax = Math.min(a.length, b.length);
  let i = 0;
  while (i < lengthMax && a.charCodeAt(i) === b.charCodeAt(i)) i++;
  return i;
}
