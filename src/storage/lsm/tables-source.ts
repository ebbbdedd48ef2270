/**
 * Sends the newest checkpoint to a peer (checkpoint-stream.ts), by reading the files of the tree. The files are not deleted until
 * the source is closed. Each file is verified before its first byte is sent. If a slice of the file must be read from disk again,
 * it is compared with the checksum from that verification.
 */
import { assert, at, defined } from '../../lib/assert.ts';
import { DiskDamageError } from '../../lib/errors.ts';
import type { SnapshotSource } from '../checkpoint.ts';
import type { File } from '../fs.ts';
import { formatHex32 } from '../wal/record.ts';
import { SNAPSHOT_SLICE_BYTES } from '../snapshot-file.ts';
import { crc32 } from '../checksum.ts';
import { type StreamFile, encodeHeader, listStreamFiles, computeStreamChecksum } from './checkpoint-stream.ts';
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
  readonly expected: StreamFile;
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
  readonly #streamedFiles: readonly StreamedFile[];
  /** The file that was read last, which stays open. */
  #currentFile: { readonly streamedFile: StreamedFile; readonly file: File } | undefined;
  /** The verified bytes of the current file, if it is small enough. */
  #cachedFile: { readonly streamedFile: StreamedFile; readonly bytes: Uint8Array } | undefined;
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
    this.#streamedFiles = files.map((expected, i) => {
      const streamedFile: StreamedFile = { path: at(paths, i), expected, start, checksums: [0] };
      start += expected.bytes;
      return streamedFile;
    });
    this.totalBytes = start;
    this.crc32 = computeStreamChecksum(bytes, files);
    this.#header = bytes;
    this.#tree = tree;
    this.#epoch = tree.hold();
  }

  verifyNext(): boolean {
    // There is nothing to verify in advance: the size and the checksum come from the manifest, and `read` verifies the files.
    return true;
  }

  read(offset: number): Uint8Array {
    assert(!this.#isClosed, 'The source is closed');
    assert(offset >= 0 && offset < this.totalBytes, 'Offset past the end of a checkpoint');
    const header = this.#header;
    if (offset < header.length) return header.slice(offset, offset + SNAPSHOT_SLICE_BYTES);
    const streamedFile = defined(
      this.#streamedFiles.findLast(({ start }) => start <= offset),
      'the file of an offset',
    );
    const file = this.#openFile(streamedFile);
    this.#verifyFile(streamedFile, file);
    const fileOffset = offset - streamedFile.start;
    if (this.#cachedFile?.streamedFile === streamedFile)
      return this.#cachedFile.bytes.slice(fileOffset, fileOffset + SNAPSHOT_SLICE_BYTES);
    const slice = Math.floor(fileOffset / SNAPSHOT_SLICE_BYTES);
    const bytes = readSlice(streamedFile, file, slice);
    const checksum = crc32(bytes, 0, bytes.length, at(streamedFile.checksums, slice));
    if (checksum !== at(streamedFile.checksums, slice + 1))
      throw createDamageError(
        streamedFile,
        `the bytes from ${slice * SNAPSHOT_SLICE_BYTES} on have changed since they were verified`,
      );
    return bytes.subarray(fileOffset - slice * SNAPSHOT_SLICE_BYTES);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#currentFile?.file.close();
    this.#cachedFile = undefined;
    this.#tree.release(this.#epoch);
  }

  #openFile(streamedFile: StreamedFile): File {
    if (this.#currentFile?.streamedFile === streamedFile) return this.#currentFile.file;
    this.#currentFile?.file.close();
    this.#currentFile = undefined;
    const file = this.#tree.fs.open(streamedFile.path, 'read');
    this.#currentFile = { streamedFile, file };
    return file;
  }

  /** Verifies a whole file, once. Keeps it in memory if it is small enough. */
  #verifyFile(streamedFile: StreamedFile, file: File): void {
    const fileBytes = streamedFile.expected.bytes;
    const sliceCount = Math.ceil(fileBytes / SNAPSHOT_SLICE_BYTES);
    if (streamedFile.checksums.length > sliceCount) return;
    this.#cachedFile = undefined;
    const fileBuffer = fileBytes <= CACHED_FILE_BYTES_MAX ? new Uint8Array(fileBytes) : undefined;
    const checksums = [0];
    for (let slice = 0; slice < sliceCount; slice++) {
      const sliceBuffer = fileBuffer?.subarray(slice * SNAPSHOT_SLICE_BYTES);
      const bytes = readSlice(streamedFile, file, slice, sliceBuffer);
      if (sliceBuffer !== undefined && bytes.buffer !== sliceBuffer.buffer) sliceBuffer.set(bytes);
      checksums.push(crc32(bytes, 0, bytes.length, at(checksums, slice)));
    }
    const checksum = at(checksums, sliceCount);
    if (checksum !== streamedFile.expected.crc32)
      throw createDamageError(
        streamedFile,
        `checksum of the file is ${formatHex32(checksum)}, expected ${formatHex32(streamedFile.expected.crc32)}`,
      );
    for (const sliceChecksum of checksums.slice(1)) streamedFile.checksums.push(sliceChecksum);
    if (fileBuffer !== undefined) this.#cachedFile = { streamedFile, bytes: fileBuffer };
  }
}

function readSlice(streamedFile: StreamedFile, file: File, slice: number, sliceBuffer?: Uint8Array): Uint8Array {
  const start = slice * SNAPSHOT_SLICE_BYTES;
  const length = Math.min(SNAPSHOT_SLICE_BYTES, streamedFile.expected.bytes - start);
  const bytes = file.read(start, length, sliceBuffer?.subarray(0, length));
  if (bytes.length < length) throw createDamageError(streamedFile, `it ends at ${start + bytes.length}`);
  return bytes;
}

function createDamageError(streamedFile: StreamedFile, reason: string): DiskDamageError {
  return new DiskDamageError(`Cannot send "${streamedFile.path}": ${reason}`);
}
