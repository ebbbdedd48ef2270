/**
 * Sends the newest checkpoint to a peer (checkpoint-stream.ts) from the files of the tree, which are kept until the source is
 * closed. Each file is verified before its first byte is sent, and slices that are read again are compared with the verified
 * checksums.
 */
import { assert, at, defined } from '../../lib/assert.ts';
import { DiskDamageError } from '../../lib/errors.ts';
import type { SnapshotSource } from '../checkpoint.ts';
import type { File } from '../fs.ts';
import { hex32 } from '../wal/record.ts';
import { SNAPSHOT_SLICE_BYTES } from '../snapshot-file.ts';
import { crc32 } from '../checksum.ts';
import {
  type StreamFile,
  encodeHeader,
  listStreamFiles,
  computeStreamChecksum,
} from './checkpoint-stream.ts';
import { getStatePath } from './file-names.ts';
import { getTablePath } from './table-format.ts';
import type { Tree } from './tree.ts';

/**
 * Files up to this size stay in memory after verification; larger ones are read again for sending. Most tables are half this
 * size.
 */
const CACHED_FILE_BYTES_MAX = 16 * 2 ** 20;

interface StreamedFile {
  readonly path: string;
  readonly file: StreamFile;
  /** The offset of the file in the whole stream. */
  readonly start: number;
  /** Element k is the checksum of the first k slices. The list is complete once the file is verified. */
  readonly checksums: number[];
}

export class TablesSource implements SnapshotSource {
  readonly totalBytes: number;
  readonly crc32: number;
  readonly #tree: Tree;
  readonly #epoch: number;
  readonly #header: Uint8Array;
  readonly #parts: readonly StreamedFile[];
  /** The open file of the part that was read last. */
  #currentFile: { readonly part: StreamedFile; readonly file: File } | undefined;
  /** The verified bytes of the current file, if it is small enough. */
  #cachedFile: { readonly part: StreamedFile; readonly bytes: Uint8Array } | undefined;
  #isClosed = false;

  /** @param tree must have a checkpoint */
  constructor(tree: Tree) {
    const { state, directory } = tree;
    const { header, bytes } = encodeHeader(state);
    const files = listStreamFiles(header);
    const numbers = header.tables.map(({ meta }) => meta.number);
    const paths = [
      getStatePath(directory, state.checkpoint?.number ?? 0),
      ...numbers.map((number) => getTablePath(directory, number)),
    ];
    let start = bytes.length;
    this.#parts = files.map((file, i) => {
      const part: StreamedFile = { path: at(paths, i), file, start, checksums: [0] };
      start += file.bytes;
      return part;
    });
    this.totalBytes = start;
    this.crc32 = computeStreamChecksum(bytes, files);
    this.#header = bytes;
    this.#tree = tree;
    this.#epoch = tree.hold();
  }

  check(): boolean {
    // The size and the checksum come from the manifest, and read() verifies the files.
    return true;
  }

  read(offset: number): Uint8Array {
    assert(!this.#isClosed, 'The source is closed');
    assert(offset >= 0 && offset < this.totalBytes, 'Offset past the end of a checkpoint');
    const header = this.#header;
    if (offset < header.length) return header.slice(offset, offset + SNAPSHOT_SLICE_BYTES);
    const part = defined(
      this.#parts.findLast(({ start }) => start <= offset),
      'the file of an offset',
    );
    const file = this.#openFile(part);
    this.#verifyFile(part, file);
    const from = offset - part.start;
    if (this.#cachedFile?.part === part)
      return this.#cachedFile.bytes.slice(from, from + SNAPSHOT_SLICE_BYTES);
    const slice = Math.floor(from / SNAPSHOT_SLICE_BYTES);
    const bytes = readSlice(part, file, slice);
    const sum = crc32(bytes, 0, bytes.length, at(part.checksums, slice));
    if (sum !== at(part.checksums, slice + 1))
      throw createDamageError(
        part,
        `the bytes from ${slice * SNAPSHOT_SLICE_BYTES} on have changed since they were verified`,
      );
    return bytes.subarray(from - slice * SNAPSHOT_SLICE_BYTES);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#currentFile?.file.close();
    this.#cachedFile = undefined;
    this.#tree.release(this.#epoch);
  }

  #openFile(part: StreamedFile): File {
    if (this.#currentFile?.part === part) return this.#currentFile.file;
    this.#currentFile?.file.close();
    this.#currentFile = undefined;
    const file = this.#tree.fs.open(part.path, 'read');
    this.#currentFile = { part, file };
    return file;
  }

  /** Verifies a whole file, once. Keeps it in memory if it is small enough. */
  #verifyFile(part: StreamedFile, file: File): void {
    const fileBytes = part.file.bytes;
    const slices = Math.ceil(fileBytes / SNAPSHOT_SLICE_BYTES);
    if (part.checksums.length > slices) return;
    this.#cachedFile = undefined;
    const memory = fileBytes <= CACHED_FILE_BYTES_MAX ? new Uint8Array(fileBytes) : undefined;
    const checksums = [0];
    for (let slice = 0; slice < slices; slice++) {
      const into = memory?.subarray(slice * SNAPSHOT_SLICE_BYTES);
      const bytes = readSlice(part, file, slice, into);
      if (into !== undefined && bytes.buffer !== into.buffer) into.set(bytes);
      checksums.push(crc32(bytes, 0, bytes.length, at(checksums, slice)));
    }
    const sum = at(checksums, slices);
    if (sum !== part.file.crc32)
      throw createDamageError(
        part,
        `checksum of the file is ${hex32(sum)}, expected ${hex32(part.file.crc32)}`,
      );
    for (const next of checksums.slice(1)) part.checksums.push(next);
    if (memory !== undefined) this.#cachedFile = { part, bytes: memory };
  }
}

function readSlice(part: StreamedFile, file: File, slice: number, into?: Uint8Array): Uint8Array {
  const start = slice * SNAPSHOT_SLICE_BYTES;
  const length = Math.min(SNAPSHOT_SLICE_BYTES, part.file.bytes - start);
  const bytes = file.read(start, length, into?.subarray(0, length));
  if (bytes.length < length) throw createDamageError(part, `it ends at ${start + bytes.length}`);
  return bytes;
}

function createDamageError(part: StreamedFile, why: string): DiskDamageError {
  return new DiskDamageError(`Cannot send "${part.path}": ${why}`);
}
