/**
 * Sends the newest checkpoint to a peer (checkpoint-stream.ts), by reading the files of the tree. The files are not
 * deleted until the source is closed. Each file is verified before its first byte is sent. If a slice of the file must
 * be read from disk again, it is compared with the checksum from that verification.
 */

import { assert, at, defined } from '../../lib/assert.ts';
import { formatHex32 } from '../../lib/bytes.ts';
import { DiskDamageError, SnapshotDamageError } from '../../lib/errors.ts';
import type { SnapshotSource } from '../checkpoint.ts';
import { crc32 } from '../checksum.ts';
import type { File } from '../fs.ts';
import { SNAPSHOT_SLICE_BYTES } from '../snapshot-file.ts';
import { type StreamFile, encodeHeader, listStreamFiles, computeStreamChecksum } from './checkpoint-stream.ts';
import { getStatePath } from './file-names.ts';
import { getTablePath } from './table-format.ts';
import type { Tree } from './tree.ts';

/**
 * Files up to this size stay in memory after verification; larger ones are read again for sending. Most tables are half
 * this size.
 */
const CACHED_FILE_BYTES_MAX = 16 * 2 ** 20;

interface OutgoingFile {
  readonly path: string;
  readonly expected: StreamFile;
  /** The offset of the file in the whole stream. */
  readonly start: number;
  /** Element k is the checksum of the first k slices. The list is complete once the file is verified. */
  readonly cumulativeChecksums: number[];
}

export class LsmCheckpointSource implements SnapshotSource {
  readonly totalBytes: number;
  readonly crc32: number;
  readonly #tree: Tree;
  readonly #epoch: number;
  readonly #header: Uint8Array;
  readonly #outgoingFiles: readonly OutgoingFile[];
  /** The file that was read last, which stays open. */
  #currentFile: { readonly outgoingFile: OutgoingFile; readonly file: File } | undefined;
  /** The verified bytes of the current file, if it is small enough. */
  #cachedFile: { readonly outgoingFile: OutgoingFile; readonly bytes: Uint8Array } | undefined;
  #isClosed = false;

  /** @param tree must have a checkpoint */
  constructor(tree: Tree) {
    const { state, directory } = tree;
    const { header, bytes } = encodeHeader(state);
    const files = listStreamFiles(header);
    const numbers = header.tables.map(({ meta }) => meta.fileNumber);
    const paths = [
      getStatePath(directory, state.checkpoint?.fileNumber ?? 0),
      ...numbers.map((number) => getTablePath(directory, number)),
    ];

    let start = bytes.length;
    this.#outgoingFiles = files.map((expected, i) => {
      const outgoingFile: OutgoingFile = { path: at(paths, i), expected, start, cumulativeChecksums: [0] };
      start += expected.bytes;
      return outgoingFile;
    });

    this.totalBytes = start;
    this.crc32 = computeStreamChecksum(bytes, files);
    this.#header = bytes;
    this.#tree = tree;
    this.#epoch = tree.pinFiles();
  }

  verifyNext(): boolean {
    // There is nothing to verify in advance: the size and the checksum come from the manifest, and `read` verifies the
    // files.
    return true;
  }

  read(offset: number): Uint8Array {
    assert(!this.#isClosed, 'The source is closed');
    assert(offset >= 0 && offset < this.totalBytes, 'Offset past the end of a checkpoint');
    const header = this.#header;
    if (offset < header.length) return header.slice(offset, offset + SNAPSHOT_SLICE_BYTES);

    const outgoingFile = defined(
      this.#outgoingFiles.findLast(({ start }) => start <= offset),
      'the file that contains this offset',
    );
    const file = this.#openFile(outgoingFile);
    this.#verifyFile(outgoingFile, file);

    const fileOffset = offset - outgoingFile.start;
    if (this.#cachedFile?.outgoingFile === outgoingFile) {
      return this.#cachedFile.bytes.slice(fileOffset, fileOffset + SNAPSHOT_SLICE_BYTES);
    }

    const sliceIndex = Math.floor(fileOffset / SNAPSHOT_SLICE_BYTES);
    const bytes = readSlice(outgoingFile, file, sliceIndex);
    const checksum = crc32(bytes, 0, bytes.length, at(outgoingFile.cumulativeChecksums, sliceIndex));
    if (checksum !== at(outgoingFile.cumulativeChecksums, sliceIndex + 1)) {
      throw createDamageError(
        outgoingFile,
        `the bytes from ${sliceIndex * SNAPSHOT_SLICE_BYTES} on have changed since they were verified`,
      );
    }
    return bytes.subarray(fileOffset - sliceIndex * SNAPSHOT_SLICE_BYTES);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#currentFile?.file.close();
    this.#cachedFile = undefined;
    this.#tree.unpinFiles(this.#epoch);
  }

  #openFile(outgoingFile: OutgoingFile): File {
    if (this.#currentFile?.outgoingFile === outgoingFile) return this.#currentFile.file;
    this.#currentFile?.file.close();
    this.#currentFile = undefined;
    const file = this.#tree.fs.open(outgoingFile.path, 'read');
    this.#currentFile = { outgoingFile, file };
    return file;
  }

  /** Verifies a whole file, once. Keeps it in memory if it is small enough. */
  #verifyFile(outgoingFile: OutgoingFile, file: File): void {
    const fileBytes = outgoingFile.expected.bytes;
    const sliceCount = Math.ceil(fileBytes / SNAPSHOT_SLICE_BYTES);
    if (outgoingFile.cumulativeChecksums.length > sliceCount) return;

    this.#cachedFile = undefined;
    const fileBuffer = fileBytes <= CACHED_FILE_BYTES_MAX ? new Uint8Array(fileBytes) : undefined;
    const checksums = [0];
    for (let sliceIndex = 0; sliceIndex < sliceCount; sliceIndex++) {
      const sliceBuffer = fileBuffer?.subarray(sliceIndex * SNAPSHOT_SLICE_BYTES);
      const bytes = readSlice(outgoingFile, file, sliceIndex, sliceBuffer);
      if (sliceBuffer !== undefined && bytes.buffer !== sliceBuffer.buffer) sliceBuffer.set(bytes);
      checksums.push(crc32(bytes, 0, bytes.length, at(checksums, sliceIndex)));
    }

    const checksum = at(checksums, sliceCount);
    if (checksum !== outgoingFile.expected.crc32) {
      throw createDamageError(
        outgoingFile,
        `checksum of the file is ${formatHex32(checksum)}, expected ${formatHex32(outgoingFile.expected.crc32)}`,
      );
    }

    for (const sliceChecksum of checksums.slice(1)) outgoingFile.cumulativeChecksums.push(sliceChecksum);
    if (fileBuffer !== undefined) this.#cachedFile = { outgoingFile, bytes: fileBuffer };
  }
}

function readSlice(outgoingFile: OutgoingFile, file: File, sliceIndex: number, sliceBuffer?: Uint8Array): Uint8Array {
  const start = sliceIndex * SNAPSHOT_SLICE_BYTES;
  const length = Math.min(SNAPSHOT_SLICE_BYTES, outgoingFile.expected.bytes - start);
  const bytes = file.read(start, length, sliceBuffer?.subarray(0, length));
  if (bytes.length < length) throw createDamageError(outgoingFile, `it ends at ${start + bytes.length}`);
  return bytes;
}

function createDamageError({ path }: OutgoingFile, reason: string): DiskDamageError {
  return new (path.endsWith('.state') ? SnapshotDamageError : DiskDamageError)(`Cannot send "${path}": ${reason}`);
}
