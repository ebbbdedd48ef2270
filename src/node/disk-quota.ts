/**
 * Handles shortages of disk space, file descriptors and memory: the core's writes wait, in order, until they succeed, and background work
 * is aborted and restarted later. It also monitors the free space, and rejects client writes while there is still room for the cluster's
 * own needs, such as votes. A data directory that was deleted while the node runs counts as a shortage too: new writes would be lost with
 * the process, but the keys in memory can still be read and exported.
 */
import {
  InterruptedError,
  type Shortage,
  StorageError,
  codeOf,
  messageOf,
  shortageOf,
} from '../lib/errors.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { NodeStatus } from '../net/protocol.ts';
import type { InstalledSnapshot, Write } from '../raft/messages.ts';
import type { Raft } from '../raft/raft.ts';
import { freeBytesOf } from '../storage/files.ts';
import type { FileSystem } from '../storage/fs.ts';
import type { NodeEnv, NodeOptions } from './env.ts';
import type { EventSink, NodeEventDetail } from './events.ts';
import type { Handshakes } from './handshakes.ts';
import type { LogStore } from './log-store.ts';
import type { Figures } from './metrics.ts';
import type { Duties } from './safety-hooks.ts';
import type { Checkpoints } from './snapshot/checkpoints.ts';

/** Interval at which waiting writes are retried. */
const RETRY_MS = 200;
/** Pause before background work restarts, which may need much more space than a write. */
const PAUSE_MS = 1000;
/** Limit of the waiting writes. The leader's window of unacknowledged entries is full long before. */
const WAITING_MAX = 4096;
/**
 * Interval at which the free space is checked. When all disks fill up at once, followers must report it before the leader steps down in
 * their favour, after a heartbeat or two (`RaftConfig.storageStallMs`).
 */
const CHECK_SPACE_MS = 50;
/** Interval at which the node checks that its directory still exists. */
const CHECK_DIRECTORY_MS = 500;
/** Default reserve for the cluster itself: enough for many elections, also when all nodes share a disk. */
const RESERVE_BYTES = 4 * 2 ** 20;

/** The status warns when less space is left than this plus a fraction of the data. */
const WARNING_BYTES = 16 * 2 ** 20;
const WARNING_RATIO = 1 / 4;
/** Only whole segments of the log can be deleted, so a small disk gets several small ones, down to this size. */
const SEGMENTS_MIN = 8;
const SEGMENT_BYTES_MIN = 2 ** 20;

/** Why a node cannot write for now; `directory`: its data directory was deleted or replaced. */
export type WriteObstacle = Shortage | 'directory';

/** Each obstacle and its remedy, in words. */
export const SHORTAGES: Readonly<Record<WriteObstacle, { readonly what: string; readonly remedy: string }>> =
  {
    space: { what: 'the disk is full', remedy: 'make room' },
    descriptors: {
      what: 'no file descriptor is free',
      remedy: 'raise the limit (ulimit -n) or close connections',
    },
    memory: { what: 'the operating system is out of memory', remedy: 'stop other programs' },
    directory: {
      what: 'its data directory was deleted or replaced while it ran',
      remedy: 'save the keys with "oxide-kv export" before you stop it',
    },
  };

/** What {@link DiskRoom} needs of its node. */
export interface DiskRoomContext extends EventSink {
  readonly env: Pick<NodeEnv, 'nowMs'>;
  readonly options: Pick<NodeOptions, 'directory' | 'reserveBytes'>;
  readonly duties: Pick<Duties, 'waitsAfter'>;
  readonly fs: FileSystem;
  readonly figures: Pick<Figures, 'syncs'>;
  readonly handshakes: Pick<Handshakes, 'lives'>;
  readonly checkpoints: Pick<Checkpoints, 'mergeBytes'>;
  readonly store: Pick<LogStore, 'write' | 'sync' | 'hasFailed' | 'isInPlace'>;
  readonly machine: Pick<StateMachine, 'store'>;
  readonly raft: Pick<Raft, 'step'>;
  /** Installs the snapshot that comes with a write. */
  readonly snapshots: { install(snapshot: InstalledSnapshot): void };
  /** Tells how much disk space the next snapshot needs. */
  readonly saving: { readonly roomBytes: number };
  /** The time of the current turn, which {@link DiskRoom.persisted} advances after a sync. */
  nowMs: number;
}

export class DiskRoom {
  readonly #node: DiskRoomContext;
  #waiting: Write[] = [];
  #retryAtMs = Infinity;
  #resumeAtMs = Infinity;
  /** The obstacle of the waiting writes. */
  #obstacle: WriteObstacle = 'space';
  /** The shortage that stopped background work; undefined once some succeeds. */
  #pausedFor: Shortage | undefined;
  #isLow = false;
  /** The directory was deleted or replaced. */
  #isGone = false;
  #checkDirectoryAtMs = -Infinity;
  /** Whether a shortage was last reported to the core. */
  #reportedShort = false;
  #checkSpaceAtMs = -Infinity;
  /** Free space on the disk at the last check; Infinity if the file system does not report it. */
  freeBytes: number = Infinity;
  /**
   * The free space that log and history may still use: the rest is reserved for the next checkpoint and for the cluster itself.
   */
  spareBytes: number = Infinity;
  /** Why the node no longer uses the disk; undefined while it does. */
  failure: string | undefined;

  constructor(node: DiskRoomContext) {
    this.#node = node;
  }

  /** Whether writes become durable at present. */
  get isWriting(): boolean {
    return this.failure === undefined && !this.isWaiting;
  }

  /** Whether writes of the core are waiting, or would have to wait because the directory is gone. */
  get isWaiting(): boolean {
    return this.#isGone || this.#waiting.length > 0;
  }

  /** The shortage that stops client writes; undefined for none. */
  get shortage(): WriteObstacle | undefined {
    if (this.isWaiting) return this.#obstacle;
    return this.#isLow ? 'space' : undefined;
  }

  /** Checks now and then that the directory still exists. Throws StorageError when another process writes there. */
  #checkDirectory(nowMs: number): void {
    if (nowMs < this.#checkDirectoryAtMs || this.failure !== undefined) return;
    this.#checkDirectoryAtMs = nowMs + CHECK_DIRECTORY_MS;
    const isGone = this.#isDirectoryGone();
    if (isGone === this.#isGone) return;
    this.#isGone = isGone;
    this.#obstacle = 'directory';
    const { what, remedy } = SHORTAGES.directory;
    if (isGone) this.#logEvent(`${what}: it acknowledges nothing more, and serves reads; ${remedy}`);
    else this.#logEvent('has its data directory again');
  }

  #isDirectoryGone(): boolean {
    const { handshakes, store } = this.#node;
    try {
      return !handshakes.lives.isPresent || !store.isInPlace;
    } catch (error) {
      const code = error instanceof StorageError ? codeOf(error.cause) : undefined;
      if (code === undefined) throw error;
      // Any other error, such as a lack of file descriptors, proves nothing.
      return this.#isGone || code === 'ENOENT';
    }
  }

  /** Checks the free space now and then. */
  #checkSpace(nowMs: number): void {
    if (nowMs < this.#checkSpaceAtMs || this.failure !== undefined) return;
    this.#checkSpaceAtMs = nowMs + CHECK_SPACE_MS;
    const { fs, options, checkpoints, machine, saving } = this.#node;
    const { directory, reserveBytes = RESERVE_BYTES } = options;
    this.freeBytes = freeBytesOf(fs, directory);
    if (reserveBytes === 0) return;
    this.spareBytes =
      this.freeBytes - reserveBytes - saving.roomBytes - checkpoints.mergeBytes(machine.store);
    // Hysteresis: the shortage ends only when the reserve is free again, or the next write would cause another.
    const isLow = this.spareBytes < (this.#isLow ? reserveBytes : 0);
    if (isLow === this.#isLow) return;
    this.#isLow = isLow;
    if (isLow)
      this.#logEvent(
        `refuses writes, ${this.describe('space')}: the rest is kept for its next snapshot and for elections; make room`,
        { kind: 'diskSpace', isLow: true },
      );
    else this.#logEvent('has room on its disk again', { kind: 'diskSpace', isLow: false });
  }

  /**
   * Whether a snapshot that the core has accepted waits to be installed: until then no later entry can be applied, and no
   * checkpoint written.
   */
  get isInstalling(): boolean {
    return this.#waiting.some(({ snapshot }) => snapshot !== undefined);
  }

  /** See {@link NodeStatus}. */
  get state(): NodeStatus['storage'] {
    if (this.failure !== undefined) return 'failed';
    const shortage = this.shortage ?? this.#pausedFor;
    if (shortage === undefined) return 'ok';
    return shortage === 'space' ? 'full' : 'short';
  }

  /** The present or imminent shortage and its remedy, in a sentence; undefined for none. */
  get problem(): string | undefined {
    if (this.failure !== undefined) return undefined;
    const shortage = this.shortage ?? this.#pausedFor;
    if (shortage !== undefined)
      return `It cannot complete its writes, ${this.describe(shortage)}: ${SHORTAGES[shortage].remedy}`;
    const { options, machine } = this.#node;
    if (this.spareBytes >= WARNING_BYTES + machine.store.bytes * WARNING_RATIO) return undefined;
    return `Its disk is nearly full: "${options.directory}" has ${mebibytes(this.freeBytes)} left, and ${mebibytes(this.freeBytes - this.spareBytes)} of it are reserved for the next snapshot and for elections; free some space soon`;
  }

  /** An obstacle in words; a lack of space with directory and free bytes. */
  describe(shortage: WriteObstacle): string {
    const { what } = SHORTAGES[shortage];
    if (shortage !== 'space') return what;
    return `${what} ("${this.#node.options.directory}" has ${mebibytes(this.freeBytes)} left)`;
  }

  /** Stops all writing for good. */
  fail(why: string): void {
    this.failure ??= why;
    this.#waiting = [];
    this.#retryAtMs = Infinity;
    this.#resumeAtMs = Infinity;
  }

  /** Whether background work must wait: it was aborted a moment ago, or its directory is gone. */
  get isPaused(): boolean {
    return this.#isGone || this.#resumeAtMs < Infinity;
  }

  /** When {@link retry} is due, or background work. */
  get deadlineMs(): number {
    return Math.min(this.#retryAtMs, this.#resumeAtMs);
  }

  /**
   * Makes a write durable, after installing its snapshot. It is queued behind writes that wait.
   *
   * @returns false when the write has to wait; the core is informed. Throws any error that is not a shortage.
   */
  write(write: Write, nowMs: number): boolean {
    if (this.#waiting.length === 0 && this.#attempt([write], nowMs)) return true;
    if (!this.isWaiting) {
      const { what, remedy } = SHORTAGES[this.#obstacle];
      this.#logEvent(
        `cannot write, ${what}: it acknowledges nothing until it can, and serves reads; ${remedy}`,
        this.#obstacle === 'space' ? { kind: 'diskSpace', isLow: true } : undefined,
      );
    }
    // A later hard state replaces an earlier one.
    const { append, snapshot, lost } = this.#waiting.at(-1) ?? {};
    if ((append ?? snapshot ?? lost) === undefined) this.#waiting.pop();
    if (this.#waiting.length >= WAITING_MAX)
      throw new StorageError(`Too many writes are waiting: ${SHORTAGES[this.#obstacle].what}`);
    this.#waiting.push(write);
    this.#reportShortage(nowMs);
    return false;
  }

  /**
   * Retries the waiting writes, checks the free space, and reports durable writes and shortages to the core. Throws any error
   * that is not a shortage.
   */
  retry(nowMs: number): void {
    this.#checkDirectory(nowMs);
    const seq = this.#writeWaiting(nowMs);
    this.#checkSpace(nowMs);
    if (seq !== undefined || this.#reportedShort !== (this.shortage !== undefined))
      this.#reportShortage(nowMs);
    if (seq !== undefined) this.persisted(seq);
  }

  /** Reports to the core that every write up to `seq` is durable. */
  persisted(seq: number): void {
    const { raft, env } = this.#node;
    // The sync may have blocked the thread for long, and the core needs the present time.
    this.#node.nowMs = Math.max(this.#node.nowMs, env.nowMs());
    raft.step(this.#node.nowMs, { kind: 'persisted', seq });
  }

  #reportShortage(nowMs: number): void {
    this.#reportedShort = this.shortage !== undefined;
    this.#node.raft.step(nowMs, { kind: 'shortage', isShort: this.#reportedShort });
  }

  /** @returns the number of the newest write that became durable; undefined for none */
  #writeWaiting(nowMs: number): number | undefined {
    if (nowMs >= this.#resumeAtMs) this.#resumeAtMs = Infinity;
    if (nowMs < this.#retryAtMs) return undefined;
    const last = this.#waiting.at(-1);
    if (last === undefined || !this.#attempt(this.#waiting, nowMs)) return undefined;
    this.#waiting = [];
    this.#retryAtMs = Infinity;
    this.#logEvent(
      'can write again: the waiting writes are on disk',
      this.#obstacle === 'space' ? { kind: 'diskSpace', isLow: false } : undefined,
    );
    return last.seq;
  }

  /** Whether an error is a mere shortage, after which the node may continue. */
  isShortage(error: unknown): error is StorageError {
    const { duties, store } = this.#node;
    return error instanceof StorageError && duties.waitsAfter(error) && !store.hasFailed;
  }

  /** Whether an error is a shortage, or the first one since the directory was deleted. */
  #isObstacle(error: unknown): error is StorageError {
    if (this.isShortage(error)) return true;
    if (!(error instanceof StorageError) || this.#node.store.hasFailed) return false;
    this.#checkDirectoryAtMs = -Infinity;
    this.#checkDirectory(this.#node.nowMs);
    return this.#isGone;
  }

  /** Runs work that will be retried anyway, and ignores a shortage. */
  ignoreShortage(run: () => void): void {
    try {
      run();
    } catch (error) {
      if (!this.#isObstacle(error)) throw error;
    }
  }

  /** Runs background work. @param what its name, for the event @returns false after a shortage: the caller aborts the work */
  tryInBackground(what: string, run: () => void): boolean {
    try {
      run();
      return true;
    } catch (error) {
      if (!this.#isObstacle(error)) throw error;
      this.#resumeAtMs = this.#node.nowMs + PAUSE_MS;
      if (this.#pausedFor === undefined)
        this.#logEvent(`gives up ${what} and tries again later: ${messageOf(error)}`);
      this.#pausedFor = shortageOf(error);
      return false;
    }
  }

  /** Background work has succeeded again. */
  resumed(): void {
    this.#pausedFor = undefined;
  }

  #logEvent(text: string, detail?: NodeEventDetail): void {
    this.#node.logEvent(1, 'disk', text, detail);
  }

  #attempt(writes: readonly Write[], nowMs: number): boolean {
    const { store, snapshots, figures, env } = this.#node;
    if (this.#isGone) {
      this.#retryAtMs = nowMs + RETRY_MS;
      return false;
    }
    try {
      for (const write of writes) {
        if (write.snapshot !== undefined) snapshots.install(write.snapshot);
        store.write(write, Math.max(SEGMENT_BYTES_MIN, this.spareBytes / SEGMENTS_MIN));
      }
    } catch (error) {
      if (error instanceof InterruptedError || !this.#isObstacle(error)) throw error;
      this.#retryAtMs = nowMs + RETRY_MS;
      this.#obstacle = shortageOf(error) ?? 'directory';
      return false;
    }
    const begunMs = env.nowMs();
    store.sync();
    figures.syncs.add(env.nowMs() - begunMs);
    return true;
  }
}

function mebibytes(bytes: number): string {
  return `${(bytes / 2 ** 20).toFixed(1)} MiB`;
}
