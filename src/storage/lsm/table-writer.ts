/**
 * Writes tables: immutable sorted files of versions. This is version 1 of the format. All integers are little-endian:
 *
 * ```text
 * file        data block 0 … data block n-1, filter block, index block, properties block, footer (without gaps)
 * block       content, kind (1 byte: 1 data, 2 filter, 3 index, 4 properties), CRC-32 (4) of content and kind;
 *             the CRC is seeded with the block's offset in the file (mod 2^32), so that the position is checked too
 * varint      seven bits per byte, least significant first; the top bit is set if more bytes follow
 * ```
 *
 * Data and index blocks hold entries, then restart points:
 *
 * ```text
 * content     entry…, offset of each restart point in the block (4 each), number of restart points (4)
 * entry       shared varint, unshared varint, tail length varint, the last `unshared` bytes of the key, tail
 * ```
 *
 * The key begins with the first `shared` bytes of the previous key. `shared` is 0 at a restart point, which is every
 * 16th entry of a data block and every entry of an index block. Each byte of a key is one latin-1 character. Entries
 * are sorted by key, then by descending revision.
 *
 * ```text
 * data tail   revision varint, flags (1), [create revision varint, count of puts varint], [sub-revision varint],
 *             [lease, 8], value
 *             flag 1: tombstone; flag 2: first put of the key (create revision = revision, count = 1); both omit these two
 *             flag 4: the sub-revision is stored; flag 8: the lease is stored; a field that is not stored is 0
 * index tail  revision varint, offset varint, length varint of a data block; key and revision are those of that block's last entry
 * filter      see bloom.ts
 * properties  varints: data blocks, versions, obsolete versions, lowest revision, highest revision; then first and last key,
 *             each as length varint and bytes; all of these are checked against the manifest
 * footer      offset of the filter block (8), of the index block (8), of the properties block (8), length of the file (8),
 *             format version (4), CRC-32 (4) of the footer so far, seeded with the footer's offset, "OXIDESST" (8)
 * ```
 *
 * A file is an orphan until the manifest lists it. The caller syncs the directory.
 */

import { assert } from '../../lib/assert.ts';
import { fromLatin1, writeUint64 } from '../../lib/bytes.ts';
import { StorageError } from '../../lib/errors.ts';
import { crc32 } from '../checksum.ts';
import { readFreeBytes, removeQuietly, discardUnfinishedFile } from '../files.ts';
import type { File, FileSystem } from '../fs.ts';
import { PAUSE, type Version } from '../version-engine.ts';
import { BlockBuilder } from './block-builder.ts';
import { BLOCK_BYTES_MAX, BLOCK_KINDS, type BlockKind, TRAILER_BYTES, computeBlockChecksum } from './block.ts';
import { BloomBuilder } from './bloom.ts';
import { PROPERTIES_CODEC, type Run, type TableMeta, PropertiesCollector, getTablePath } from './table-format.ts';

export const TABLE_FORMAT = 1;

export const FOOTER_BYTES = 48;

/** The last eight bytes of every table. */
export const TABLE_MAGIC: Uint8Array = fromLatin1('OXIDESST');

/** A generous estimate of the size of an entry and its restart point, excluding the key and value. */
const ENTRY_OVERHEAD_BYTES = 40;

/** Up to this many bytes are buffered for one write call. */
const CHUNK_BYTES = 256 * 1024;
const INITIAL_CHUNK_BYTES = 8 * 1024;

/** A table is synced each time this many bytes have been written, so that its final sync is short. */
const SYNC_INTERVAL_BYTES = 2 * 1024 * 1024;

/** These limits keep one step to about a millisecond. */
const VERSIONS_PER_STEP = 512;
const BYTES_PER_STEP = 256 * 1024;

/**
 * Writes a run to tables, in short steps. A {@link PAUSE} in the run ends a step. A table may slightly exceed
 * `tableBytesMax`. If the generator fails or is aborted, it removes its files.
 *
 * @returns the metadata of the tables. The files are synced, but the caller must still sync the directory.
 */
export function* writeTables(
  fs: FileSystem,
  run: Run,
  settings: Omit<TableWriterOptions, 'fs' | 'fileNumber'> & {
    readonly firstNumber: number;
    readonly lastNumber: number;
    readonly tableBytesMax: number;
    /**
     * When free space drops below this limit, the write fails as if the disk were full, to leave space for other
     * writes.
     */
    readonly freeBytesMin?: number;
  },
): Generator<undefined, readonly TableMeta[]> {
  const { firstNumber, lastNumber, tableBytesMax, freeBytesMin = 0, ...options } = settings;
  const { directory } = options;
  const metas: TableMeta[] = [];
  let writer: TableFileWriter | undefined;
  let lastKey: string | undefined;
  let versionsInStep = 0;
  let stepStartBytes = 0;
  let isDone = false;

  try {
    for (const version of run) {
      if (version === PAUSE) {
        yield undefined;
        continue;
      }

      // All versions of a key must be in the same table, because a reader reads only one table per level, except in
      // level 0.
      if (writer !== undefined && writer.estimatedBytes >= tableBytesMax && version.key !== lastKey) {
        metas.push(writer.finish());
        writer = undefined;
      }
      if (writer === undefined) {
        const number = firstNumber + metas.length;
        if (number > lastNumber) {
          throw new StorageError(
            `Cannot write to "${directory}": the output needs more file numbers than were reserved`,
          );
        }
        writer = new TableFileWriter({ ...options, fs, fileNumber: number });
        stepStartBytes = 0;
      }

      writer.add(version);
      lastKey = version.key;
      versionsInStep += 1;
      if (versionsInStep < VERSIONS_PER_STEP && writer.estimatedBytes - stepStartBytes < BYTES_PER_STEP) continue;

      if (freeBytesMin > 0 && readFreeBytes(fs, directory) < freeBytesMin) {
        const message = `Cannot write to "${directory}": the remaining disk space is reserved for other writes`;
        throw new StorageError(message, { cause: { code: 'ENOSPC' } });
      }
      yield undefined;
      versionsInStep = 0;
      stepStartBytes = writer.estimatedBytes;
    }

    if (writer !== undefined) metas.push(writer.finish());
    isDone = true;
    return metas;
  } finally {
    if (!isDone) {
      writer?.abort();
      for (const { fileNumber } of metas) removeQuietly(fs, getTablePath(directory, fileNumber));
    }
  }
}

interface TableWriterOptions {
  readonly fs: FileSystem;
  readonly directory: string;
  /** The number in the name of the file, which must not exist yet. */
  readonly fileNumber: number;
  readonly blockBytes: number;
  readonly bloomBitsPerKey: number;
  /** A temporary file is not needed after a restart, so it is not synced. */
  readonly isTemporary?: boolean;
}

/** Writes a table. After an error the caller must call {@link abort}. */
export class TableFileWriter {
  readonly #options: TableWriterOptions;
  readonly #path: string;
  readonly #output: BufferedOutput;
  readonly #dataBlock: BlockBuilder;
  readonly #indexBlock = new BlockBuilder(4096, 1);
  readonly #bloom: BloomBuilder;
  readonly #collector = new PropertiesCollector();
  #blockCount = 0;
  #isOpen = true;

  /** Creates the file. Throws {@link StorageError}. */
  constructor(options: TableWriterOptions) {
    assert(options.blockBytes >= 64, 'blockBytes must be at least 64');
    assert(options.blockBytes <= BLOCK_BYTES_MAX || options.isTemporary === true, 'blockBytes is too large');
    this.#options = options;
    this.#path = getTablePath(options.directory, options.fileNumber);
    this.#dataBlock = new BlockBuilder(options.blockBytes + 4096);
    this.#bloom = new BloomBuilder(options.bloomBitsPerKey);
    this.#output = new BufferedOutput(options.fs.open(this.#path, 'create'), options.isTemporary !== true);
  }

  /** The estimated size of the table so far. */
  get estimatedBytes(): number {
    const blockBytes = this.#dataBlock.isEmpty ? 0 : this.#dataBlock.byteLength;
    return this.#output.length + blockBytes + this.#indexBlock.byteLength + this.#bloom.estimatedBytes + FOOTER_BYTES;
  }

  /** Adds the next version, in the order of a {@link Run}. */
  add(version: Version): void {
    assert(this.#isOpen, 'The table is finished or aborted');
    const { key, revision } = version;
    const { lastVersion } = this.#collector;
    const isTombstone = version.version === 0;
    assert(
      revision >= 1 && version.createRevision <= revision,
      'The revision of a version must be positive, and not below its create revision',
    );
    assert(
      !isTombstone || (version.value.length === 0 && version.createRevision === 0),
      'A tombstone must have no value and no create revision',
    );

    const isInOrder = this.#collector.add(version);
    assert(isInOrder, 'Versions must be added in sorted order');
    if (lastVersion?.key !== key) this.#bloom.add(key);

    // The block is ended before it would exceed `blockBytes`. Blocks then fit into buffers of one size, which the cache
    // can reuse. Readers rely on this too: a much larger block has only one version (table-index.ts).
    if (lastVersion !== undefined && !this.#dataBlock.isEmpty) {
      const freeBytes = this.#options.blockBytes - this.#dataBlock.byteLength - ENTRY_OVERHEAD_BYTES;
      if (key.length + version.value.length > freeBytes) this.#endBlock(lastVersion);
    }
    this.#dataBlock.add(version);
  }

  /**
   * Writes the remaining blocks and the footer, and makes the file durable. The caller syncs the directory. There must
   * be at least one version.
   */
  finish(): TableMeta {
    const { lastVersion } = this.#collector;
    assert(this.#isOpen, 'The table is finished or aborted');
    assert(lastVersion !== undefined, 'A table has at least one version');
    if (!this.#dataBlock.isEmpty) this.#endBlock(lastVersion);

    const output = this.#output;
    const filterOffset = output.length;
    output.append(appendTrailer(this.#bloom.finish(), BLOCK_KINDS.filter, filterOffset));
    const indexOffset = output.length;
    output.append(this.#indexBlock.finish(BLOCK_KINDS.index, indexOffset));
    const propertiesOffset = output.length;
    const properties = this.#collector.getProperties();
    const content = PROPERTIES_CODEC.encode({ blockCount: this.#blockCount, ...properties });
    output.append(appendTrailer(content, BLOCK_KINDS.properties, propertiesOffset));
    output.append(encodeFooter(filterOffset, indexOffset, propertiesOffset, output.length));

    const crc = output.finish();
    this.#isOpen = false;
    return { fileNumber: this.#options.fileNumber, bytes: output.length, crc32: crc, ...properties };
  }

  abort(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    discardUnfinishedFile(this.#options.fs, this.#output, this.#path);
  }

  #endBlock(lastVersion: Version): void {
    const offset = this.#output.length;
    const bytes = this.#dataBlock.finish(BLOCK_KINDS.data, offset);
    this.#indexBlock.addIndexEntry(lastVersion.key, lastVersion.revision, offset, bytes.length);
    this.#blockCount++;
    this.#output.append(bytes);
  }
}

/** Writes the file sequentially, in large pieces. */
class BufferedOutput {
  readonly #file: File;
  readonly #shouldSync: boolean;
  /**
   * The buffer gets its full size only when a table needs it. V8 collects its whole heap once enough bytes have been
   * allocated for buffers, which would dominate the cost of writing many small tables.
   */
  #chunk: Uint8Array = Buffer.allocUnsafeSlow(INITIAL_CHUNK_BYTES);
  #chunkLength = 0;
  #writtenBytes = 0;
  #syncedBytes = 0;
  #crc32 = 0;

  constructor(file: File, shouldSync: boolean) {
    this.#file = file;
    this.#shouldSync = shouldSync;
  }

  get length(): number {
    return this.#writtenBytes + this.#chunkLength;
  }

  append(bytes: Uint8Array): void {
    if (this.#chunkLength + bytes.length > CHUNK_BYTES) this.#flush();
    if (bytes.length > CHUNK_BYTES) {
      this.#write(bytes);
      return;
    }

    if (this.#chunkLength + bytes.length > this.#chunk.length) this.#growChunk();
    this.#chunk.set(bytes, this.#chunkLength);
    this.#chunkLength += bytes.length;
  }

  /** Syncs the file unless it is temporary, closes it, and returns its checksum. */
  finish(): number {
    this.#flush();
    if (this.#shouldSync) this.#file.sync();
    this.#file.close();
    return this.#crc32;
  }

  close(): void {
    this.#file.close();
  }

  #growChunk(): void {
    const fullChunk = Buffer.allocUnsafeSlow(CHUNK_BYTES);
    fullChunk.set(this.#chunk);
    this.#chunk = fullChunk;
  }

  #flush(): void {
    if (this.#chunkLength > 0) this.#write(this.#chunk.subarray(0, this.#chunkLength));
    this.#chunkLength = 0;
  }

  #write(bytes: Uint8Array): void {
    this.#crc32 = crc32(bytes, 0, bytes.length, this.#crc32);
    this.#file.write(bytes, this.#writtenBytes);
    this.#writtenBytes += bytes.length;
    if (!this.#shouldSync || this.#writtenBytes - this.#syncedBytes < SYNC_INTERVAL_BYTES) return;
    this.#file.sync();
    this.#syncedBytes = this.#writtenBytes;
  }
}

/** Returns a block that consists of `content` and its trailer. */
function appendTrailer(content: Uint8Array, kind: BlockKind, offset: number): Uint8Array {
  const block = new Uint8Array(content.length + TRAILER_BYTES);
  block.set(content);
  block[content.length] = kind;
  const checksum = computeBlockChecksum(block, 0, content.length + 1, offset);
  new DataView(block.buffer).setUint32(content.length + 1, checksum, true);
  return block;
}

function encodeFooter(
  filterOffset: number,
  indexOffset: number,
  propertiesOffset: number,
  footerOffset: number,
): Uint8Array {
  const bytes = new Uint8Array(FOOTER_BYTES);
  const view = new DataView(bytes.buffer);
  writeUint64(view, 0, filterOffset);
  writeUint64(view, 8, indexOffset);
  writeUint64(view, 16, propertiesOffset);
  writeUint64(view, 24, footerOffset + FOOTER_BYTES);
  view.setUint32(32, TABLE_FORMAT, true);
  view.setUint32(36, computeBlockChecksum(bytes, 0, 36, footerOffset), true);
  bytes.set(TABLE_MAGIC, 40);
  return bytes;
}
