/**
 * A snapshot that is being received from a peer. Each part is written to disk at once. The transfer protocol is in
 * `node/`.
 *
 * The file name identifies the contents, so that the transfer can continue after a restart of either side, and with
 * another sender of the same bytes:
 *
 * ```text
 * snapshots/incoming-<index>-<term>-<bytes>-<crc32 of all bytes>.part
 * ```
 */

import { assert, defined } from '../lib/assert.ts';
import { formatHex32 } from '../lib/bytes.ts';
import { StorageError } from '../lib/errors.ts';
import { type IncomingCheckpoint, type SnapshotIdentity, formatIncomingPrefix, sliceNewBytes } from './checkpoint.ts';
import type { File, FileSystem } from './fs.ts';
import { type SnapshotFields, SnapshotFile, type VerifyResult } from './snapshot-file.ts';
import type { Version } from './version-engine.ts';
import { readVersions } from './version-lines.ts';

/**
 * The maximum number of bytes that are written between two syncs. After a power cut, only this many bytes at the end of
 * the file may be missing or torn.
 */
export const UNSYNCED_BYTES_MAX: number = 8 * 1024 * 1024;

/** One verification step parses about this many bytes of key versions, which takes a few milliseconds. */
const VERSION_BYTES_PER_STEP = 1024 * 1024;
/** Each version counts as this many extra bytes, which limits a step to 2,048 versions. */
const VERSION_OVERHEAD_BYTES = 512;

const NAME_PATTERN = /^incoming-(\d{20})-(\d+)-(\d+)-([0-9a-f]{8})\.part$/;

export function formatIncomingName(identity: SnapshotIdentity): string {
  return `${formatIncomingPrefix(identity)}.part`;
}

/** Returns the index in the file name of an incoming snapshot, or undefined for any other name. */
export function parseIncomingIndex(name: string): number | undefined {
  const digits = NAME_PATTERN.exec(name)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

export class IncomingSnapshot implements IncomingCheckpoint {
  readonly identity: SnapshotIdentity;
  readonly path: string;
  receivedBytes: number = 0;
  readonly state: string[] = [];
  readonly #fs: FileSystem;
  readonly #file: File;
  #syncedBytes = 0;
  #snapshot: SnapshotFile | undefined;
  #versions: Iterator<Version> | undefined;
  /** Whether the file is closed, or was handed over by {@link takeFile}. */
  #isReleased = false;

  /**
   * Resumes an earlier transfer if its file is in the directory, and otherwise begins a new one. Only one object may
   * use a file at a time.
   */
  constructor(fs: FileSystem, directory: string, identity: SnapshotIdentity) {
    this.#fs = fs;
    this.identity = identity;
    this.path = `${directory}/${formatIncomingName(identity)}`;
    const isResumed = fs.exists(this.path);
    this.#file = fs.open(this.path, isResumed ? 'readWrite' : 'create');
    if (isResumed) this.#truncateToSynced();
  }

  get isComplete(): boolean {
    return this.receivedBytes === this.identity.totalBytes;
  }

  write(offset: number, bytes: Uint8Array): void {
    const newBytes = sliceNewBytes(this, offset, bytes);
    if (newBytes.length === 0) return;
    if (this.receivedBytes + newBytes.length - this.#syncedBytes > UNSYNCED_BYTES_MAX) this.#sync();
    this.#file.write(newBytes, this.receivedBytes);
    this.receivedBytes += newBytes.length;
    if (this.isComplete) this.#sync();
  }

  /** Verifies the next 1 MiB of a complete file on disk. */
  verify(): VerifyResult {
    assert(this.isComplete, 'Only a complete snapshot can be verified');
    const { index, term, crc32 } = this.identity;
    this.#snapshot ??= new SnapshotFile(this.#file, {
      errorPrefix: `Cannot install snapshot "${this.path}"`,
      expectedPosition: { index, term },
    });

    const result = this.#snapshot.verify();
    if (result.kind !== 'valid') return result;

    if (this.#snapshot.crc32 === crc32) return this.#verifyVersions(this.#snapshot);
    return {
      kind: 'damaged',
      reason: `checksum of all bytes is ${formatHex32(this.#snapshot.crc32)}, expected ${formatHex32(crc32)}`,
    };
  }

  /**
   * Parses the next versions, so that an invalid version is found before this snapshot replaces the node's current
   * state.
   */
  #verifyVersions(file: SnapshotFile): VerifyResult {
    this.#versions ??= readVersions(file.lines(), file.stateLineCount, this.state);
    for (let bytes = 0; bytes < VERSION_BYTES_PER_STEP;) {
      const next = this.#versions.next();
      if (next.done === true) return { kind: 'valid' };
      bytes += VERSION_OVERHEAD_BYTES + next.value.key.length + next.value.value.length;
    }
    return { kind: 'inProgress' };
  }

  get meta(): SnapshotFields {
    return defined(this.#snapshot, 'a verified snapshot').meta;
  }

  /** Hands the verified file over to the caller, who must close it. */
  takeFile(): SnapshotFile {
    assert(!this.#isReleased && this.verify().kind === 'valid', 'Only a verified snapshot can be installed');
    this.#isReleased = true;
    return defined(this.#snapshot, 'a verified snapshot');
  }

  close(): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#file.close();
  }

  /** Stops receiving, and deletes the file, unless {@link takeFile} has handed it over. */
  discard(): void {
    if (this.#isReleased) return;
    this.close();
    try {
      this.#fs.remove(this.path);
    } catch (error) {
      // Either the file is already gone, or the next start removes it.
      if (!(error instanceof StorageError)) throw error;
    }
  }

  #sync(): void {
    this.#file.sync();
    this.#syncedBytes = this.receivedBytes;
  }

  /** Truncates the file of an earlier attempt to the part that was certainly synced. */
  #truncateToSynced(): void {
    try {
      const size = Math.min(this.#file.size(), this.identity.totalBytes);
      this.receivedBytes = Math.max(0, size - UNSYNCED_BYTES_MAX);
      this.#syncedBytes = this.receivedBytes;
      this.#file.truncate(this.receivedBytes);
    } catch (error) {
      // The constructor throws, so the caller has no object with which to close the file.
      this.#file.close();
      throw error;
    }
  }
}
