/** Encodes the blocks of a table, one at a time. `table-writer.ts` describes the format. */

import { assert } from '../../lib/assert.ts';
import { writeLatin1 } from '../../lib/bytes.ts';
import type { Version } from '../version-engine.ts';
import { ENTRY_FLAGS, RESTART_INTERVAL, type BlockKind, TRAILER_BYTES, computeBlockChecksum } from './block.ts';

/** An upper bound for the size of an entry, excluding its key and value. */
const ENTRY_OVERHEAD_BYTES_MAX = 80;

/**
 * Collects the entries of a block. The caller adds them in order, and calls {@link finish} when the block is large
 * enough.
 */
export class BlockBuilder {
  readonly #restartInterval: number;
  #bytes: Uint8Array;
  #view: DataView;
  #length = 0;
  #restartOffsets: number[] = [];
  #entriesSinceRestart = 0;
  #previousKey = '';

  /** @param restartInterval the number of entries between restart points, which store their whole key */
  constructor(capacityBytes: number, restartInterval: number = RESTART_INTERVAL) {
    this.#restartInterval = restartInterval;
    this.#bytes = new Uint8Array(capacityBytes);
    this.#view = new DataView(this.#bytes.buffer);
  }

  get isEmpty(): boolean {
    return this.#length === 0;
  }

  /** The size that the block would have if it were finished now. */
  get byteLength(): number {
    return this.#length + 4 * this.#restartOffsets.length + 4 + TRAILER_BYTES;
  }

  /** Adds an entry of a data block. */
  add(version: Version): void {
    const { revision, subRevision, createRevision, lease, value } = version;
    const isTombstone = version.version === 0;
    const isFirstPut = version.version === 1 && createRevision === revision;

    // The entry's header holds the length of its tail, so the fields are measured before any of them is written.
    let flags = 0;
    let tailBytes = measureVarint(revision) + 1 + value.length;
    if (isTombstone) flags |= ENTRY_FLAGS.tombstone;
    else if (isFirstPut) flags |= ENTRY_FLAGS.firstPut;
    else tailBytes += measureVarint(createRevision) + measureVarint(version.version);
    if (subRevision !== 0) {
      flags |= ENTRY_FLAGS.subRevision;
      tailBytes += measureVarint(subRevision);
    }
    if (lease !== 0n) {
      flags |= ENTRY_FLAGS.lease;
      tailBytes += 8;
    }

    this.#beginEntry(version.key, tailBytes);
    this.#writeVarint(revision);
    this.#bytes[this.#length++] = flags;
    if (!isTombstone && !isFirstPut) {
      this.#writeVarint(createRevision);
      this.#writeVarint(version.version);
    }
    if (subRevision !== 0) this.#writeVarint(subRevision);
    if (lease !== 0n) {
      this.#view.setBigInt64(this.#length, lease, true);
      this.#length += 8;
    }
    writeLatin1(value, this.#bytes, this.#length);
    this.#length += value.length;
  }

  /**
   * Adds an entry of an index block, which holds the last key and revision of a data block, and that block's offset and
   * size.
   */
  addIndexEntry(key: string, revision: number, offset: number, blockBytes: number): void {
    this.#beginEntry(key, measureVarint(revision) + measureVarint(offset) + measureVarint(blockBytes));
    this.#writeVarint(revision);
    this.#writeVarint(offset);
    this.#writeVarint(blockBytes);
  }

  /**
   * Finishes the block, which will be written at `offset` of the file, and resets the builder for the next block.
   *
   * @returns a view of the builder's buffer, which the next {@link add} overwrites
   */
  finish(kind: BlockKind, offset: number): Uint8Array {
    assert(this.#length > 0, 'Cannot finish an empty block');
    const totalBytes = this.byteLength;
    this.#ensureCapacity(totalBytes);

    for (const restartOffset of this.#restartOffsets) {
      this.#view.setUint32(this.#length, restartOffset, true);
      this.#length += 4;
    }
    this.#view.setUint32(this.#length, this.#restartOffsets.length, true);
    this.#bytes[this.#length + 4] = kind;
    this.#view.setUint32(totalBytes - 4, computeBlockChecksum(this.#bytes, 0, totalBytes - 4, offset), true);

    this.#length = 0;
    this.#restartOffsets = [];
    this.#entriesSinceRestart = 0;
    this.#previousKey = '';
    return this.#bytes.subarray(0, totalBytes);
  }

  /**
   * Writes the lengths and the key of an entry. The caller must then write the tail, which is everything after the key.
   * The key is stored without the prefix that it shares with the previous key.
   */
  #beginEntry(key: string, tailBytes: number): void {
    this.#ensureCapacity(this.#length + key.length + tailBytes + ENTRY_OVERHEAD_BYTES_MAX);

    // An entry at a restart point has its whole key. Any other omits the prefix that it shares with the previous key.
    let sharedLength = 0;
    if (this.#restartOffsets.length === 0 || this.#entriesSinceRestart === this.#restartInterval) {
      this.#restartOffsets.push(this.#length);
      this.#entriesSinceRestart = 0;
    } else {
      const previousKey = this.#previousKey;
      const sharedMax = Math.min(previousKey.length, key.length);
      while (sharedLength < sharedMax && previousKey.charCodeAt(sharedLength) === key.charCodeAt(sharedLength)) {
        sharedLength++;
      }
    }
    this.#entriesSinceRestart++;
    this.#previousKey = key;

    this.#writeVarint(sharedLength);
    this.#writeVarint(key.length - sharedLength);
    this.#writeVarint(tailBytes);

    const bytes = this.#bytes;
    let position = this.#length;
    let combinedBits = 0;
    for (let i = sharedLength; i < key.length; i++) {
      const code = key.charCodeAt(i);
      combinedBits |= code;
      bytes[position++] = code;
    }
    // `combinedBits` is the bitwise OR of all character codes, so one comparison checks them all.
    assert(combinedBits <= 0xff, 'A key is a latin-1 string');
    this.#length = position;
  }

  #writeVarint(value: number): void {
    const bytes = this.#bytes;
    let position = this.#length;
    let remainder = value;
    while (remainder >= 0x80) {
      bytes[position++] = (remainder % 0x80) | 0x80;
      remainder = Math.floor(remainder / 0x80);
    }
    bytes[position++] = remainder;
    this.#length = position;
  }

  #ensureCapacity(bytes: number): void {
    if (bytes <= this.#bytes.length) return;
    const largerBuffer = new Uint8Array(Math.max(bytes, this.#bytes.length * 2));
    largerBuffer.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = largerBuffer;
    this.#view = new DataView(largerBuffer.buffer);
  }
}

/** Returns the size of a non-negative safe integer when it is encoded as a varint. */
function measureVarint(value: number): number {
  if (value < 0x80) return 1;
  if (value < 0x4000) return 2;
  if (value < 0x20_0000) return 3;
  if (value < 0x1000_0000) return 4;
  let bytes = 5;
  for (let rest = Math.floor(value / 0x8_0000_0000); rest > 0; rest = Math.floor(rest / 0x80)) bytes++;
  return bytes;
}
