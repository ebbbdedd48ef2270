/**
 * Stores the log of a replica on disk. It turns the writes of the Raft core into records of the write-ahead log (log-replay.ts),
 * reads them back after a restart, and removes segments that a checkpoint covers.
 */
import { assert } from '../lib/assert.ts';
import { CorruptionError, DiskDamageError } from '../lib/errors.ts';
import type { Entry, LogIndex } from '../raft/entry.ts';
import type { HardState, LogPosition, LostLog, Write } from '../raft/messages.ts';
import { RULES } from '../raft/rules.ts';
import type { FileSystem } from '../storage/fs.ts';
import type { WalTruncation } from '../storage/wal/recovery.ts';
import type { Wal } from '../storage/wal/wal.ts';
import type { Checkpoints } from './snapshot/checkpoints.ts';
import type { SafetyHooks } from './safety-hooks.ts';
import {
  type OpenedLog,
  type LogOptions,
  mergeHardState,
  recordLoss,
  openLog,
  removeLossRecord,
} from './log-damage.ts';
import {
  RESTART_RECORD,
  type Replay,
  WRITE_RECORD,
  encodeRestart,
  encodeWrite,
  replayAll,
} from './log-replay.ts';

/** The log after the newest checkpoint, as recovered. */
export interface Recovered {
  readonly hard: HardState;
  readonly entries: readonly Entry[];
  /** The torn write at the end of the log, which recovery has removed. */
  readonly cut: WalTruncation | undefined;
  /** The lost part of the log, which this node may have acknowledged. It makes the core abstain from elections. */
  readonly lost: LostLog | undefined;
  /** The reason why recovery truncated a damaged log, or undefined if it did not. */
  readonly damage: string | undefined;
}

export interface LogStoreOptions extends LogOptions {
  /** The checkpoints, which cover the log up to their position. */
  readonly covered: Pick<Checkpoints, 'position'>;
  /** Whether a failed checksum may have hidden a newer checkpoint. A gap before the log then proves disk damage. */
  readonly mayHaveLostCheckpoint?: boolean;
  readonly safetyHooks: Pick<SafetyHooks, 'endAfterReplay'>;
}

/** Few segments are deleted per turn, because each deletion syncs the directory, which takes 100 ms on a busy disk. */
const SEGMENTS_REMOVED_PER_TURN_MAX = 1;

export class LogStore {
  readonly #fs: FileSystem;
  readonly #directory: string;
  readonly #wal: Readonly<Wal>;
  readonly #checkpoints: Pick<Checkpoints, 'position'>;
  /** The highest index in each segment that has a record. A segment may be deleted once that index is compacted. */
  readonly #lastIndexBySegment: Map<number, LogIndex>;
  #hardState: HardState;
  /** Segments below this number may be deleted. */
  #firstKeptSegment = 0;

  private constructor(
    options: LogStoreOptions,
    wal: Readonly<Wal>,
    hard: HardState,
    segmentLast: Map<number, LogIndex>,
  ) {
    this.#fs = options.fs;
    this.#directory = options.directory;
    this.#checkpoints = options.covered;
    this.#wal = wal;
    this.#hardState = hard;
    this.#lastIndexBySegment = segmentLast;
  }

  /**
   * Opens the log below `directory`.
   *
   * @throws CorruptionError when durable records are damaged and may not be lost, or when the log does not continue the checkpoint
   */
  static open(options: LogStoreOptions): { readonly store: LogStore; readonly recovered: Recovered } {
    const openedLog = openLog(options);
    try {
      return LogStore.#begin(openedLog, options);
    } catch (error) {
      openedLog.wal.close();
      throw error;
    }
  }

  static #begin(
    { wal, records, cut, loss, damage }: OpenedLog,
    options: LogStoreOptions,
  ): { readonly store: LogStore; readonly recovered: Recovered } {
    const { fs, directory, covered, safetyHooks } = options;
    const { replay, segmentLast } = replayAll(records, directory, safetyHooks.endAfterReplay);
    const isIncomplete =
      loss !== undefined && RULES.mustAbstain(loss.lost, replay.entries.at(-1) ?? replay.base);
    const continuesCheckpoint = trimToCheckpoint(replay, covered.position, { ...options, isIncomplete });
    const hard = loss === undefined ? replay.hard : mergeHardState(loss, replay.hard);
    const hasNewHardState = hard !== replay.hard;
    replay.hard = hard;
    const store = new LogStore(options, wal, hard, segmentLast);
    // The next entries follow the checkpoint, and must not be read as a continuation of the dropped log.
    if (!continuesCheckpoint || hasNewHardState) store.#appendRestart(covered.position, continuesCheckpoint);
    wal.sync();
    const last = replay.entries.at(-1) ?? replay.base;
    const lost = loss !== undefined && RULES.mustAbstain(loss.lost, last) ? loss.lost : undefined;
    if (loss !== undefined && lost === undefined) removeLossRecord(fs, directory);
    return { store, recovered: { hard: replay.hard, entries: replay.entries, cut, lost, damage } };
  }

  /** Whether the log has failed permanently (see {@link Wal}). */
  get hasFailed(): boolean {
    return this.#wal.hasFailed;
  }

  /** See {@link Wal}. */
  get isInPlace(): boolean {
    return this.#wal.isInPlace;
  }

  get walBytes(): number {
    return this.#wal.bytes;
  }

  /**
   * Appends one write of the core, whose snapshot must already be installed. The write is durable after {@link sync}. If it fails
   * because a resource is exhausted ({@link hasFailed} is false), the same write may be retried.
   *
   * @param segmentBytesMax the next segment begins at this size, or earlier if the log's own limit is lower
   */
  write(write: Write, segmentBytesMax: number = Infinity): void {
    this.#hardState = write.hard ?? this.#hardState;
    if (write.lost !== undefined)
      recordLoss(this.#fs, this.#directory, { lost: write.lost, vote: this.#hardState.vote });
    if (this.#wal.shouldRoll(segmentBytesMax)) this.#wal.roll();
    // The current segment may have no record yet, because it is new, or because a failed write or a crash followed its header.
    const { segment, firstSegment } = this.#wal;
    if (segment > firstSegment && !this.#lastIndexBySegment.has(segment))
      this.#appendRestart(write.snapshot?.position ?? this.#checkpoints.position, true);
    if (write.snapshot !== undefined) this.#appendRestart(write.snapshot.position, write.snapshot.keepLog);
    this.#append(
      WRITE_RECORD,
      encodeWrite(this.#hardState, write.append),
      write.append?.entries.at(-1)?.index,
    );
  }

  /** Makes every write so far durable. */
  sync(): void {
    this.#wal.sync();
  }

  /**
   * Deletes the segments that have no entry after `index`, which a checkpoint must cover. One segment is deleted now, and {@link
   * removeSlice} deletes the rest.
   */
  compact(index: LogIndex): void {
    assert(index <= this.#checkpoints.position.index, 'A checkpoint must cover the compacted entries');
    // Every record contains the term and the vote. If the current segment has no record yet, only the previous segment has them.
    this.#firstKeptSegment = Math.max(0, ...this.#lastIndexBySegment.keys());
    for (const [segment, last] of this.#lastIndexBySegment)
      if (last > index) this.#firstKeptSegment = Math.min(this.#firstKeptSegment, segment);
    for (const segment of this.#lastIndexBySegment.keys())
      if (segment < this.#firstKeptSegment) this.#lastIndexBySegment.delete(segment);
    this.removeSlice();
  }

  /** Whether there are segments left to delete. */
  get isRemoving(): boolean {
    return this.#wal.firstSegment < this.#firstKeptSegment;
  }

  /** Deletes one segment. Deleting many at once would delay heartbeats for seconds. */
  removeSlice(): void {
    this.#wal.sync();
    this.#wal.removeBefore(this.#firstKeptSegment, SEGMENTS_REMOVED_PER_TURN_MAX);
  }

  close(): void {
    this.#wal.close();
  }

  #appendRestart(base: LogPosition, keep: boolean): void {
    this.#append(RESTART_RECORD, [encodeRestart({ hard: this.#hardState, base, keep })]);
  }

  /** @param last the highest log index in the record */
  #append(type: number, payload: readonly Uint8Array[], last: LogIndex = 0): void {
    this.#wal.append(type, 0, payload);
    const { segment } = this.#wal;
    this.#lastIndexBySegment.set(segment, Math.max(this.#lastIndexBySegment.get(segment) ?? 0, last));
  }
}

/** @param base the position of the checkpoint that precedes the recovered log */
export function describeRecovery(recovered: Recovered, base: LogPosition): string {
  const { hard, entries, cut, lost, damage } = recovered;
  const last = entries.at(-1)?.index ?? base.index;
  const log = last === base.index ? 'empty' : `${base.index + 1}–${last}`;
  const notes = [`starts with term ${hard.term}, log ${log}, commit ${hard.commit}`];
  if (cut !== undefined) notes.push(`an unfinished write of ${cut.bytes} bytes was cut`);
  if (damage !== undefined)
    notes.push(`the log was cut before damage and the rest moved to "damaged": ${damage}`);
  if (lost !== undefined) {
    const end = Number.isFinite(lost.index) ? `entry ${lost.index}` : `an entry behind term ${lost.term}`;
    notes.push(`it does not vote until a leader has brought its log up to ${end}`);
  }
  return notes.join('; ');
}

/**
 * Drops the entries that the snapshot covers.
 *
 * @param log.isIncomplete whether records were lost, so that entries which they had replaced may have reappeared
 * @returns false if the log does not continue the snapshot, in which case it restarts after the snapshot
 */
function trimToCheckpoint(
  replay: Replay,
  snapshot: LogPosition,
  log: LogStoreOptions & { readonly isIncomplete: boolean },
): boolean {
  const { directory, isIncomplete, mayHaveLostCheckpoint = false } = log;
  if (replay.base.index > snapshot.index && replay.hard.term > 0) {
    throw new (mayHaveLostCheckpoint ? DiskDamageError : CorruptionError)(
      `Cannot open "${directory}": the log begins after ${replay.base.index}, but the newest snapshot ends at ${snapshot.index}`,
    );
  }
  const entryAtSnapshot = replay.entries[snapshot.index - replay.base.index - 1];
  // The term of the base is unknown if its segment was deleted. An incomplete log is then sure to continue the snapshot only if
  // its base was committed, because there is only one committed entry at each index (State Machine Safety, Figure 3).
  const isBaseTrusted =
    !isIncomplete || replay.base.term === snapshot.term || replay.hard.commit >= snapshot.index;
  const continuesSnapshot =
    snapshot.index === replay.base.index ? isBaseTrusted : entryAtSnapshot?.term === snapshot.term;
  // After a crash between installing a peer's snapshot and writing the log, the log does not reach the snapshot.
  replay.entries = continuesSnapshot ? replay.entries.slice(snapshot.index - replay.base.index) : [];
  replay.base = snapshot;
  replay.hard = {
    term: Math.max(replay.hard.term, snapshot.term),
    vote: replay.hard.term >= snapshot.term ? replay.hard.vote : 0,
    commit: Math.max(replay.hard.commit, snapshot.index),
  };
  return continuesSnapshot;
}
