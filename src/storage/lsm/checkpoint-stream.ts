/**
 * The format in which a checkpoint is sent to a peer: a header, then the files.
 *
 * ```text
 * offset  size  field
 * 0       8     "OXIDECKP"
 * 8       4     format, u32; all integers are little-endian
 * 12      4     length n of the JSON
 * 16      4     CRC-32 of the preceding 16 bytes and of the JSON
 * 20      n     JSON: position, size and checksum of the state file, tables with their levels
 * 20+n          the state file, then the tables in the order of the header
 * ```
 *
 * The checksum of the whole stream can be computed from the header alone. The receiver assigns its own file numbers.
 */

import { assert } from '../../lib/assert.ts';
import { concatBytes, equalBytes, fromLatin1, decodeUtf8, encodeUtf8, formatHex32 } from '../../lib/bytes.ts';
import { crc32Combine } from '../../lib/crc32.ts';
import { StorageError } from '../../lib/errors.ts';
import { type Validator, tryValidate, expectNatural, parseJson, expectFields } from '../../lib/validate.ts';
import type { SnapshotIdentity } from '../checkpoint.ts';
import { crc32 } from '../checksum.ts';
import { describeOtherFormat } from '../files.ts';
import type { VerifyResult } from '../snapshot-file.ts';
import { EMPTY_LEVELS, type LevelTable, iterateTables, applyLevelsEdit } from './levels.ts';
import { TABLES_VALIDATOR, type TreeState } from './tree-state.ts';

/**
 * The format version that this program sends, and the newest that it accepts. It must change whenever the table format
 * does.
 */
const STREAM_FORMAT = 2;

/** The size of the fixed part of the header. */
export const FIXED_HEADER_BYTES = 20;

/** A larger header is rejected. A header of this size describes several hundred thousand tables. */
const STREAM_HEADER_BYTES_MAX: number = 64 * 1024 * 1024;

const MAGIC: Uint8Array = fromLatin1('OXIDECKP');

export interface StreamFile {
  readonly bytes: number;
  readonly crc32: number;
}

export interface StreamHeader {
  readonly index: number;
  readonly term: number;
  readonly stateFile: StreamFile;
  /** The tables are listed under the sender's file numbers. The receiver renumbers them. */
  readonly tables: readonly LevelTable[];
}

const HEADER_VALIDATOR: Validator<StreamHeader> = expectFields({
  index: expectNatural(),
  term: expectNatural(),
  stateFile: expectFields({ bytes: expectNatural(1), crc32: expectNatural(0, 0xffff_ffff) }),
  tables: TABLES_VALIDATOR,
});

export type HeaderRejection = Extract<VerifyResult, { readonly kind: 'damaged' | 'otherFormat' }>;

/** Builds and encodes the header for the checkpoint of a tree. */
export function encodeHeader(tree: TreeState): { readonly header: StreamHeader; readonly bytes: Uint8Array } {
  const { checkpoint, levels } = tree;
  assert(checkpoint !== undefined, 'Expected the tree to have a checkpoint');

  const { index, term } = checkpoint;
  const stateFile = { bytes: checkpoint.bytes, crc32: checkpoint.crc32 };
  const header = { index, term, stateFile, tables: [...iterateTables(levels)] };
  const json = encodeUtf8(JSON.stringify(header));
  if (json.length > STREAM_HEADER_BYTES_MAX) {
    throw new StorageError(`Cannot send a checkpoint: its header has ${json.length} bytes, over the limit`);
  }

  const fixedHeader = new Uint8Array(FIXED_HEADER_BYTES);
  const view = new DataView(fixedHeader.buffer);
  fixedHeader.set(MAGIC);
  view.setUint32(8, STREAM_FORMAT, true);
  view.setUint32(12, json.length, true);
  view.setUint32(16, computeHeaderChecksum(fixedHeader, json), true);
  return { header, bytes: concatBytes([fixedHeader, json]) };
}

/** Lists the files of a stream in the order in which they are sent. */
export function listStreamFiles(header: StreamHeader): readonly StreamFile[] {
  return [header.stateFile, ...header.tables.map(({ meta }) => meta)];
}

/** Computes the CRC-32 of a whole stream from the checksums of its files, without reading them. */
export function computeStreamChecksum(headerBytes: Uint8Array, files: readonly StreamFile[]): number {
  let checksum = crc32(headerBytes);
  for (const file of files) checksum = crc32Combine(checksum, file.crc32, file.bytes);
  return checksum;
}

/** Reads the length of the JSON from the fixed part of the header. Returns 0 if the length is out of range. */
export function readJsonLength(fixedHeader: Uint8Array, totalBytes: number): number {
  assert(fixedHeader.length === FIXED_HEADER_BYTES, 'Expected the complete fixed part of the header');
  const bytes = new DataView(fixedHeader.buffer, fixedHeader.byteOffset, FIXED_HEADER_BYTES).getUint32(12, true);
  return bytes <= Math.min(STREAM_HEADER_BYTES_MAX, totalBytes - FIXED_HEADER_BYTES) ? bytes : 0;
}

/** Decodes a complete header. Returns a rejection if the header is invalid or does not match `identity`. */
export function decodeHeader(
  bytes: Uint8Array,
  identity: SnapshotIdentity,
): { readonly kind: 'header'; readonly header: StreamHeader } | HeaderRejection {
  // The checksum is verified first, because the fields of a damaged header cannot be trusted.
  const fixedHeader = bytes.subarray(0, FIXED_HEADER_BYTES);
  if (!equalBytes(fixedHeader.subarray(0, MAGIC.length), MAGIC)) {
    return rejectAsDamaged('it does not begin with the magic bytes of a checkpoint');
  }
  const json = bytes.subarray(FIXED_HEADER_BYTES);
  const view = new DataView(bytes.buffer, bytes.byteOffset, FIXED_HEADER_BYTES);
  const expected = view.getUint32(16, true);
  const actual = computeHeaderChecksum(fixedHeader, json);
  if (actual !== expected) {
    return rejectAsDamaged(`header checksum is ${formatHex32(actual)}, expected ${formatHex32(expected)}`);
  }

  const format = view.getUint32(8, true);
  if (format !== STREAM_FORMAT) {
    return {
      kind: 'otherFormat',
      reason: describeOtherFormat(format, STREAM_FORMAT),
    };
  }

  const header = tryValidate(HEADER_VALIDATOR, parseJson(decodeUtf8(json)));
  if (header === undefined) return rejectAsDamaged('its header has invalid fields');
  const { index, term } = header;
  if (index !== identity.index || term !== identity.term) {
    return rejectAsDamaged(`its header names another checkpoint: index ${index}, term ${term}`);
  }
  const levels = applyLevelsEdit(EMPTY_LEVELS, { added: header.tables, removed: [] });
  if (typeof levels === 'string') return rejectAsDamaged(`its list of tables is invalid: ${levels}`);

  // The header must describe exactly the stream that the sender has announced.
  const files = listStreamFiles(header);
  let totalBytes = bytes.length;
  for (const file of files) totalBytes += file.bytes;
  if (totalBytes !== identity.totalBytes) {
    return rejectAsDamaged(`its files have ${totalBytes} bytes, expected ${identity.totalBytes}`);
  }
  const checksum = computeStreamChecksum(bytes, files);
  if (checksum !== identity.crc32) {
    return rejectAsDamaged(
      `checksum of all files is ${formatHex32(checksum)}, expected ${formatHex32(identity.crc32)}`,
    );
  }
  return { kind: 'header', header };
}

function computeHeaderChecksum(fixedHeader: Uint8Array, json: Uint8Array): number {
  return crc32(json, 0, json.length, crc32(fixedHeader, 0, 16));
}

function rejectAsDamaged(reason: string): HeaderRejection {
  return { kind: 'damaged', reason };
}
