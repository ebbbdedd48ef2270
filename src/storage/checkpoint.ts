/**
 * The interface of checkpoint stores. A checkpoint is the durable state of the state machine at one position of the
 * log. It is what Raft calls a snapshot, and the two words mean the same here. It consists of the key versions in the
 * storage engine, and of text lines that hold everything else (sessions, leases, counters). The log before a checkpoint
 * can be compacted, and the checkpoint can be sent to other replicas.
 *
 * `memory-store.ts` writes checkpoints to human-readable files. `lsm/lsm-store.ts` stores them as the tables of an LSM
 * tree.
 */

import { formatHex32 } from '../lib/bytes.ts';
import type { SnapshotFields, VerifyResult } from './snapshot-file.ts';
import type { VersionEngine } from './version-engine.ts';

/** The parts of a checkpoint other than the key versions, which are stored in the engine. */
export interface Checkpoint {
  /**
   * The log position, the members, and any other fields given to {@link CheckpointStore.beginCheckpoint}. Readers must
   * validate them.
   */
  readonly meta: SnapshotFields;
  /** The serialized state of the state machine, as lines of text. */
  readonly state: readonly string[];
}

export interface CheckpointWriter {
  /**
   * The approximate number of bytes written so far, by which the node paces the steps. A flush counts each version
   * with the size that it has in memory, so the final number equals the size of the flushed memtables.
   */
  readonly writtenBytes: number;
  /**
   * Writes a bounded part of the checkpoint. Throws {@link StorageError}; a failed write or sync is not retried.
   *
   * @returns true once the checkpoint is durable. The method must not be called again after that.
   */
  advance(): boolean;
  /**
   * Aborts the write, and leaves the previous checkpoint and the engine unchanged. Under back-pressure,
   * `VersionEngine.put` may already have finished the checkpoint (see `VersionEngine.pressurePercent`). In that case
   * the call does nothing, and the finished checkpoint remains the store's newest one.
   */
  abort(): void;
}

/** Provides the bytes of a checkpoint that is being sent to a peer. The bytes never change. */
export interface SnapshotSource {
  readonly totalBytes: number;
  /**
   * Verifies the next part of the checkpoint. Throws {@link CorruptionError} if the checkpoint is damaged.
   *
   * @returns true once verification is complete. Only then may `crc32` and `read` be used.
   */
  verifyNext(): boolean;
  readonly crc32: number;
  /**
   * Returns a new buffer with the bytes that start at `offset`. Its length is between 1 byte and 64 KiB. Throws
   * {@link CorruptionError} if the bytes are damaged.
   */
  read(offset: number): Uint8Array;
  close(): void;
}

/** Identifies a snapshot. Two snapshots with the same identity have the same bytes. */
export interface SnapshotIdentity {
  readonly index: number;
  readonly term: number;
  readonly totalBytes: number;
  /** The checksum of the whole snapshot. */
  readonly crc32: number;
}

export function isSameIdentity(a: SnapshotIdentity, b: SnapshotIdentity): boolean {
  return a.index === b.index && a.term === b.term && a.totalBytes === b.totalBytes && a.crc32 === b.crc32;
}

/** A checkpoint that is being received from a peer, in parts. The parts are written to disk and survive a restart. */
export interface IncomingCheckpoint {
  readonly identity: SnapshotIdentity;
  /** The number of contiguous bytes received, counted from the start of the checkpoint. */
  readonly receivedBytes: number;
  readonly isComplete: boolean;
  /** Writes those bytes of a part that have not been received yet. Ignores a part that begins after `receivedBytes`. */
  write(offset: number, bytes: Uint8Array): void;
  /**
   * Verifies the next portion of the bytes on disk. All parts must have been received.
   *
   * @throws CorruptionError if a key version cannot be parsed although the checksum is correct. Repeating the transfer
   *   would not help then.
   */
  verify(): VerifyResult;
  /** `meta` and `state` are available only after verification has succeeded. */
  readonly meta: SnapshotFields;
  readonly state: readonly string[];
  /** Stops receiving. The parts stay on disk, for the next attempt. */
  close(): void;
  /** Stops receiving, and deletes the parts. Does nothing if the checkpoint has been installed. */
  discard(): void;
}

export interface CheckpointStore {
  /**
   * The storage engine. It is the same object until the store is closed. Right after the store is opened, the engine
   * holds exactly the versions of {@link newestCheckpoint}.
   */
  readonly engine: VersionEngine;
  /** The newest durable checkpoint, or undefined if there is none. */
  readonly newestCheckpoint: Checkpoint | undefined;
  /** The size of the files of the newest checkpoint. */
  readonly fileBytes: number;
  /**
   * Whether opening the store dropped bytes that failed their checksum. Those bytes may have recorded a newer
   * checkpoint.
   */
  readonly mayHaveLostNewerCheckpoint?: boolean;
  /**
   * Whether the engine holds so much in memory that a checkpoint is due. It is always false for the in-memory engine.
   */
  readonly isCheckpointDue: boolean;
  /**
   * Begins a checkpoint of the current state. Later calls of {@link VersionEngine.put} and
   * {@link VersionEngine.compact} do not affect it. Only one checkpoint may be written at a time. It replaces the
   * newest checkpoint, whose index must not be higher.
   *
   * @param state the serialized state of the state machine, as lines without line breaks. The writer reads them once,
   *   a few in each step.
   */
  beginCheckpoint(meta: SnapshotFields, state: Iterable<string>): CheckpointWriter;
  /**
   * Opens the newest checkpoint, which must exist, for sending. Its bytes stay available until the source is closed.
   */
  openSource(): SnapshotSource;
  /**
   * Verifies the files whose contents are not in memory, if the store has such files. Each step reads a slice, and
   * yields its size in bytes. A file that is replaced between two steps is skipped.
   *
   * @throws DiskDamageError if a file is damaged, and StorageError if it cannot be read
   */
  scrub?(): Generator<number, void>;
  /** Makes the next checkpoint replace all files that {@link scrub} leaves out, unless every checkpoint does that. */
  renewWithNextCheckpoint?(): void;
  /**
   * Begins to receive a checkpoint from a peer, or resumes an earlier attempt. Other incoming checkpoints are deleted.
   */
  receive(identity: SnapshotIdentity): IncomingCheckpoint;
  /**
   * Installs a checkpoint that was received and verified. Afterwards the engine holds exactly the versions of that
   * checkpoint, and its compacted revision is 0. The checkpoint's index must be higher than that of the newest
   * checkpoint, and no checkpoint write may be in progress. The installation is durable on return; a crash before that
   * leaves the older checkpoint.
   *
   * Throws IncompleteFileChangeError if the node must be restarted, and StorageError for other failures. If the cause
   * is resource exhaustion, the call may be retried with the same checkpoint. Until the call succeeds, the store may
   * only be used for reads and {@link receive}.
   */
  install(incoming: IncomingCheckpoint): Checkpoint;
  /**
   * Removes files left over from before the last restart. Call it only after checking that there is no gap between the
   * newest checkpoint and the log. If there is a gap, those files may be all that remains of a later checkpoint.
   */
  removeOrphans(): void;
  close(): void;
}

/** Returns the common prefix of the file names of an incoming snapshot. */
export function formatIncomingPrefix({ index, term, totalBytes, crc32 }: SnapshotIdentity): string {
  return `incoming-${String(index).padStart(20, '0')}-${term}-${totalBytes}-${formatHex32(crc32)}`;
}

/**
 * Returns the bytes of a part that have not been received yet. The result is empty if the part would leave a gap, or
 * extends past the end of the checkpoint.
 */
export function sliceNewBytes(
  { receivedBytes, identity }: Pick<IncomingCheckpoint, 'receivedBytes' | 'identity'>,
  offset: number,
  bytes: Uint8Array,
): Uint8Array {
  const isUsable = offset <= receivedBytes && offset + bytes.length <= identity.totalBytes;
  return isUsable ? bytes.subarray(receivedBytes - offset) : bytes.subarray(0, 0);
}
