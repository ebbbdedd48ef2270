/**
 * Stores the log of a replica on disk. It turns the writes of the Raft core into records of the write-ahead log
 * (log-replay.ts), reads them back after a restart, and removes segments that a checkpoint covers.
 */

import { assert } from '../../lib/assert.ts';
import { CorruptionError, DiskDamageError } from '../../lib/errors.ts';
import type { Entry, LogIndex } from '../../raft/entry.ts';
import type { HardState, LogPosition, LostLog, Write } from '../../raft/messages.ts';
import { RULES } from '../../raft/rules.ts';
import type { FileSystem } from '../../storage/fs.ts';
import type { WalTruncation } from '../../storage/wal/recovery.ts';
import { type WalRecord, formatSegmentName } from '../../storage/wal/segment.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { SafetyHooks } from '../safety-hooks.ts';
import {
  type OpenedLog,
  type LogOptions,
  mergeHardState,
  recordLoss,
  openLog,
  removeLossRecord,
} from './log-damage.ts';
import {
  BASE_RECORD,
  type ReplayedLog,
  WRITE_RECORD,
  decodeLogRecord,
  encodeBase,
  encodeWrite,
  getLastIndex,
  replayAll,
} from './log-replay.ts';

/** The log after the newest checkpoint, as recovered. */
export interface RecoveredLog {
  readonly hardState: HardState;
  readonly entries: readonly Entry[];
  /** The torn write at the end of the log, which recovery has removed. */
  readonly tornWrite: WalTruncation | undefined;
  /**
   * The lost part of the log, which this node may have acknowledged. While it is set, the Raft core abstains from
   * elections.
   */
  readonly lostLog: LostLog | undefined;
  /** The reason why recovery truncated a damaged log, or undefined if it did not. */
  readonly damageReason: string | undefined;
}

interface LogStoreOptions extends LogOptions {
  /** The checkpoints of the state machine. The newest one covers the log up to `position`. */
  readonly checkpoints: { readonly position: LogPosition };
  /**
   * Whether a newer checkpoint may have been skipped because its checksum failed. A gap between the loaded checkpoint
   * and the start of the log is then reported as disk damage.
   */
  readonly mayHaveLostCheckpoint?: boolean;
  readonly safetyHooks: Pick<SafetyHooks, 'getLastIndexAfterReplay'>;
}

/**
 * The number of segments deleted per turn is limited, because each deletion syncs the directory, which takes 100 ms on
 * a busy disk.
 */
const SEGMENTS_REMOVED_PER_TURN_MAX = 1;

export class LogStore {
  readonly #fs: FileSystem;
  readonly #directory: string;
  readonly #wal: Readonly<Wal>;
  readonly #checkpoints: { readonly position: LogPosition };
  /**
   * The highest log index in each segment. Segments without a record are absent. A segment may be deleted once its
   * highest index is compacted.
   */
  readonly #lastIndexBySegment: Map<number, LogIndex>;
  #hardState: HardState;
  /** The index at which the records written so far end the log. */
  #lastIndex: LogIndex;
  /** Segments below this number may be deleted. */
  #firstKeptSegment = 0;
  /** Whether the last record holds something that {@link appendProof} should protect. */
  #needsProof = false;

  private constructor(
    options: LogStoreOptions,
    wal: Readonly<Wal>,
    replay: ReplayedLog,
    lastIndexBySegment: Map<number, LogIndex>,
  ) {
    this.#fs = options.fs;
    this.#directory = options.directory;
    this.#checkpoints = options.checkpoints;
    this.#wal = wal;
    this.#hardState = replay.hardState;
    this.#lastIndex = getLastIndex(replay);
    this.#lastIndexBySegment = lastIndexBySegment;
  }

  /**
   * Opens the log below `directory`.
   *
   * @throws CorruptionError when durable records are damaged and peers cannot restore them, or when the log does not
   *   continue the checkpoint
   */
  static open(options: LogStoreOptions): { readonly store: LogStore; readonly recovered: RecoveredLog } {
    const openedLog = openLog(options);
    try {
      return LogStore.#recover(openedLog, options);
    } catch (error) {
      openedLog.wal.close();
      throw error;
    }
  }

  static #recover(
    { wal, records, truncation, loss, damageReason }: OpenedLog,
    options: LogStoreOptions,
  ): { readonly store: LogStore; readonly recovered: RecoveredLog } {
    const { fs, directory, checkpoints, safetyHooks } = options;
    // Compaction keeps the newest segment that has a record, so a log without records has lost that segment.
    if (records.length === 0 && wal.firstSegment > 1 && loss === undefined) {
      const path = `${directory}/wal/${formatSegmentName(wal.firstSegment - 1)}`;
      throw new CorruptionError(`Cannot open "${path}", which holds the node's term and vote: it is missing`);
    }

    const { replay, lastIndexBySegment } = replayAll(records, directory, safetyHooks.getLastIndexAfterReplay);
    const isIncomplete = loss !== undefined && RULES.mustAbstain(loss.lostLog, replay.entries.at(-1) ?? replay.base);
    const continuesCheckpoint = trimToCheckpoint(replay, checkpoints.position, { ...options, isIncomplete });

    const hardState = loss === undefined ? replay.hardState : mergeHardState(loss, replay.hardState);
    const hasNewHardState = hardState !== replay.hardState;
    replay.hardState = hardState;
    const store = new LogStore(options, wal, replay, lastIndexBySegment);
    // If the log was dropped, a base record marks that later entries follow the checkpoint and not the dropped entries.
    // The record also persists a hard state that was taken from the loss record.
    if (!continuesCheckpoint || hasNewHardState) store.#appendBaseRecord(checkpoints.position, continuesCheckpoint);
    wal.sync();
    store.#needsProof = !endsWithEmptyAppend(records) || !continuesCheckpoint || hasNewHardState;

    const lastPosition = replay.entries.at(-1) ?? replay.base;
    const lostLog = loss !== undefined && RULES.mustAbstain(loss.lostLog, lastPosition) ? loss.lostLog : undefined;
    if (loss !== undefined && lostLog === undefined) removeLossRecord(fs, directory);

    return {
      store,
      recovered: {
        hardState: replay.hardState,
        entries: replay.entries,
        tornWrite: truncation,
        lostLog,
        damageReason,
      },
    };
  }

  /** Whether the log has failed permanently (see {@link Wal}). */
  get hasFailed(): boolean {
    return this.#wal.hasFailed;
  }

  /**
   * Whether the file of the current segment is intact, and has not been replaced by an older copy
   * (see {@link Wal.isSegmentFileCurrent}).
   */
  get isSegmentFileCurrent(): boolean {
    return this.#wal.isSegmentFileCurrent;
  }

  get walBytes(): number {
    return this.#wal.bytes;
  }

  /**
   * Appends one write of the Raft core. If the write contains a snapshot, the snapshot must already be installed. The
   * write is durable after {@link sync}. If the call fails because a resource is exhausted ({@link hasFailed} is
   * false), the same write may be retried.
   *
   * @param segmentBytesMax the next segment begins at this size, or earlier if the log's own limit is lower
   */
  write(write: Partial<Write>, segmentBytesMax: number = Infinity): void {
    // If this write fails, a proof must not record its hard state without its entries.
    this.#needsProof = false;
    this.#hardState = write.hardState ?? this.#hardState;
    if (write.lostLog !== undefined) {
      recordLoss(this.#fs, this.#directory, { lostLog: write.lostLog, vote: this.#hardState.vote });
    }

    if (this.#wal.shouldRoll(segmentBytesMax)) this.#wal.roll();
    // Every segment but the first must begin with a base record. The current segment may have no record yet, because it
    // is new, or because a write failed or the node crashed right after the segment's header was written.
    const { currentSegment, firstSegment } = this.#wal;
    if (currentSegment > firstSegment && !this.#lastIndexBySegment.has(currentSegment)) {
      this.#appendBaseRecord(this.#findSegmentBase(write), true);
    }

    if (write.snapshot !== undefined) this.#appendBaseRecord(write.snapshot.position, write.snapshot.keepLog);
    this.#append(WRITE_RECORD, encodeWrite(this.#hardState, write.append), write.append?.entries.at(-1)?.index);
    if (write.append !== undefined) this.#lastIndex = write.append.after + write.append.entries.length;
    this.#needsProof = true;
  }

  /**
   * Appends no entries, unless the log already ends with such a record. Recovery takes an invalid last record for a
   * torn write, and cuts it off. If the earlier records are ever damaged, this one proves that they were durable, and
   * says where the log ended. It needs no sync, because nothing is lost with it.
   */
  appendProof(): void {
    // A segment without records has nothing to prove, and its header proves the segment before it.
    if (!this.#needsProof || !this.#lastIndexBySegment.has(this.#wal.currentSegment)) return;
    this.sync();
    this.#append(WRITE_RECORD, encodeWrite(this.#hardState, { after: this.#lastIndex, entries: [] }));
    this.#needsProof = false;
  }

  /**
   * Returns the position that precedes a new segment, which is the end of the log so far. If the earlier segments are
   * ever lost, recovery finds that no checkpoint reaches this position, even if the new segment holds only a vote.
   */
  #findSegmentBase(write: Partial<Write>): LogPosition {
    const checkpoint = write.snapshot?.position ?? this.#checkpoints.position;
    return this.#lastIndex > checkpoint.index ? { index: this.#lastIndex, term: 0 } : checkpoint;
  }

  /** The index at which the records written so far end the log. */
  get lastIndex(): LogIndex {
    return this.#lastIndex;
  }

  /** Begins a segment with the term and the vote. A checkpoint at {@link lastIndex} makes all older ones needless. */
  beginSegment(): void {
    this.write({}, 0);
    this.appendProof();

    for (const [segment, index] of this.#lastIndexBySegment) {
      // The entries beyond the end of the log have been replaced.
      this.#lastIndexBySegment.set(segment, Math.min(index, this.#lastIndex));
    }
  }

  /** Makes every write so far durable. */
  sync(): void {
    this.#wal.sync();
  }

  /**
   * Deletes the segments that have no entry after `index`. A checkpoint must cover `index`. One segment is deleted now,
   * and {@link removeNextSegment} deletes the rest.
   */
  compact(index: LogIndex): void {
    assert(index <= this.#checkpoints.position.index, 'A checkpoint must cover the compacted entries');
    // The newest segment that has a record is always kept, because its last record holds the current term and vote.
    // That is the previous segment if the current one is still empty.
    this.#firstKeptSegment = Math.max(0, ...this.#lastIndexBySegment.keys());
    for (const [segment, lastIndex] of this.#lastIndexBySegment) {
      if (lastIndex > index) this.#firstKeptSegment = Math.min(this.#firstKeptSegment, segment);
    }

    for (const segment of this.#lastIndexBySegment.keys()) {
      if (segment < this.#firstKeptSegment) this.#lastIndexBySegment.delete(segment);
    }
    this.removeNextSegment();
  }

  get hasSegmentsToRemove(): boolean {
    return this.#wal.firstSegment < this.#firstKeptSegment;
  }

  /** Deletes one segment. Deleting many at once would delay heartbeats for seconds. */
  removeNextSegment(): void {
    this.#wal.sync();
    this.#wal.removeBefore(this.#firstKeptSegment, SEGMENTS_REMOVED_PER_TURN_MAX);
  }

  close(): void {
    this.#wal.close();
  }

  #appendBaseRecord(base: LogPosition, keepLog: boolean): void {
    this.#append(BASE_RECORD, [encodeBase({ hardState: this.#hardState, base, keepLog })]);
    if (!keepLog) this.#lastIndex = base.index;
  }

  /** @param lastIndex the highest log index in the record */
  #append(type: number, payload: readonly Uint8Array[], lastIndex: LogIndex = 0): void {
    this.#wal.append(type, payload);
    const { currentSegment } = this.#wal;
    this.#lastIndexBySegment.set(
      currentSegment,
      Math.max(this.#lastIndexBySegment.get(currentSegment) ?? 0, lastIndex),
    );
  }
}

function endsWithEmptyAppend(records: readonly WalRecord[]): boolean {
  const last = records.at(-1);
  const record = last && decodeLogRecord(last.type, last.payload);
  return typeof record === 'object' && record.kind === 'write' && record.entries?.length === 0;
}

/** @param base the position of the checkpoint that precedes the recovered log */
export function describeRecovery(recovered: RecoveredLog, base: LogPosition): string {
  const { hardState, entries, tornWrite, lostLog, damageReason } = recovered;
  const lastIndex = entries.at(-1)?.index ?? base.index;
  const logRange = lastIndex === base.index ? 'empty' : `${base.index + 1}–${lastIndex}`;
  const notes = [`starts with term ${hardState.term}, log ${logRange}, commit ${hardState.commit}`];

  if (tornWrite !== undefined) notes.push(`an unfinished write of ${tornWrite.bytes} bytes was cut`);
  if (damageReason !== undefined) {
    notes.push(`the log was cut before damage and the rest moved to "damaged": ${damageReason}`);
  }
  if (lostLog !== undefined) {
    const end = Number.isFinite(lostLog.index)
      ? `entry ${lostLog.index}`
      : `an entry of a term later than ${lostLog.term}`;
    notes.push(`it does not campaign until a leader has brought its log up to ${end}`);
  }
  return notes.join('; ');
}

/**
 * Drops the entries that the snapshot covers.
 *
 * @param options.isIncomplete whether records were lost. Entries that the lost records had overwritten may then have
 *   reappeared.
 * @returns false if the log does not continue the snapshot, in which case the log is reset to begin at the snapshot
 */
function trimToCheckpoint(
  replay: ReplayedLog,
  snapshot: LogPosition,
  options: LogStoreOptions & { readonly isIncomplete: boolean },
): boolean {
  const { directory, isIncomplete, mayHaveLostCheckpoint = false } = options;
  if (replay.base.index > snapshot.index && replay.hardState.term > 0) {
    const ErrorClass = mayHaveLostCheckpoint ? DiskDamageError : CorruptionError;
    throw new ErrorClass(
      `Cannot open "${directory}": the log begins after ${replay.base.index}, but the newest snapshot ends at ${snapshot.index}`,
    );
  }

  const entryAtSnapshot = replay.entries[snapshot.index - replay.base.index - 1];
  // The term of the base is unknown if the base's segment was deleted. If records were lost too, the base may be an
  // overwritten entry. It is then trusted only if it was committed, because there is only one committed entry at each
  // index (State Machine Safety, Figure 3).
  const isBaseTrusted =
    !isIncomplete || replay.base.term === snapshot.term || replay.hardState.commit >= snapshot.index;
  const continuesSnapshot =
    snapshot.index === replay.base.index ? isBaseTrusted : entryAtSnapshot?.term === snapshot.term;

  // After a crash between installing a peer's snapshot and writing the log, the log does not reach the snapshot.
  replay.entries = continuesSnapshot ? replay.entries.slice(snapshot.index - replay.base.index) : [];
  replay.base = snapshot;
  replay.hardState = {
    term: Math.max(replay.hardState.term, snapshot.term),
    vote: replay.hardState.term >= snapshot.term ? replay.hardState.vote : 0,
    commit: Math.max(replay.hardState.commit, snapshot.index),
  };
  return continuesSnapshot;
}
