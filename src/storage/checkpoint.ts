/**
 * The port for checkpoints. A checkpoint is the durable state of the state machine at one position of the log: the versions in the
 * engine, and lines with everything else (sessions, leases, counters). The log before it can be compacted, and it can be sent to
 * other replicas.
 *
 * `memory-store.ts` writes checkpoints to human-readable files; `lsm/lsm-store.ts` uses the tables of its tree.
 */
import { hex32 } from './wal/record.ts';
import type { SnapshotFields, SnapshotVerdict } from './snapshot-file.ts';
import type { VersionEngine } from './version-engine.ts';

/** A checkpoint without its versions, which are in the engine. */
export interface Checkpoint {
  /** Position in the log, members, and whatever else was given to {@link CheckpointStore.begin}. Readers check the types. */
  readonly meta: SnapshotFields;
  /** The lines of the state machine. */
  readonly state: readonly string[];
}

/** A checkpoint that is being written. */
export interface CheckpointWriter {
  /** Approximate number of bytes on disk so far; 0 for a small checkpoint. */
  readonly writtenBytes: number;
  /**
   * Writes the next slice, which is bounded. Throws {@link StorageError}; a failed write or sync is not retried.
   *
   * @returns true once the checkpoint is durable; then it must not be called again
   */
  advance(): boolean;
  /**
   * Aborts: the previous checkpoint and the engine stay as they are. Under back-pressure a put may have completed this checkpoint
   * already (`VersionEngine.pressurePercent`). Then it stays: see `CheckpointStore.newest`.
   */
  abort(): void;
}

/** The bytes of a checkpoint that is being sent to a peer. They never change. */
export interface SnapshotSource {
  readonly totalBytes: number;
  /**
   * Verifies the next slice. Throws {@link CorruptionError} for a damaged checkpoint.
   *
   * @returns true once verification is complete: then `crc32` and `read` may be used
   */
  check(): boolean;
  /** CRC-32 of all bytes. */
  readonly crc32: number;
  /** Up to 64 KiB from `offset`, at least one byte, in new memory. Throws {@link CorruptionError} for damaged ones. */
  read(offset: number): Uint8Array;
  close(): void;
}

/** Identifies a snapshot: two with the same identity have the same bytes. */
export interface SnapshotIdentity {
  readonly index: number;
  readonly term: number;
  readonly totalBytes: number;
  /** Of all bytes. */
  readonly crc32: number;
}

/** Whether two identities are equal. */
export function isSameIdentity(a: SnapshotIdentity, b: SnapshotIdentity): boolean {
  return a.index === b.index && a.term === b.term && a.totalBytes === b.totalBytes && a.crc32 === b.crc32;
}

/** A checkpoint that is being received from a peer, in parts. The parts are on disk and outlast a restart. */
export interface IncomingCheckpoint {
  readonly identity: SnapshotIdentity;
  /** Number of bytes received, from the first on without a gap. */
  readonly received: number;
  readonly isComplete: boolean;
  /** Writes the bytes of a part from offset `received` on. Ignores a part that begins after `received`. */
  write(offset: number, bytes: Uint8Array): void;
  /**
   * Verifies the next slice on disk. All parts must have been received.
   *
   * @throws CorruptionError for invalid versions under a valid checksum, which another transfer would not repair
   */
  verify(): SnapshotVerdict;
  /** Available once it is verified completely. */
  readonly meta: SnapshotFields;
  /** The lines of the state machine. Available once it is verified completely. */
  readonly state: readonly string[];
  /** Stops receiving. The parts stay on disk, for the next attempt. */
  close(): void;
  /** Stops receiving, and deletes the parts. Does nothing after an installation. */
  discard(): void;
}

export interface CheckpointStore {
  /** The same object until the store is closed. After opening it holds exactly the versions of {@link newest}. */
  readonly engine: VersionEngine;
  /** The newest durable checkpoint; undefined when there is none. */
  readonly newest: Checkpoint | undefined;
  /** Whether opening dropped bytes that failed their checksum, and that may have named a newer checkpoint. */
  readonly mayHaveLostNewer?: boolean;
  /** Whether the engine has so much in memory that a checkpoint is due. Always false for the engine in memory. */
  readonly isDue: boolean;
  /**
   * Begins a checkpoint of the present state: later calls of {@link VersionEngine.put} and {@link VersionEngine.compact} do not
   * affect it. One at a time, each with a higher index than the newest.
   *
   * @param state the present lines of the state machine, without line breaks
   */
  begin(meta: SnapshotFields, state: readonly string[]): CheckpointWriter;
  /** Opens the newest checkpoint, which must exist, to send it. Its bytes stay available until it is closed. */
  openSource(): SnapshotSource;
  /** Begins to receive a checkpoint from a peer, or continues an earlier attempt. Others that were being received are deleted. */
  receive(identity: SnapshotIdentity): IncomingCheckpoint;
  /**
   * Installs a checkpoint that was received and verified: the engine then holds exactly its versions, and nothing is compacted.
   * Its index must be higher than that of the newest, and no checkpoint write may be in progress. Durable on return; a crash
   * before that leaves the older one. Throws InterruptedError when the node must be restarted, and otherwise StorageError. After
   * a StorageError for a shortage the call may be retried with the same checkpoint. Until it succeeds, the store may only be used
   * for reads and {@link receive}.
   */
  install(incoming: IncomingCheckpoint): Checkpoint;
  /**
   * Removes leftovers of earlier runs. Call it only after checking that there is no gap between the newest checkpoint and the
   * log: with a gap, the leftovers may be all that remains of a later checkpoint.
   */
  tidy(): void;
  close(): void;
}

/** The common prefix of the file names of an incoming snapshot. */
export function incomingStem({ index, term, totalBytes, crc32 }: SnapshotIdentity): string {
  return `incoming-${String(index).padStart(20, '0')}-${term}-${totalBytes}-${hex32(crc32)}`;
}

/** The bytes of a part from `received` on; none when there is a gap before it, or it exceeds the total. */
export function newBytesOf(
  { received, identity }: Pick<IncomingCheckpoint, 'received' | 'identity'>,
  offset: number,
  bytes: Uint8Array,
): Uint8Array {
  const fits = offset <= received && offset + bytes.length <= identity.totalBytes;
  return fits ? bytes.subarray(received - offset) : bytes.subarray(0, 0);
}
