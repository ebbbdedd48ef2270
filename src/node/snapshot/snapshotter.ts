/**
 * Saves snapshots of this node: after enough applied entries, when the engine's memory is full, or on request. Then it compacts the log. It
 * writes a slice per turn, since a large store takes longer than an election timeout.
 */
import type { StateMachine } from '../../kv/state-machine.ts';
import { type ErrorReply, type Reply, failed } from '../../net/protocol.ts';
import type { LogIndex } from '../../raft/entry.ts';
import type { Raft } from '../../raft/raft.ts';
import type { CheckpointWriter } from '../../storage/checkpoint.ts';
import { SNAPSHOT_SLICE_BYTES } from '../../storage/snapshot-file.ts';
import type { LongWork } from '../busy-heartbeat.ts';
import type { DiskRoom } from '../disk-quota.ts';
import type { NodeEnv, NodeOptions } from '../env.ts';
import type { EventSink } from '../events.ts';
import type { LogStore } from '../log-store.ts';
import type { Duties } from '../safety-hooks.ts';
import type { Checkpoints } from './checkpoints.ts';
import type { SnapshotTransfer } from './transfer.ts';

/** Entries before a snapshot that stay in the log, so that a follower slightly behind needs no snapshot. */
const TRAILING_ENTRIES = 10_000;
/** Size limit of the trailing entries, or this fraction of a snapshot if that is more. */
const TRAILING_BYTES = 4 * 2 ** 20;
const TRAILING_RATIO = 1 / 8;
/**
 * Size of the log at which a snapshot is due, however few the entries, unless the snapshot would be larger: all of the log is in memory
 * until then.
 */
const LOG_BYTES_MAX = 16 * 2 ** 20;
/** On a small disk a snapshot is due earlier, but the log must reach this fraction of its size. */
const GAIN_RATIO_MIN = 1 / 8;
/** Shortest interval between two snapshots on a full disk. */
const FULL_MS = 1000;
/** Limit of the waiting `compact` requests; further ones are rejected. */
const WAITING_MAX = 64;

/** After each slice of a snapshot that is not urgent, the thread serves clients for this many times its duration. */
const REST_FACTOR = 2;
/** Time limit for the slices of one turn, when the log grows so fast that one is not enough. */
const SLICES_MS_MAX = 25;

interface Saving {
  readonly index: LogIndex;
  readonly writer: CheckpointWriter;
  /** Its approximate size. */
  readonly costBytes: number;
  /** Size of the entries since the snapshot before. */
  readonly loggedBytes: number;
  /** Requests for this snapshot: with any, the whole log before it is compacted. */
  readonly waiting: readonly ((reply: Reply) => void)[];
}

/** What {@link SnapshotSaving} needs of its node. */
export interface SavingContext extends EventSink {
  readonly env: Pick<NodeEnv, 'nowMs' | 'wake'>;
  readonly options: Pick<NodeOptions, 'snapshotEntries' | 'trailingEntries'>;
  readonly duties: Pick<Duties, 'snapshotState'>;
  readonly checkpoints: Checkpoints;
  readonly store: Pick<LogStore, 'compact' | 'isRemoving' | 'removeSlice'>;
  readonly machine: Pick<StateMachine, 'applied' | 'store' | 'stateLines'>;
  readonly raft: Pick<Raft, 'log' | 'step'>;
  readonly room: Pick<
    DiskRoom,
    'spareBytes' | 'failure' | 'isPaused' | 'isInstalling' | 'tryInBackground' | 'resumed'
  >;
  readonly snapshots: Pick<SnapshotTransfer, 'logFloor'>;
  readonly longWork: Pick<LongWork, 'done'>;
  /** The time of the current turn. */
  readonly nowMs: number;
}

export class SnapshotSaving {
  readonly #node: SavingContext;
  #saving: Saving | undefined;
  #requests: ((reply: Reply) => void)[] = [];
  /** When the next slice is due; undefined: at once. */
  #restUntilMs: number | undefined;
  /** Size of the entries applied since the newest snapshot, or the one being written, began. */
  #loggedBytes = 0;
  /** When the last snapshot began. */
  #beganMs = -Infinity;

  constructor(node: SavingContext) {
    this.#node = node;
  }

  /** Whether a snapshot is being written or was requested, or segments are left to remove. */
  get #isBusy(): boolean {
    return this.#saving !== undefined || this.#requests.length > 0 || this.#node.store.isRemoving;
  }

  /** Whether the snapshot is urgent: a client waits for it, or engine, log or disk are full, or soon will be. */
  get #isAwaited(): boolean {
    const { checkpoints, room } = this.#node;
    const waiting = this.#requests.length + (this.#saving?.waiting.length ?? 0);
    const isFull = checkpoints.isDue || this.#loggedBytes > Math.min(LOG_BYTES_MAX, room.spareBytes);
    return waiting > 0 || isFull || this.#isBehind;
  }

  /** Whether the snapshot is behind schedule: it should be complete when the log has half the size at which the next one is due. */
  get #isBehind(): boolean {
    if (this.#saving === undefined) return false;
    const { costBytes, writer } = this.#saving;
    const share = (2 * this.#loggedBytes) / Math.max(LOG_BYTES_MAX, costBytes);
    return writer.writtenBytes < costBytes * Math.min(1, share) - SNAPSHOT_SLICE_BYTES;
  }

  /** Disk space that the next snapshot will need, or the one being written still needs. */
  get roomBytes(): number {
    if (this.#saving === undefined) return this.#costBytes;
    return Math.max(0, this.#saving.costBytes - this.#saving.writer.writtenBytes);
  }

  get #costBytes(): number {
    return this.#node.checkpoints.costBytes(this.#node.machine.store);
  }

  /** An entry of this size was applied. */
  applied(bytes: number): void {
    this.#loggedBytes += bytes;
  }

  /** When {@link work} next has something to do. */
  get deadlineMs(): number {
    return this.#restUntilMs ?? Infinity;
  }

  /** Requests a snapshot of the present state and compaction of the whole log before it. `done` is called once. */
  request(done: (reply: Reply) => void): void {
    if (this.#requests.length >= WAITING_MAX)
      return done(failed('unavailable', 'Too many compaction requests are waiting'));
    this.#requests.push(done);
  }

  /** Does a slice of the snapshot and of the engine's background work. */
  work(): void {
    const { room, checkpoints, env, nowMs } = this.#node;
    const beganMs = env.nowMs();
    const isResting = beganMs < (this.#restUntilMs ?? -Infinity) && !this.#isAwaited;
    if (!isResting) this.#restUntilMs = undefined;
    if (room.failure !== undefined || room.isPaused || room.isInstalling) return;
    let hasMore = false;
    const isDone = room.tryInBackground('a snapshot', () => {
      if (!isResting) this.#advance(nowMs);
      if (!this.#isBusy) room.resumed();
      else if (!isResting && !this.#isAwaited && env.nowMs() > beganMs)
        this.#restUntilMs = env.nowMs() + REST_FACTOR * (env.nowMs() - beganMs);
      hasMore = checkpoints.engine.work() || (this.#isBusy && this.#restUntilMs === undefined);
    });
    if (!isDone) this.abort();
    if (hasMore) env.wake();
  }

  /** Writes some of a snapshot, or begins one that is due; removes one segment. Throws what the disk throws. */
  #advance(nowMs: number): void {
    const { store } = this.#node;
    if (store.isRemoving) store.removeSlice();
    if (this.#saving === undefined) return this.#begin(nowMs);
    const { index, writer, waiting } = this.#saving;
    const { env } = this.#node;
    const untilMs = env.nowMs() + SLICES_MS_MAX;
    let isDone = writer.advance();
    // One turn may append megabytes to the log.
    while (!isDone && this.#isBehind && env.nowMs() < untilMs) isDone = writer.advance();
    if (!isDone) return;
    this.#saving = undefined;
    this.#node.logEvent(2, 'snapshot', `saves a snapshot at ${index}`, { kind: 'snapshotSaved', index });
    this.#saved(index, waiting, nowMs);
  }

  /** Aborts the present snapshot: a newer one was received, or the node stops. Pending requests wait for the next snapshot. */
  abort(): void {
    this.#saving?.writer.abort();
    this.#loggedBytes += this.#saving?.loggedBytes ?? 0;
    this.#requests = [...(this.#saving?.waiting ?? []), ...this.#requests];
    this.#saving = undefined;
  }

  /** Ends all requests, without touching the disk. */
  fail(refusal: ErrorReply): void {
    const waiting = [...(this.#saving?.waiting ?? []), ...this.#requests];
    this.#saving = undefined;
    this.#requests = [];
    for (const done of waiting) done(refusal);
  }

  #begin(nowMs: number): void {
    const { checkpoints, machine, raft, duties, longWork, env } = this.#node;
    const { applied } = machine;
    const newest = checkpoints.position.index;
    if (!this.#isDue(applied - newest, nowMs) && this.#requests.length === 0) return;
    const term = raft.log.term(applied);
    const waiting = this.#requests;
    if (applied <= newest || term === undefined) {
      // Nothing was applied since the newest snapshot, so that one satisfies the requests.
      this.#loggedBytes = 0;
      this.#requests = [];
      if (waiting.length > 0) this.#saved(newest, waiting, nowMs);
      return;
    }
    const begunMs = env.nowMs();
    const state = duties.snapshotState(machine.stateLines());
    longWork.done(begunMs);
    const costBytes = this.#costBytes;
    const writer = checkpoints.begin({ index: applied, term }, raft.log.configAt(applied), state);
    this.#saving = { index: applied, writer, costBytes, loggedBytes: this.#loggedBytes, waiting };
    this.#loggedBytes = 0;
    this.#beganMs = nowMs;
    this.#requests = [];
  }

  /** Whether the log is so long that a snapshot pays off. @param entryCount entries applied since the newest one */
  #isDue(entryCount: number, nowMs: number): boolean {
    const { checkpoints, options, room } = this.#node;
    if (checkpoints.isDue || entryCount >= Math.max(options.snapshotEntries, checkpoints.costEntries))
      return true;
    const costBytes = this.#costBytes;
    if (this.#loggedBytes >= Math.max(LOG_BYTES_MAX, costBytes)) return true;
    if (room.spareBytes <= 0 && nowMs < this.#beganMs + FULL_MS) return false;
    return this.#loggedBytes >= Math.max(room.spareBytes / 4, costBytes * GAIN_RATIO_MIN);
  }

  /** A snapshot up to `snapshotIndex` is durable: answers its requests, and compacts the log. */
  #saved(snapshotIndex: LogIndex, waiting: Saving['waiting'], nowMs: number): void {
    const { raft, store, snapshots, options, room } = this.#node;
    for (const done of waiting) done({ kind: 'ok', index: snapshotIndex });
    const { snapshotEntries } = options;
    const entriesMax = Math.min(options.trailingEntries ?? TRAILING_ENTRIES, snapshotEntries);
    const usual = Math.max(TRAILING_BYTES, this.#costBytes * TRAILING_RATIO);
    const bytesMax = Math.min(usual, room.spareBytes / 8);
    const trailingEntries =
      waiting.length > 0 ? 0 : raft.log.countBefore(snapshotIndex, entriesMax, bytesMax);
    const index = snapshots.logFloor({ nowMs, snapshotIndex, trailingEntries, snapshotEntries });
    raft.step(nowMs, { kind: 'compact', index });
    store.compact(index);
  }
}
