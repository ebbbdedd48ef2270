/**
 * The model of a replica's disk: its durable state and its pending writes. A random prefix of the pending writes
 * survives a power cut. A power cut never tears a write or loses durable data.
 */

import { assert, defined } from '../../../lib/assert.ts';
import type { LogIndex } from '../../../raft/entry.ts';
import type { Config } from '../../../raft/membership.ts';
import type { HardState, LostLog, Write } from '../../../raft/messages.ts';
import { ModelLog, type ModelSnapshot } from './model-log.ts';
import type { RealLog } from './real-log.ts';

/** A write that is not durable yet. */
interface PendingWrite {
  readonly write: Write;
  /** The snapshot that the write installs, if any. */
  readonly snapshot: ModelSnapshot | undefined;
}

/** The disk of one replica, which survives its crashes. */
export class ModelDisk {
  hardState: HardState = { term: 0, vote: 0, commit: 0 };
  snapshot: ModelSnapshot;
  log: ModelLog;
  /**
   * The production log store on a simulated file system, in runs that use it. If it is set, it decides what survives a
   * power cut.
   */
  realLog: RealLog | undefined;
  /** The sequence number of the newest write. */
  submittedSeq = 0;
  /**
   * The entries that the disk has lost, as reported to the core at its next start. It stays undefined if the node does
   * not notice the loss.
   */
  lostLog: LostLog | undefined;
  /**
   * The entries that the disk has actually lost, whether or not the node detects the loss. `last` and `hash` are the
   * last index and the hash of the log before the loss.
   */
  actualLoss: (LostLog & { readonly last: LogIndex; readonly hash: number }) | undefined;
  #pendingWrites: PendingWrite[] = [];
  /**
   * The first index that was uncommitted when this disk replaced a wiped one, or 0 for the node's first disk. A
   * configuration entry before this index that adds the node refers to the node with its previous disk.
   */
  readonly createdAtIndex: LogIndex;

  /**
   * @param config the initial configuration of the cluster
   * @param lastCommitted the index and hash of the last committed entry, if this disk replaces a lost one. The node
   *   lacks the committed entries until it rejoins the cluster.
   */
  constructor(config: Config, lastCommitted?: { readonly index: LogIndex; readonly hash: number }) {
    this.snapshot = { position: { index: 0, term: 0 }, hash: 0, config };
    this.log = new ModelLog(config);
    this.createdAtIndex = lastCommitted === undefined ? 0 : lastCommitted.index + 1;
    if (lastCommitted !== undefined) this.actualLoss = { ...lastCommitted, last: lastCommitted.index, term: Infinity };
  }

  get pendingCount(): number {
    return this.#pendingWrites.length;
  }

  /** The writes that are not durable, oldest first. */
  get pendingWrites(): readonly PendingWrite[] {
    return this.#pendingWrites;
  }

  /** Returns the pending writes up to `seq`. */
  listPendingUpTo(seq: number): readonly Write[] {
    return this.#pendingWrites.filter(({ write }) => write.seq <= seq).map(({ write }) => write);
  }

  get oldestPending(): Write | undefined {
    return this.#pendingWrites[0]?.write;
  }

  submit(write: Write, snapshot: ModelSnapshot | undefined): void {
    assert(write.seq === this.submittedSeq + 1, 'Writes are numbered without gaps');
    this.submittedSeq = write.seq;
    this.#pendingWrites.push({ write, snapshot });
  }

  /** Makes the oldest write durable. Returns the last index of the log that the write left unchanged. */
  syncOldest(): LogIndex {
    const { write, snapshot } = defined(this.#pendingWrites.shift(), 'a write');
    const lastUnchangedIndex = this.log.write(write, snapshot);
    if (snapshot !== undefined) this.snapshot = snapshot;
    this.hardState = write.hardState ?? this.hardState;
    this.lostLog = write.lostLog ?? this.lostLog;
    return lastUnchangedIndex;
  }

  /** Discards the pending writes, as a power cut does. */
  dropPending(): void {
    this.#pendingWrites = [];
    this.submittedSeq = 0;
  }

  get isDamaged(): boolean {
    return this.actualLoss !== undefined;
  }

  /** Whether lost entries are still missing, so that the node must abstain from elections. */
  get isMissingLostEntries(): boolean {
    if (this.actualLoss === undefined) return false;
    const { last, hash, term } = this.actualLoss;
    return this.log.baseIndex < last && this.log.hashAt(last) !== hash && this.log.lastTerm <= term;
  }

  /** Stores a snapshot, and compacts the log up to `compactIndex`. */
  saveSnapshot(snapshot: ModelSnapshot, compactIndex: LogIndex): void {
    this.snapshot = snapshot;
    this.log.compact(compactIndex);
  }
}
