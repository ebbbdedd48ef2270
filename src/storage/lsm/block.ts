/**
 * Reads blocks of tables. `table-writer.ts` describes the format. A block in memory stays encoded, and versions are
 * decoded on demand.
 */

import { toLatin1, readLatin1, readUint32At } from '../../lib/bytes.ts';
import { CorruptionError, DiskDamageError } from '../../lib/errors.ts';
import { crc32 } from '../checksum.ts';
import type { Version } from '../version-engine.ts';

/** The trailer after the content of each block: its kind (one byte) and its checksum (four bytes). */
export const TRAILER_BYTES = 5;
/** The limit of `blockBytes` in a table that is searched. Readers rely on it, so it must never be lowered. */
export const BLOCK_BYTES_MAX = 8192;

/** Number of entries from one restart point of a data block to the next. A restart point stores its whole key. */
export const RESTART_INTERVAL = 16;
/**
 * A larger old version was costly to read, so a scan must see it, in order to count that work and avoid it next time.
 */
const SKIPPED_BYTES_MAX = 4096;

/** The kinds of blocks, with the number that identifies each in the trailer. */
export const BLOCK_KINDS = { data: 1, filter: 2, index: 3, properties: 4 } as const;

export type BlockKind = (typeof BLOCK_KINDS)[keyof typeof BLOCK_KINDS];

/**
 * The flags of an entry in a data block. `subRevision` and `lease` mean that the entry stores that field. `firstPut`
 * marks the put that created the key, so the entry omits `createRevision` and `version`.
 */
export const ENTRY_FLAGS = { tombstone: 1, firstPut: 2, subRevision: 4, lease: 8 } as const;

const ALL_FLAGS = ENTRY_FLAGS.tombstone | ENTRY_FLAGS.firstPut | ENTRY_FLAGS.subRevision | ENTRY_FLAGS.lease;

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
export function verifyAndStripTrailer(bytes: Uint8Array, kind: BlockKind, path: string, offset: number): Uint8Array {
  const length = bytes.length;
  if (length < TRAILER_BYTES) throw createDamageError(path, offset, `the block has only ${length} bytes`);

  const expected = readUint32At(bytes, length - 4);
  const actual = computeBlockChecksum(bytes, 0, length - 4, offset);
  if (actual !== expected) {
    throw createDamageError(path, offset, `checksum is ${actual.toString(16)}, expected ${expected.toString(16)}`);
  }

  const actualKind = bytes[length - TRAILER_BYTES];
  if (actualKind !== kind) throw createCorruptionError(path, offset, `block of kind ${actualKind}, expected ${kind}`);
  return bytes.subarray(0, length - TRAILER_BYTES);
}

/** The location of a block in its table file. */
export interface BlockHandle {
  readonly offset: number;
  readonly bytes: number;
}

/*
 * The keys of a block are decoded into this buffer, which is converted to one string and then sliced. Creating a string
 * from bytes for each key would cost several times as much.
 */
let keyBuffer = Buffer.alloc(4096);

/**
 * A data or index block. It is valid only until the next block is read, because the cache may reuse its memory.
 *
 * As in LevelDB, keys are prefix-compressed, except at restart points. An interval (short for restart interval) is the
 * sequence of entries from one restart point to the next.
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
    this.restartCount = bytes.length < 4 ? 0 : readUint32At(bytes, bytes.length - 4);
    this.#entriesEnd = bytes.length - 4 - 4 * this.restartCount;
    if (this.restartCount === 0 || this.#entriesEnd <= 0) throw this.#createError(0, 'it has no entries');
  }

  get byteLength(): number {
    return this.#bytes.length;
  }

  /**
   * Returns the newest version of `key` at or below `revision` in this block.
   *
   * @param prefixLength the length of a prefix that `key` shares with all keys of this block
   */
  get(key: string, revision: number, prefixLength: number): Version | undefined {
    const nextIntervalIndex = this.lowerBound(key, revision, prefixLength);
    if (nextIntervalIndex > 0) {
      const version = this.#findInInterval(nextIntervalIndex - 1, key, revision);
      if (version !== undefined) return version;
    }

    // All entries of the searched interval come before (key, revision), so only the first entry of the next interval
    // can match.
    return nextIntervalIndex < this.restartCount ? this.#readFirstVersion(nextIntervalIndex, key) : undefined;
  }

  /** Returns the number of intervals that begin before (key, revision), using a binary search in [from, to). */
  lowerBound(key: string, revision: number, prefixLength: number, from = 0, to: number = this.restartCount): number {
    let low = from;
    let high = to;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#intervalStartsBefore(middle, key, revision, prefixLength)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /**
   * Returns the interval at which a scan from `start` must begin. The first key at or after `start` is in that interval
   * or in the next one.
   */
  findInterval(start: string): number {
    return Math.max(0, this.lowerBound(start, Number.MAX_SAFE_INTEGER, 0) - 1);
  }

  /**
   * Decodes the versions in the intervals from `firstInterval` to `lastInterval`, inclusive. Once a key has a version
   * at or below `revision`, its older ones are skipped, unless they are large.
   */
  decodeVersions(firstInterval = 0, lastInterval: number = this.restartCount - 1, revision = 0): readonly Version[] {
    const end = this.#readIntervalEnd(lastInterval);
    const keyStarts: number[] = [];
    const keyLengths: number[] = [];
    const tailBounds: number[] = [];
    let entryOffset = this.#readRestartOffset(firstInterval);
    let keyStart = 0;
    let keyLength = 0;
    let keyBufferLength = 0;
    let isKeyResolved = false;

    while (entryOffset < end) {
      this.#position = entryOffset;
      const sharedLength = this.#readVarint();
      const suffixLength = this.#readVarint();
      const tailLength = this.#readVarint();
      const suffixOffset = this.#position;
      const nextOffset = suffixOffset + suffixLength + tailLength;
      // The comparison is negated so that it also rejects NaN, which an overlong varint can produce.
      if (!(nextOffset <= end) || sharedLength > keyLength) {
        throw this.#createError(entryOffset, 'an entry is out of bounds');
      }
      entryOffset = nextOffset;

      // The first entry of an interval spells out its key, even if that is the key of the entry before it.
      const isSameKey =
        tailBounds.length > 0 &&
        sharedLength + suffixLength === keyLength &&
        this.#matchesKeyBuffer(suffixOffset, keyStart + sharedLength, suffixLength);
      if (isSameKey && isKeyResolved && tailLength < SKIPPED_BYTES_MAX) continue;
      this.#position = suffixOffset + suffixLength;
      isKeyResolved = this.#readVarint() <= revision;

      if (!isSameKey) {
        const neededLength = keyBufferLength + sharedLength + suffixLength;
        if (neededLength > keyBuffer.length) growKeyBuffer(neededLength);
        const keyBytes = keyBuffer;
        for (let i = 0; i < sharedLength; i++) keyBytes[keyBufferLength + i] = keyBytes[keyStart + i] ?? 0;
        for (let i = 0; i < suffixLength; i++) {
          keyBytes[keyBufferLength + sharedLength + i] = this.#bytes[suffixOffset + i] ?? 0;
        }
        keyStart = keyBufferLength;
        keyLength = sharedLength + suffixLength;
        keyBufferLength += keyLength;
      }
      keyStarts.push(keyStart);
      keyLengths.push(keyLength);
      tailBounds.push(suffixOffset + suffixLength, nextOffset);
    }

    const text = keyBuffer.toString('latin1', 0, keyBufferLength);
    return keyStarts.map((start, i) => {
      const key = text.slice(start, start + (keyLengths[i] ?? 0));
      return this.#decodeVersion(key, tailBounds[2 * i] ?? 0, tailBounds[2 * i + 1] ?? 0);
    });
  }

  #matchesKeyBuffer(offset: number, bufferOffset: number, length: number): boolean {
    for (let i = 0; i < length; i++) {
      if (this.#bytes[offset + i] !== keyBuffer[bufferOffset + i]) return false;
    }
    return true;
  }

  /** Returns the first key of an interval. */
  readFirstKey(interval: number): string {
    const length = this.#seekFirstKey(interval);
    return toLatin1(this.#bytes.subarray(this.#position, this.#position + length));
  }

  /** Decodes the handles of an index block, in order. */
  decodeHandles(): readonly BlockHandle[] {
    const handles: BlockHandle[] = [];
    for (let interval = 0; interval < this.restartCount; interval++) {
      const firstKeyLength = this.#seekFirstKey(interval);
      this.#position += firstKeyLength;
      this.#readVarint();
      const offset = this.#readVarint();
      const bytes = this.#readVarint();

      if (this.#position !== this.#readIntervalEnd(interval)) {
        throw this.#createError(this.#position, 'an entry is out of bounds');
      }
      handles.push({ offset, bytes });
    }
    return handles;
  }

  /** Searches one interval, whose first entry comes before (key, revision). */
  #findInInterval(interval: number, key: string, revision: number): Version | undefined {
    const bytes = this.#bytes;
    const end = this.#readIntervalEnd(interval);
    let entryOffset = this.#readRestartOffset(interval);

    /*
     * `matchedLength` is the length of the common prefix of `key` and the previous entry, which sorts before `key`. An
     * entry that shares a longer prefix with the previous entry also sorts before `key`, and one that shares a shorter
     * prefix sorts after it. Only an entry that shares exactly `matchedLength` bytes must be compared.
     */
    let matchedLength = 0;
    while (entryOffset < end) {
      this.#position = entryOffset;
      const sharedLength = this.#readVarint();
      const suffixLength = this.#readVarint();
      const tailLength = this.#readVarint();
      const suffixOffset = this.#position;
      const nextOffset = suffixOffset + suffixLength + tailLength;
      if (!(nextOffset <= end)) throw this.#createError(entryOffset, 'an entry is out of bounds');

      if (sharedLength < matchedLength) return undefined;
      if (sharedLength === matchedLength) {
        const lengthMax = Math.min(suffixLength, key.length - matchedLength);
        let i = 0;
        while (i < lengthMax && bytes[suffixOffset + i] === key.charCodeAt(matchedLength + i)) i++;
        matchedLength += i;
        if (i < suffixLength) {
          const isPastKey =
            matchedLength === key.length || (bytes[suffixOffset + i] ?? 0) > key.charCodeAt(matchedLength);
          if (isPastKey) return undefined;
        } else if (matchedLength === key.length) {
          this.#position = suffixOffset + suffixLength;
          const entryRevision = this.#readVarint();
          if (entryRevision <= revision) return this.#decodeVersion(key, suffixOffset + suffixLength, nextOffset);
        }
      }
      entryOffset = nextOffset;
    }
    return undefined;
  }

  /** Returns the first version of an interval, if it belongs to `key`. */
  #readFirstVersion(interval: number, key: string): Version | undefined {
    const length = this.#seekFirstKey(interval);
    if (length !== key.length || this.#compareKeyAt(this.#position, length, key, 0) !== 0) return undefined;
    const tailOffset = this.#position + length;
    this.#position = this.#readRestartOffset(interval);
    this.#readVarint();
    this.#readVarint();
    return this.#decodeVersion(key, tailOffset, tailOffset + this.#readVarint());
  }

  #intervalStartsBefore(interval: number, key: string, revision: number, prefixLength: number): boolean {
    const length = this.#seekFirstKey(interval);
    const start = this.#position;
    const order = this.#compareKeyAt(start, length, key, prefixLength);
    if (order !== 0) return order < 0;
    this.#position = start + length;
    return this.#readVarint() > revision;
  }

  /**
   * Compares the stored key at offset `start` with `key`. It skips the first `prefixLength` characters, which are known
   * to be equal.
   */
  #compareKeyAt(start: number, length: number, key: string, prefixLength: number): number {
    const bytes = this.#bytes;
    const lengthMax = Math.min(length, key.length);
    for (let i = prefixLength; i < lengthMax; i++) {
      const difference = (bytes[start + i] ?? 0) - key.charCodeAt(i);
      if (difference !== 0) return difference;
    }
    return length - key.length;
  }

  /** Moves `#position` to the first key of an interval, and returns the length of that key. */
  #seekFirstKey(interval: number): number {
    const entryOffset = this.#readRestartOffset(interval);
    this.#position = entryOffset;
    const sharedLength = this.#readVarint();
    const length = this.#readVarint();
    const tailLength = this.#readVarint();
    if (sharedLength !== 0 || !(this.#position + length + tailLength <= this.#entriesEnd)) {
      throw this.#createError(entryOffset, 'an entry is out of bounds');
    }
    return length;
  }

  /**
   * Decodes a version from the tail of its entry, which is everything after the key. The tail lies between `start` and
   * `end`.
   */
  #decodeVersion(key: string, start: number, end: number): Version {
    const bytes = this.#bytes;
    this.#position = start;
    const revision = this.#readVarint();
    const flags = bytes[this.#position++] ?? 0;

    let createRevision = 0;
    let version = 0;
    if ((flags & ENTRY_FLAGS.firstPut) !== 0) {
      createRevision = revision;
      version = 1;
    } else if ((flags & ENTRY_FLAGS.tombstone) === 0) {
      createRevision = this.#readVarint();
      version = this.#readVarint();
    }

    const subRevision = (flags & ENTRY_FLAGS.subRevision) === 0 ? 0 : this.#readVarint();
    let lease = 0n;
    if ((flags & ENTRY_FLAGS.lease) !== 0) {
      lease = readInt64(bytes, this.#position);
      this.#position += 8;
    }

    const length = end - this.#position;
    if (!(length >= 0) || flags > ALL_FLAGS) throw this.#createError(start, 'a version is out of bounds');
    return {
      key,
      revision,
      subRevision,
      createRevision,
      version,
      lease,
      value: readLatin1(bytes, this.#position, end),
    };
  }

  #readRestartOffset(index: number): number {
    const start = readUint32At(this.#bytes, this.#entriesEnd + 4 * index);
    if (start >= this.#entriesEnd) throw this.#createError(this.#entriesEnd, 'a restart point is out of bounds');
    return start;
  }

  #readIntervalEnd(interval: number): number {
    return interval + 1 < this.restartCount ? this.#readRestartOffset(interval + 1) : this.#entriesEnd;
  }

  /** Reads a varint. Past the end of the block it reads zeros, so callers must check the position afterwards. */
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

function growKeyBuffer(bytes: number): void {
  const larger = Buffer.alloc(bytes * 2);
  keyBuffer.copy(larger);
  keyBuffer = larger;
}

function readInt64(bytes: Uint8Array, position: number): bigint {
  return position + 8 <= bytes.length
    ? new DataView(bytes.buffer, bytes.byteOffset + position, 8).getBigInt64(0, true)
    : 0n;
}
