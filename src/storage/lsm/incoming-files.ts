/**
 * The files of a checkpoint that is being received from a peer. The state file and the tables are written under their
 * final names, so that installing the checkpoint takes one edit of the manifest and no renames.
 *
 * The header is saved as `incoming-<index>-<term>-<bytes>-<crc32>-000123.header`. Here 000123 is the number of the
 * state file. The tables take the following numbers, in the order in which the header lists them.
 */

import { at } from '../../lib/assert.ts';
import { type SnapshotIdentity, formatIncomingPrefix } from '../checkpoint.ts';
import { readFile } from '../files.ts';
import type { FileSystem } from '../fs.ts';
import { FIXED_HEADER_BYTES, type StreamHeader, decodeHeader } from './checkpoint-stream.ts';
import { getStatePath } from './file-names.ts';
import { iterateTables } from './levels.ts';
import { getTablePath } from './table-format.ts';
import type { TreeState } from './tree-state.ts';

/** An incoming checkpoint whose header is complete. */
export interface IncomingFiles {
  /** The name of the header file, without its directory. */
  readonly headerName: string;
  readonly identity: SnapshotIdentity;
  readonly header: StreamHeader;
  readonly headerBytes: number;
  /** The checkpoint's files have the numbers from `firstNumber` up to, but not including, `nextFileNumber`. */
  readonly firstNumber: number;
  readonly nextFileNumber: number;
}

const HEADER_NAME_PATTERN = /^incoming-(\d{20})-(\d+)-(\d+)-([0-9a-f]{8})-(\d{6,})\.header$/;

export function formatHeaderName(identity: SnapshotIdentity, firstNumber: number): string {
  return `${formatIncomingPrefix(identity)}-${String(firstNumber).padStart(6, '0')}.header`;
}

/** Returns the paths of an incoming checkpoint's files, in the order in which they are sent. */
export function listIncomingPaths(directory: string, { header, firstNumber }: IncomingFiles): readonly string[] {
  const tablePaths = header.tables.map((_, i) => getTablePath(directory, firstNumber + 1 + i));
  return [getStatePath(directory, firstNumber), ...tablePaths];
}

/**
 * Finds the incoming checkpoints whose transfer can be resumed. It skips those that are installed, outdated or damaged.
 */
export function findIncomingFiles(fs: FileSystem, directory: string, state: TreeState): readonly IncomingFiles[] {
  const usedNumbers = new Set<number>();
  for (const { meta } of iterateTables(state.levels)) usedNumbers.add(meta.fileNumber);
  if (state.checkpoint !== undefined) usedNumbers.add(state.checkpoint.fileNumber);

  const resumable: IncomingFiles[] = [];
  for (const name of fs.list(directory)) {
    const incoming = readIncomingHeader(fs, directory, name);
    if (incoming === undefined || incoming.identity.index <= (state.checkpoint?.index ?? -1)) continue;

    let areNumbersFree = true;
    for (let number = incoming.firstNumber; number < incoming.nextFileNumber; number++) {
      if (usedNumbers.has(number)) areNumbersFree = false;
    }
    if (!areNumbersFree) continue;

    for (let number = incoming.firstNumber; number < incoming.nextFileNumber; number++) usedNumbers.add(number);
    resumable.push(incoming);
  }
  return resumable;
}

function readIncomingHeader(fs: FileSystem, directory: string, headerName: string): IncomingFiles | undefined {
  const parts = HEADER_NAME_PATTERN.exec(headerName);
  if (parts === null) return undefined;
  const identity: SnapshotIdentity = {
    index: Number(parts[1]),
    term: Number(parts[2]),
    totalBytes: Number(parts[3]),
    crc32: Number.parseInt(at(parts, 4), 16),
  };
  const firstNumber = Number(parts[5]);
  if (formatHeaderName(identity, firstNumber) !== headerName) return undefined;

  const bytes = readFile(fs, `${directory}/${headerName}`);
  if (bytes.length < FIXED_HEADER_BYTES) return undefined;
  const decoded = decodeHeader(bytes, identity);
  if (decoded.kind !== 'header') return undefined;

  const { header } = decoded;
  const nextFileNumber = firstNumber + 1 + header.tables.length;
  return { headerName, identity, header, headerBytes: bytes.length, firstNumber, nextFileNumber };
}
