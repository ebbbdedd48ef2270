/** Reads and validates the parts of a table that follow its data: filter, index, properties and footer. */

import { equalBytes, readUint64, createView, formatHex32 } from '../../lib/bytes.ts';
import { StorageError } from '../../lib/errors.ts';
import { describeOtherFormat } from '../files.ts';
import type { File } from '../fs.ts';
import {
  BLOCK_KINDS,
  Block,
  type BlockHandle,
  type BlockKind,
  computeBlockChecksum,
  createDamageError,
  createCorruptionError,
  verifyAndStripTrailer,
} from './block.ts';
import { isValidFilter } from './bloom.ts';
import { PROPERTIES_CODEC, type TableMeta, type TableProperties } from './table-format.ts';
import { TableIndex } from './table-index.ts';
import { FOOTER_BYTES, TABLE_FORMAT, TABLE_MAGIC } from './table-writer.ts';

interface Footer {
  readonly filterOffset: number;
  readonly indexOffset: number;
  readonly propertiesOffset: number;
  readonly footerOffset: number;
}

/** Each block has a checksum of its own, and is checked when it is decoded. Both throw {@link CorruptionError}. */
interface MetaBlocks {
  readonly decodeFilter: () => Uint8Array;
  readonly decodeIndex: () => TableIndex;
}

/** Reads the blocks between the data and the footer. They are adjacent, so one read fetches them all. */
export function readMetaBlocks(file: File, path: string, meta: TableMeta): MetaBlocks {
  const size = file.size();
  if (size !== meta.bytes) throw createDamageError(path, size, `it has ${size} bytes, expected ${meta.bytes}`);

  const { filterOffset, indexOffset, propertiesOffset, footerOffset } = readFooter(file, path, size);
  const length = footerOffset - filterOffset;
  const rawBytes = checkLength(file.read(filterOffset, length), path, filterOffset, length);
  function extractBlock(kind: BlockKind, start: number, end: number): Uint8Array {
    return verifyAndStripTrailer(rawBytes.subarray(start - filterOffset, end - filterOffset), kind, path, start);
  }

  function decodeFilter(): Uint8Array {
    const filter = extractBlock(BLOCK_KINDS.filter, filterOffset, indexOffset);
    if (!isValidFilter(filter)) throw createCorruptionError(path, filterOffset, 'its Bloom filter is invalid');
    return filter;
  }

  function decodeIndex(): TableIndex {
    const properties = PROPERTIES_CODEC.decodeIfValid(
      extractBlock(BLOCK_KINDS.properties, propertiesOffset, footerOffset),
    );
    if (properties === undefined) {
      throw createCorruptionError(path, propertiesOffset, 'its properties block is invalid');
    }

    const block = new Block(extractBlock(BLOCK_KINDS.index, indexOffset, propertiesOffset), path, indexOffset);
    const index = new TableIndex(block, properties);
    checkHandles(index.handles, filterOffset, path, indexOffset);
    checkProperties({ blockCount: index.handles.length, ...meta }, properties, path, propertiesOffset);
    return index;
  }
  return { decodeFilter, decodeIndex };
}

/** Returns the result of a read, or throws {@link CorruptionError} if it is too short. */
export function checkLength(bytes: Uint8Array, path: string, offset: number, length: number): Uint8Array {
  if (bytes.length === length) return bytes;
  throw createDamageError(path, offset, `only ${bytes.length} of ${length} bytes could be read`);
}

/** Reads the footer. Throws {@link CorruptionError} for damage, {@link StorageError} for an unknown format. */
function readFooter(file: File, path: string, size: number): Footer {
  const footerOffset = size - FOOTER_BYTES;
  if (footerOffset <= 0) throw createDamageError(path, 0, `it has only ${size} bytes`);
  const bytes = file.read(footerOffset, FOOTER_BYTES);
  if (bytes.length !== FOOTER_BYTES) throw createDamageError(path, footerOffset, 'its footer is cut off');
  if (!equalBytes(bytes.subarray(40), TABLE_MAGIC)) {
    throw createDamageError(path, footerOffset + 40, 'it does not end with the magic bytes of a table');
  }

  const view = createView(bytes);
  const expected = view.getUint32(36, true);
  const actual = computeBlockChecksum(bytes, 0, 36, footerOffset);
  if (actual !== expected) {
    throw createDamageError(
      path,
      footerOffset,
      `checksum of the footer is ${formatHex32(actual)}, expected ${formatHex32(expected)}`,
    );
  }

  const format = view.getUint32(32, true);
  if (format !== TABLE_FORMAT) {
    throw new StorageError(`Cannot open table "${path}": ${describeOtherFormat(format, TABLE_FORMAT)}`);
  }

  const filterOffset = readUint64(view, 0);
  const indexOffset = readUint64(view, 8);
  const propertiesOffset = readUint64(view, 16);
  const isOrdered = filterOffset < indexOffset && indexOffset < propertiesOffset && propertiesOffset < footerOffset;
  if (!isOrdered || readUint64(view, 24) !== size) {
    throw createCorruptionError(path, footerOffset, 'the offsets or the file size in its footer are invalid');
  }
  return { filterOffset, indexOffset, propertiesOffset, footerOffset };
}

/** Checks that the data blocks fill the file from its start to the filter. Throws {@link CorruptionError}. */
function checkHandles(handles: readonly BlockHandle[], filterOffset: number, path: string, indexOffset: number): void {
  let expectedOffset = 0;
  for (const { offset, bytes } of handles) {
    if (offset !== expectedOffset) throw createCorruptionError(path, indexOffset, 'its data blocks are not contiguous');
    expectedOffset += bytes;
  }
  if (expectedOffset !== filterOffset) {
    throw createCorruptionError(path, indexOffset, 'its data blocks do not end where the filter block begins');
  }
}

/**
 * Throws {@link CorruptionError} if the properties differ, which means that the file is not the one that the manifest
 * describes.
 */
export function checkProperties(
  expected: TableProperties,
  actual: TableProperties,
  path: string,
  offset: number,
): void {
  const names = [
    'blockCount',
    'versionCount',
    'obsoleteCount',
    'revisionMin',
    'revisionMax',
    'firstKey',
    'lastKey',
  ] as const;

  for (const name of names) {
    if (actual[name] === expected[name]) continue;
    const reason = `${name} is ${JSON.stringify(actual[name])}, expected ${JSON.stringify(expected[name])}`;
    throw createCorruptionError(path, offset, reason);
  }
}
