/**
 * Reads blocks of tables. `table-writer.ts` describes the format. A block in memory stays encoded, and versions are decoded on
 * demand.
 */
import { toLatin1, readLatin1 } from '../../lib/bytes.ts';
import { CorruptionError, DiskDamageError } from '../../lib/errors.ts';
import type { Version } from '../version-engine.ts';
import { crc32 } from '../checksum.ts';

/** The trailer after the content of each block: its kind (one byte) and its checksum (four bytes). */
export const TRAILER_BYTES = 5;

/** Number of entries from one restart point of a data block to the next. A restart point stores its whole key. */
export const RESTART_INTERVAL = 16;

/** The kinds of blocks, with the number that identifies each in the trailer. */
export const BLOCK_KINDS = { data: 1, filter: 2, index: 3, properties: 4 } as const;

export type BlockKind = (typeof BLOCK_KINDS)[keyof typeof BLOCK_KINDS];

export const FLAGS = { tombstone: 1, first: 2, sub: 4, lease: 8 } as const;

const ALL_FLAGS = FLAGS.tombstone | FLAGS.first | FLAGS.sub | FLAGS.lease;

/** Computes the checksum of a block. It covers the block's offset in the file, so that a misplaced block is invalid. */
export function computeBlockChecksum(bytes: Uint8Array, start: number, end: number, offset: number): number {
  return crc32(bytes, start, end, offset % 0x1_0000_0000);
}

/** Creates the error for a table whose bytes were damaged on disk. */
export function createDamageError(path: string, offset: number, reason: string): DiskDamageError {
  return new DiskDamageError(`Cannot read table "${path}" at offset ${offset}: ${reason}`);
}

/** Creates the error for a table whose checksums are valid but whose content is not. */
export function createCorruptionError(path: string, offset: number, reason: string): CorruptionError {
  return new CorruptionError(`Cannot read table "${path}" at offset ${offset}: ${reason}`);
}

/** Verifies the trailer of a block, and returns the content as a view of `bytes`. Throws {@link CorruptionError}. */
export function openBlock(bytes: Uint8Array, kind: BlockKind, path: string, offset: number): Uint8Array {
  const length = bytes.length;
  if (length < TRAILER_BYTES) throw createDamageError(path, offset, `the block has only ${length} bytes`);
  const expected = readUint32(bytes, length - 4);
  const actual = computeBlockChecksum(bytes, 0, length - 4, offset);
  if (actual !== expected) {
    throw createDamageError(
      path,
      offset,
      `checksum is ${actual.toString(16)}, expected ${expected.toString(16)}`,
    );
  }
  const found = bytes[length - TRAILER_BYTES];
  if (found !== kind) throw createCorruptionError(path, offset, `block of kind ${found}, expected ${kind}`);
  return bytes.subarray(0, length - TRAILER_BYTES);
}

export interface BlockHandle {
  readonly offset: number;
  readonly bytes: number;
}

/*
 * The keys of a block are decoded into this buffer, which is converted to one string and then sliced. Creating a string from
 * bytes for each key would cost several times as much.
 */
let scratch = Buffer.alloc(4096);

/**
 * A data or index block. It is valid only until the next block is read, because the cache may reuse its memory. An interval is
 * the sequence of entries from one restart point to the next.
 */
export class Block {
  readonly #bytes: Uint8Array;
  readonly #path: string;
  readonly #offset: number;
  /** The offset at which the entries end and the restart points begin. */
  readonly #entriesEnd: number;
  readonly restartCount: number;
  /** The offset of the next field to decode. */
  #position = 0;

  /** @param bytes the verified content of the block at `offset` of the file `path`. It is not copied. */
  constructor(bytes: Uint8Array, path: string, offset: number) {
    this.#bytes = bytes;
    this.#path = path;
    this.#offset = offset;
    this.restartCount = bytes.length < 4 ? 0 : readUint32(bytes, bytes.length - 4);
    this.#entriesEnd = bytes.length - 4 - 4 * this.restartCount;
    if (this.restartCount === 0 || this.#entriesEnd <= 0) throw this.#createError(0, 'it has no entries');
  }

  get bytes(): number {
    return this.#bytes.length;
  }

  /**
   * Returns the newest version of `key` at or below `revision` in this block.
   *
   * @param prefixLength the length of a prefix that `key` shares with all keys of this block
   */
  get(key: string, revision: number, prefixLength: number): Version | undefined {
    const bound = this.lowerBound(key, revision, prefixLength);
    if (bound > 0) {
      const found = this.#find(bound - 1, key, revision);
      if (found !== undefined) return found;
    }
    // All entries of that interval come before the wanted one, which can only be the first of the next interval.
    return bound < this.restartCount ? this.#readFirstVersion(bound, key) : undefined;
  }

  /** Returns the number of intervals that begin before (key, revision), using a binary search in [from, to). */
  lowerBound(
    key: string,
    revision: number,
    prefixLength: number,
    from = 0,
    to: number = this.restartCount,
  ): number {
    let low = from;
    let high = to;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#isBefore(middle, key, revision, prefixLength)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Returns the interval that contains the first key at or after `start`, or the interval before that one. */
  findInterval(start: string): number {
    return Math.max(0, this.lowerBound(start, Number.MAX_SAFE_INTEGER, 0) - 1);
  }

  /** Decodes the versions in the intervals from `first` to `last`, inclusive. */
  decodeVersions(first = 0, last: number = this.restartCount - 1): readonly Version[] {
    const end = this.#readIntervalEnd(last);
    const starts: number[] = [];
    const lengths: number[] = [];
    const tails: number[] = [];
    let entry = this.#readRestartOffset(first);
    let keyStart = 0;
    let keyLength = 0;
    let scratchLength = 0;
    while (entry < end) {
      this.#position = entry;
      const shared = this.#readVarint();
      const unshared = this.#readVarint();
      const tail = this.#readVarint();
      const suffix = this.#position;
      const next = suffix + unshared + tail;
      if (!(next <= end) || shared > keyLength) throw this.#createError(entry, 'an entry is out of bounds');
      if (unshared > 0 || shared < keyLength || tails.length === 0) {
        if (scratchLength + shared + unshared > scratch.length)
          growScratch(scratchLength + shared + unshared);
        const keys = scratch;
        for (let i = 0; i < shared; i++) keys[scratchLength + i] = keys[keyStart + i] ?? 0;
        for (let i = 0; i < unshared; i++) keys[scratchLength + shared + i] = this.#bytes[suffix + i] ?? 0;
        keyStart = scratchLength;
        keyLength = shared + unshared;
        scratchLength += keyLength;
      }
      starts.push(keyStart);
      lengths.push(keyLength);
      tails.push(suffix + unshared, next);
      entry = next;
    }
    const text = scratch.toString('latin1', 0, scratchLength);
    return starts.map((start, i) => {
      const key = text.slice(start, start + (lengths[i] ?? 0));
      return this.#decodeVersion(key, tails[2 * i] ?? 0, tails[2 * i + 1] ?? 0);
    });
  }

  /** Returns the first key of an interval. */
  readFirstKey(restart: number): string {
    const length = this.#seekFirstKey(restart);
    return toLatin1(this.#bytes.subarray(this.#position, this.#position + length));
  }

  /** Decodes the handles of an index block, in order. */
  handles(): readonly BlockHandle[] {
    const handles: BlockHandle[] = [];
    for (let restart = 0; restart < this.restartCount; restart++) {
      const firstKeyLength = this.#seekFirstKey(restart);
      this.#position += firstKeyLength;
      this.#readVarint();
      const offset = this.#readVarint();
      const bytes = this.#readVarint();
      if (this.#position !== this.#readIntervalEnd(restart))
        throw this.#createError(this.#position, 'an entry is out of bounds');
      handles.push({ offset, bytes });
    }
    return handles;
  }

  /** Searches one interval, whose first entry comes before (key, revision). */
  #find(restart: number, key: string, revision: number): Version | undefined {
    const bytes = this.#bytes;
    const end = this.#readIntervalEnd(restart);
    let entry = this.#readRestartOffset(restart);
    /*
     * `matched` is the length of the common prefix of `key` and the previous entry, which sorts before `key`. An entry that
     * shares a longer prefix with the previous entry also sorts before `key`, and one that shares a shorter prefix sorts after
     * it. Only an entry that shares exactly `matched` bytes must be compared.
     */
    let matched = 0;
    while (entry < end) {
      this.#position = entry;
      const shared = this.#readVarint();
      const unshared = this.#readVarint();
      const tail = this.#readVarint();
      const suffix = this.#position;
      const next = suffix + unshared + tail;
      if (!(next <= end)) throw this.#createError(entry, 'an entry is out of bounds');
      if (shared < matched) return undefined;
      if (shared === matched) {
        const lengthMax = Math.min(unshared, key.length - matched);
        let i = 0;
        while (i < lengthMax && bytes[suffix + i] === key.charCodeAt(matched + i)) i++;
        matched += i;
        if (i < unshared) {
          if (matched === key.length || (bytes[suffix + i] ?? 0) > key.charCodeAt(matched)) return undefined;
        } else if (matched === key.length) {
          this.#position = suffix + unshared;
          if (this.#readVarint() <= revision) return this.#decodeVersion(key, suffix + unshared, next);
        }
      }
      entry = next;
    }
    return undefined;
  }

  /** Returns the first version of an interval, if it belongs to `key`. */
  #readFirstVersion(restart: number, key: string): Version | undefined {
    const length = this.#seekFirstKey(restart);
    if (length !== key.length || this.#compare(this.#position, length, key, 0) !== 0) return undefined;
    const tail = this.#position + length;
    this.#position = this.#readRestartOffset(restart);
    this.#readVarint();
    this.#readVarint();
    return this.#decodeVersion(key, tail, tail + this.#readVarint());
  }

  #isBefore(restart: number, key: string, revision: number, prefixLength: number): boolean {
    const length = this.#seekFirstKey(restart);
    const start = this.#position;
    const order = this.#compare(start, length, key, prefixLength);
    if (order !== 0) return order < 0;
    this.#position = start + length;
    return this.#readVarint() > revision;
  }

  /** Compares the key at `start` with `key`, from character `prefixLength` on. */
  #compare(start: number, length: number, key: string, prefixLength: number): number {
    const bytes = this.#bytes;
    const lengthMax = Math.min(length, key.length);
    for (let i = prefixLength; i < lengthMax; i++) {
      const difference = (bytes[start + i] ?? 0) - key.charCodeAt(i);
      if (difference !== 0) return difference;
    }
    return length - key.length;
  }

  /** Moves `#position` to the first key of an interval, and returns the length of that key. */
  #seekFirstKey(restart: number): number {
    const entry = this.#readRestartOffset(restart);
    this.#position = entry;
    const shared = this.#readVarint();
    const length = this.#readVarint();
    const tail = this.#readVarint();
    if (shared !== 0 || !(this.#position + length + tail <= this.#entriesEnd)) {
      throw this.#createError(entry, 'an entry is out of bounds');
    }
    return length;
  }

  /** Decodes the version whose tail is at `start`. */
  #decodeVersion(key: string, start: number, end: number): Version {
    const bytes = this.#bytes;
    this.#position = start;
    const revision = this.#readVarint();
    const flags = bytes[this.#position++] ?? 0;
    let created = 0;
    let version = 0;
    if ((flags & FLAGS.first) !== 0) {
      created = revision;
      version = 1;
    } else if ((flags & FLAGS.tombstone) === 0) {
      created = this.#readVarint();
      version = this.#readVarint();
    }
    const sub = (flags & FLAGS.sub) === 0 ? 0 : this.#readVarint();
    let lease = 0n;
    if ((flags & FLAGS.lease) !== 0) {
      lease = readInt64(bytes, this.#position);
      this.#position += 8;
    }
    const length = end - this.#position;
    if (!(length >= 0) || flags > ALL_FLAGS) throw this.#createError(start, 'a version is out of bounds');
    return { key, revision, sub, created, version, lease, value: readLatin1(bytes, this.#position, end) };
  }

  #readRestartOffset(index: number): number {
    const start = readUint32(this.#bytes, this.#entriesEnd + 4 * index);
    if (start >= this.#entriesEnd)
      throw this.#createError(this.#entriesEnd, 'a restart point is out of bounds');
    return start;
  }

  #readIntervalEnd(restart: number): number {
    return restart + 1 < this.restartCount ? this.#readRestartOffset(restart + 1) : this.#entriesEnd;
  }

  /** Reads a varint. After the end of the block it reads zeros; callers check the position. */
  #readVarint(): number {
    const bytes = this.#bytes;
    let byte = bytes[this.#position++] ?? 0;
    if (byte < 0x80) return byte;
    let value = byte & 0x7f;
    let scale = 0x80;
    do {
      byte = bytes[this.#position++] ?? 0;
      value += (byte & 0x7f) * scale;
      scale *= 0x80;
    } while (byte >= 0x80);
    return value;
  }

  #createError(position: number, reason: string): CorruptionError {
    return createCorruptionError(this.#path, this.#offset + position, reason);
  }
}

function growScratch(bytes: number): void {
  const larger = Buffer.alloc(bytes * 2);
  scratch.copy(larger);
  scratch = larger;
}

function readUint32(bytes: Uint8Array, position: number): number {
  return (
    ((bytes[position] ?? 0) |
      ((bytes[position + 1] ?? 0) << 8) |
      ((bytes[position + 2] ?? 0) << 16) |
      ((bytes[position + 3] ?? 0) << 24)) >>>
    0
  );
}

function readInt64(bytes: Uint8Array, position: number): bigint {
  return position + 8 <= bytes.length
    ? new DataView(bytes.buffer, bytes.byteOffset + position, 8).getBigInt64(0, true)
    : 0n;
}
