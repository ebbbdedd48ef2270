/**
 * A checkpoint that is being received from a peer (checkpoint-stream.ts). The header arrives first, and then the files,
 * which are written under the names that the tree will use (incoming-files.ts). The checkpoint has no effect until it
 * is verified and installed.
 */

import { assert, at, defined } from '../../lib/assert.ts';
import { concatBytes } from '../../lib/bytes.ts';
import { DiskDamageError } from '../../lib/errors.ts';
import { type Checkpoint, type IncomingCheckpoint, type SnapshotIdentity, sliceNewBytes } from '../checkpoint.ts';
import { removeQuietly, replaceFile } from '../files.ts';
import type { File } from '../fs.ts';
import type { SnapshotFields, VerifyResult } from '../snapshot-file.ts';
import { BlockCache } from './block-cache.ts';
import {
  type HeaderRejection,
  FIXED_HEADER_BYTES,
  type StreamHeader,
  decodeHeader,
  listStreamFiles,
  readJsonLength,
} from './checkpoint-stream.ts';
import { type IncomingFiles, listIncomingPaths, formatHeaderName } from './incoming-files.ts';
import type { LevelTable } from './levels.ts';
import { readStateFile } from './state-file.ts';
import type { TableMeta } from './table-format.ts';
import { Table } from './table.ts';
import type { StateFile } from './tree-state.ts';
import type { Tree } from './tree.ts';

const NO_BYTES = new Uint8Array(0);

interface OutputFile {
  readonly file: File;
  readonly totalBytes: number;
  writtenBytes: number;
}

/** The parts of a verified checkpoint that a tree needs to install it. */
interface VerifiedCheckpoint {
  readonly tables: readonly LevelTable[];
  readonly stateFile: StateFile;
  readonly checkpoint: Checkpoint;
  /** The header file must be removed after the installation. */
  readonly headerPath: string;
}

export class IncomingLsmCheckpoint implements IncomingCheckpoint {
  readonly identity: SnapshotIdentity;
  receivedBytes: number = 0;
  readonly #tree: Tree;
  /** The bytes received so far, while the header is incomplete. */
  #partialHeader: Uint8Array = NO_BYTES;
  #files: IncomingFiles | undefined;
  #rejection: HeaderRejection | undefined;
  /** The number of files that are complete and durable. */
  #completeFileCount = 0;
  #currentFile: OutputFile | undefined;
  #verifySteps: Generator<undefined, VerifyResult> | undefined;
  #verifyResult: VerifyResult = { kind: 'inProgress' };
  #checkpoint: Checkpoint | undefined;
  #isClosed = false;
  #areFilesTaken = false;

  /** @param files the files of an earlier attempt that is resumed, if there is one */
  constructor(tree: Tree, identity: SnapshotIdentity, files: IncomingFiles | undefined) {
    this.#tree = tree;
    this.identity = identity;
    if (files !== undefined) this.#resume(files);
  }

  get isComplete(): boolean {
    return this.receivedBytes === this.identity.totalBytes;
  }

  write(offset: number, bytes: Uint8Array): void {
    assert(!this.#isClosed, 'Cannot write to a closed checkpoint');
    let newBytes = sliceNewBytes(this, offset, bytes);
    if (newBytes.length > 0 && this.#files === undefined) newBytes = this.#writeHeader(newBytes);
    while (newBytes.length > 0) newBytes = this.#writeFile(newBytes);
  }

  verify(): VerifyResult {
    assert(this.isComplete, 'Only a complete checkpoint can be verified');
    if (this.#verifyResult.kind !== 'inProgress') return this.#verifyResult;

    this.#verifySteps ??= this.#verifyInSteps();
    try {
      const step = this.#verifySteps.next();
      if (step.done === true) this.#verifyResult = step.value;
    } catch (error) {
      if (!(error instanceof DiskDamageError)) throw error;
      this.#verifyResult = { kind: 'damaged', reason: error.message };
    }
    return this.#verifyResult;
  }

  get meta(): SnapshotFields {
    return defined(this.#checkpoint, 'a verified checkpoint').meta;
  }

  get state(): readonly string[] {
    return defined(this.#checkpoint, 'a verified checkpoint').state;
  }

  /**
   * Transfers ownership of the files to the caller, and returns what the tree needs to install them. This method may be
   * called again to retry an installation.
   */
  takeFiles(): VerifiedCheckpoint {
    const isReady = this.#areFilesTaken || !this.#isClosed;
    assert(isReady && this.#verifyResult.kind === 'valid', 'Cannot install an unverified checkpoint');

    this.#areFilesTaken = true;
    const files = defined(this.#files, 'the header of a verified checkpoint');
    this.close();

    const metas = listTableMetas(files);
    return {
      tables: files.header.tables.map((table, i) => ({ ...table, meta: at(metas, i) })),
      stateFile: getStateFile(files),
      checkpoint: defined(this.#checkpoint, 'a verified checkpoint'),
      headerPath: `${this.#tree.directory}/${files.headerName}`,
    };
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#verifySteps?.return(this.#verifyResult);
    this.#currentFile?.file.close();
    this.#partialHeader = NO_BYTES;
  }

  discard(): void {
    if (this.#isClosed) return;
    this.close();
    if (this.#files !== undefined) discardIncomingFiles(this.#tree, this.#files);
  }

  /**
   * Resumes an earlier attempt. That attempt created each file only after the previous ones were durable, so only the
   * last existing file must be received again.
   */
  #resume(files: IncomingFiles): void {
    const { fs, directory } = this.#tree;
    const paths = listIncomingPaths(directory, files);
    const firstMissingIndex = paths.findIndex((path) => !fs.exists(path));
    const presentCount = firstMissingIndex === -1 ? paths.length : firstMissingIndex;
    this.#completeFileCount = Math.max(0, presentCount - 1);

    this.#files = files;
    this.receivedBytes = files.headerBytes;
    for (const { bytes } of listStreamFiles(files.header).slice(0, this.#completeFileCount)) {
      this.receivedBytes += bytes;
    }
  }

  /** Adds bytes to an incomplete header, and returns the bytes that follow the header. */
  #writeHeader(bytes: Uint8Array): Uint8Array {
    const { totalBytes } = this.identity;
    const bufferedBytes = concatBytes([this.#partialHeader, bytes]);
    const isLengthKnown = bufferedBytes.length >= FIXED_HEADER_BYTES;
    const jsonBytes = isLengthKnown ? readJsonLength(bufferedBytes.subarray(0, FIXED_HEADER_BYTES), totalBytes) : 0;
    const headerBytes = FIXED_HEADER_BYTES + jsonBytes;
    if (bufferedBytes.length < headerBytes) {
      this.#partialHeader = bufferedBytes;
      this.receivedBytes = bufferedBytes.length;
      return NO_BYTES;
    }

    this.#partialHeader = NO_BYTES;
    const encodedHeader = bufferedBytes.subarray(0, headerBytes);
    const decoded = decodeHeader(encodedHeader, this.identity);
    if (decoded.kind !== 'header') {
      // The rest of the stream is useless without a valid header. The transfer is marked as complete, so that
      // `verify()` is called next and reports the rejection.
      this.#rejection = decoded;
      this.receivedBytes = totalBytes;
      return NO_BYTES;
    }

    this.#files = this.#saveHeader(decoded.header, encodedHeader);
    this.receivedBytes = headerBytes;
    return bufferedBytes.subarray(headerBytes);
  }

  /**
   * Writes bytes to the current file, and returns the bytes that belong to later files. Each file is made durable
   * before the next one is created.
   */
  #writeFile(bytes: Uint8Array): Uint8Array {
    const { fs, directory } = this.#tree;
    this.#currentFile ??= this.#beginFile();
    const currentFile = this.#currentFile;

    const chunk = bytes.subarray(0, currentFile.totalBytes - currentFile.writtenBytes);
    currentFile.file.write(chunk, currentFile.writtenBytes);
    currentFile.writtenBytes += chunk.length;
    this.receivedBytes += chunk.length;

    if (currentFile.writtenBytes === currentFile.totalBytes) {
      currentFile.file.sync();
      currentFile.file.close();
      this.#currentFile = undefined;
      this.#completeFileCount += 1;
      if (this.isComplete) fs.syncDirectory(directory);
    }
    return bytes.subarray(chunk.length);
  }

  #beginFile(): OutputFile {
    const { fs, directory } = this.#tree;
    const files = defined(this.#files, 'the header of the incoming checkpoint');
    const path = at(listIncomingPaths(directory, files), this.#completeFileCount);
    removeQuietly(fs, path);
    const totalBytes = at(listStreamFiles(files.header), this.#completeFileCount).bytes;
    return { file: fs.open(path, 'create'), totalBytes, writtenBytes: 0 };
  }

  /** Makes the header durable. The name of the header file determines the names of the other files. */
  #saveHeader(header: StreamHeader, bytes: Uint8Array): IncomingFiles {
    const { fs, directory } = this.#tree;
    const { identity } = this;
    const fileCount = 1 + header.tables.length;
    const firstNumber = this.#tree.reserveFileNumbers(fileCount);
    const headerName = formatHeaderName(identity, firstNumber);
    replaceFile(fs, directory, headerName, [bytes]);

    return {
      headerName,
      identity,
      header,
      headerBytes: bytes.length,
      firstNumber,
      nextFileNumber: firstNumber + fileCount,
    };
  }

  /** Verifies every byte and every version, in short steps. */
  *#verifyInSteps(): Generator<undefined, VerifyResult> {
    if (this.#rejection !== undefined) return this.#rejection;
    const files = this.#files;
    if (files === undefined) return { kind: 'damaged', reason: 'its header is cut off' };

    const { fs, directory } = this.#tree;
    this.#checkpoint = readStateFile(fs, directory, getStateFile(files));
    yield undefined;

    for (const meta of listTableMetas(files)) {
      const table = new Table({ fs, directory, meta, cache: new BlockCache(0) });
      yield* table.verifyInSteps();
      yield undefined;
    }
    return { kind: 'valid' };
  }
}

/** Deletes the files of an incoming checkpoint that will not be resumed. */
export function discardIncomingFiles(tree: Tree, files: IncomingFiles): void {
  const { fs, directory } = tree;
  // The header is removed last, since it is needed to find the other files.
  for (const path of listIncomingPaths(directory, files)) removeQuietly(fs, path);
  removeQuietly(fs, `${directory}/${files.headerName}`);
}

function getStateFile({ identity, header, firstNumber }: IncomingFiles): StateFile {
  const { index, term } = identity;
  return { index, term, fileNumber: firstNumber, ...header.stateFile };
}

/** Lists the tables with the file numbers that they have in this tree. */
function listTableMetas({ header, firstNumber }: IncomingFiles): readonly TableMeta[] {
  return header.tables.map(({ meta }, i) => ({ ...meta, fileNumber: firstNumber + 1 + i }));
}
