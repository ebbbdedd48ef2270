/**
 * The model of a replica's disk: its durable state, and pending writes. A power cut keeps a random prefix of the pending writes.
 * No write is torn, and no durable data are lost.
 */
import { assert, defined } from '../../../lib/assert.ts';
import type { LogIndex } from '../../../raft/entry.ts';
import type { Config } from '../../../raft/membership.ts';
import type { HardState, LostLog, Write } from '../../../raft/messages.ts';
import type { RealLog } from './real-log.ts';
import { ModelLog, type ModelSnapshot } from './model-log.ts';

/** A write that is not durable yet. */
interface PendingWrite {
  readonly write: Write;
  /** The snapshot that the write installs, if any. */
  readonly snapshot: ModelSnapshot | undefined;
}

/** The disk of one replica, which survives its crashes. */
export class ModelDisk {
  hard: HardState = { term: 0, vote: 0, commit: 0 };
  snapshot: ModelSnapshot;
  log: ModelLog;
  /** The real log, in runs that use one. It then decides what survives a power cut. */
  real: RealLog | undefined;
  /** The sequence number of the newest write. */
  submittedSeq = 0;
  /** The entries that the disk has lost, as reported to the core at its next start. Undefined while the loss is unnoticed. */
  lost: LostLog | undefined;
  /** The entries that the disk has lost, whether noticed or not, with the previous end of the log. */
  #damage: (LostLog & { readonly last: LogIndex; readonly hash: number }) | undefined;
  #pending: PendingWrite[] = [];
  /** If the node was added as a member before this index, it had a different disk at that time. */
  readonly since: LogIndex;

  /**
   * @param config the initial configuration of the cluster
   * @param committedEnd the end of the committed log, if this disk replaces a lost one. The node lacks the committed entries until it
   * rejoins the cluster.
   */
  constructor(config: Config, committedEnd?: { readonly index: LogIndex; readonly hash: number }) {
    this.snapshot = { position: { index: 0, term: 0 }, hash: 0, config };
    this.log = new ModelLog(config);
    this.since = committedEnd === undefined ? 0 : committedEnd.index + 1;
    if (committedEnd !== undefined)
      this.#damage = { ...committedEnd, last: committedEnd.index, term: Infinity };
  }

  get pendingCount(): number {
    return this.#pending.length;
  }

  /** The writes that are not durable, oldest first. */
  get pending(): readonly PendingWrite[] {
    return this.#pending;
  }

  /** Returns the pending writes up to `seq`. */
  listPendingUpTo(seq: number): readonly Write[] {
    return this.#pending.filter(({ write }) => write.seq <= seq).map(({ write }) => write);
  }

  /** The oldest write that is not durable. */
  get oldest(): Write | undefined {
    return this.#pending[0]?.write;
  }

  submit(write: Write, snapshot: ModelSnapshot | undefined): void {
    assert(write.seq === this.submittedSeq + 1, 'Writes are numbered without gaps');
    this.submittedSeq = write.seq;
    this.#pending.push({ write, snapshot });
  }

  /** Makes the oldest write durable. Returns the last index of the log that the write left unchanged. */
  sync(): LogIndex {
    const { write, snapshot } = defined(this.#pending.shift(), 'a write');
    const lastUnchangedIndex = this.log.write(write, snapshot);
    if (snapshot !== undefined) this.snapshot = snapshot;
    this.hard = write.hardState ?? this.hard;
    this.lost = write.lostLog ?? this.lost;
    return lastUnchangedIndex;
  }

  /** Discards the pending writes, as a power cut does. */
  dropPending(): void {
    this.#pending = [];
    this.submittedSeq = 0;
  }

  /**
   * Drops the log after the index `after`. With `blind`, the node does not know where its log ended. With `unnoticed`, it does
   * not notice the loss at all.
   */
  damage(after: LogIndex, how: 'noticed' | 'blind' | 'unnoticed'): void {
    const { index, hash } = this.log.last;
    const lost = { index: how === 'blind' ? Infinity : index, term: this.hard.term };
    this.#damage = { ...lost, last: index, hash };
    if (how !== 'unnoticed') this.lost = lost;
    this.log.cut(after);
  }

  get isDamaged(): boolean {
    return this.#damage !== undefined;
  }

  /** Whether lost entries are still missing, so that the node must abstain from elections. */
  get isIncomplete(): boolean {
    if (this.#damage === undefined) return false;
    const { last, hash, term } = this.#damage;
    return this.log.baseIndex < last && this.log.hashAt(last) !== hash && this.log.lastTerm <= term;
  }

  /** Stores a snapshot, and compacts the log up to `from`. */
  keepSnapshot(snapshot: ModelSnapshot, from: LogIndex): void {
    this.snapshot = snapshot;
    this.log.compact(from);
  }
}
