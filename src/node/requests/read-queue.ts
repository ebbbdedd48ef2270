/**
 * Gives reads a limited share of each turn, in the units of kv/work-meter.ts. A read runs in slices. If its first slice
 * does not finish it, it continues at the end of this turn and of later ones, in rotation with other paused reads. A
 * long read therefore does not keep the node from sending heartbeats or serving other clients.
 */

import { StaleReadError, type Steps, type WorkMeter } from '../../kv/work-meter.ts';
import { defined } from '../../lib/assert.ts';
import { Deque } from '../../lib/deque.ts';
import { StorageError } from '../../lib/errors.ts';

/** This much work takes about ten milliseconds, or reads 2 MiB. */
export const READ_WORK_PER_TURN = 8192;
const SLICES_PER_TURN = 4;
/** The work that a slice counts besides its versions, so that many small reads are also spread over several turns. */
const SLICE_OVERHEAD_WORK = 8;
/**
 * A paused read holds an iterator and a partial result. So only this many are kept, and further ones begin again later.
 */
export const PAUSED_READS_MAX = 8;
/** One paused read at a time may hold more than this fraction of the meter's `heldBytesMax`. The others wait for it. */
const LARGE_READ_RATIO = 1 / 32;
/** The interval at which reads are retried while a resource is exhausted. */
const RETRY_MS = 50;

interface Read<T> {
  /** Returns the result, or the steps that lead to it. It is called again whenever the read must begin again. */
  readonly start: () => T | Steps<T>;
  /** Returns whether anybody still waits for the result. */
  readonly isWanted: () => boolean;
  /** Called before each later slice, unless the read has failed before and may thus never finish. */
  readonly onProgress?: (nowMs: number) => void;
  readonly onResult: (result: T) => void;
}

interface Task<T> {
  readonly read: Read<T>;
  /** The steps of a paused read. They are undefined while the read waits to begin again. */
  steps: Steps<T> | undefined;
  hasFailed: boolean;
  /** The meter's `putWork` at the last slice. */
  putWork?: number;
  /** The memory that the steps hold, and whether this is the one read that may hold much. */
  heldBytes: number;
  mayGrow?: boolean;
}

export class ReadQueue<T extends { readonly kind: string }> {
  /** The number of reads that their first slice did not finish. */
  pausedCount: number = 0;
  readonly #getMeter: () => WorkMeter;
  readonly #workPerTurn: number;
  readonly #pausedTasks: Task<T>[] = [];
  readonly #waitingTasks: Deque<Task<T>> = new Deque(Infinity);
  #work = 0;
  #isResourceExhausted = false;
  #retryAtMs = -Infinity;

  constructor(getMeter: () => WorkMeter, workPerTurn: number = READ_WORK_PER_TURN) {
    this.#getMeter = getMeter;
    this.#workPerTurn = workPerTurn;
  }

  /** Whether no further scan may begin in this turn. */
  get isTurnUsedUp(): boolean {
    return this.#work >= this.#workPerTurn;
  }

  /** Reads of one key may go on for a second share, so that they never wait behind scans. */
  get hasRoomForLookup(): boolean {
    return this.#work < 2 * this.#workPerTurn;
  }

  get needsAnotherTurn(): boolean {
    return this.#retryAtMs === -Infinity && this.#pausedTasks.length + this.#waitingTasks.length > 0;
  }

  /** The time at which reads that lacked a resource are retried, or Infinity if there are none. */
  get deadlineMs(): number {
    return this.#retryAtMs === -Infinity ? Infinity : this.#retryAtMs;
  }

  /** Runs the first slice of a read. */
  begin(read: Read<T>): void {
    const task = { read, steps: undefined, hasFailed: false, heldBytes: 0 };
    if (this.#runSlice(task, this.#waitingTasks.length === 0) === 'paused') this.pausedCount += 1;
  }

  /** Continues the unfinished reads. They get the rest of the turn's share, but at least half of a share. */
  endTurn(nowMs: number): void {
    if (nowMs >= this.#retryAtMs) this.#retryAtMs = -Infinity;

    this.#work = Math.min(this.#work, this.#workPerTurn / 2);
    this.#continueReads(nowMs);
    this.#work = 0;

    this.#scheduleRetryIfExhausted(nowMs);
  }

  /** Drops all unfinished reads. Their iterators would keep the engine from removing versions and files. */
  clear(): void {
    for (const { steps } of this.#pausedTasks.splice(0)) closeSteps(steps);
    this.#waitingTasks.clear();
  }

  /** Runs slices until the share is used up, no read is left, a resource is exhausted, or a paused read finishes. */
  #continueReads(nowMs: number): void {
    while (this.needsAnotherTurn && !this.isTurnUsedUp && !this.#isResourceExhausted) {
      const task = this.#takeNextTask();
      if (!task.read.isWanted()) {
        closeSteps(task.steps);
        continue;
      }

      if (!task.hasFailed) task.read.onProgress?.(nowMs);
      if (!this.#tryReserveMemory(task)) {
        this.#pausedTasks.push(task);
        continue;
      }

      const wasPaused = task.steps !== undefined;
      const outcome = this.#runSlice(task, true);
      // Paused reads run in rotation, so they tend to finish together, and their results may all be large.
      if (outcome === 'done' && wasPaused) return;
    }
  }

  /** A waiting read goes first if there is room to pause it. Otherwise the paused reads run in rotation. */
  #takeNextTask(): Task<T> {
    const canPauseAnother = this.#pausedTasks.length < PAUSED_READS_MAX;
    const waitingTask = canPauseAnother ? this.#waitingTasks.shift() : undefined;
    return defined(waitingTask ?? this.#pausedTasks.shift(), 'an unfinished read');
  }

  /**
   * Returns whether a read may run its next slice. A small read always may. A large read may only if no other read has
   * the right to grow, and then takes that right. The holder of the right is never refused, so some read always runs.
   *
   * @param task a read that was taken from its queue
   */
  #tryReserveMemory(task: Task<T>): boolean {
    const isLarge = task.steps !== undefined && task.heldBytes > this.#getMeter().heldBytesMax * LARGE_READ_RATIO;
    task.mayGrow = isLarge && !this.#pausedTasks.some(({ mayGrow }) => mayGrow === true);
    return !isLarge || task.mayGrow;
  }

  /** After a read has lacked a resource, no unfinished read continues for `RETRY_MS`. */
  #scheduleRetryIfExhausted(nowMs: number): void {
    if (this.#isResourceExhausted && this.#retryAtMs === -Infinity) this.#retryAtMs = nowMs + RETRY_MS;
    this.#isResourceExhausted = false;
  }

  /** @param isNextInLine whether the read may take a free place among the paused reads */
  #runSlice(task: Task<T>, isNextInLine: boolean): 'done' | 'paused' | 'failed' {
    const meter = this.#getMeter();
    const startWork = meter.work;
    // A long scan pauses between turns. If a client keeps adding keys at the end of the range, the scan might never
    // finish. So each slice may do extra work, twice as much as the puts since the previous slice.
    const catchUpWork = task.steps === undefined ? 0 : 2 * (meter.putWork - (task.putWork ?? 0));
    task.putWork = meter.putWork;
    meter.pauseAtWork = startWork + this.#workPerTurn / SLICES_PER_TURN + catchUpWork;
    meter.heldBytes = task.steps === undefined ? 0 : task.heldBytes;

    let result: T | undefined;
    try {
      const started = task.steps ?? task.read.start();
      if ('kind' in started) {
        result = started;
      } else {
        task.steps = started;
        result = started.next().value;
      }
    } catch (error) {
      if (error instanceof StorageError && error.isResourceExhausted) this.#isResourceExhausted = true;
      else if (!(error instanceof StaleReadError)) throw error;
      this.#waitingTasks.push({ ...task, steps: undefined, hasFailed: true });
      return 'failed';
    } finally {
      meter.pauseAtWork = Infinity;
      task.heldBytes = meter.heldBytes;
      this.#work += SLICE_OVERHEAD_WORK + meter.work - startWork;
    }

    if (result !== undefined) {
      task.read.onResult(result);
    } else if (isNextInLine && this.#pausedTasks.length < PAUSED_READS_MAX) {
      this.#pausedTasks.push(task);
    } else {
      closeSteps(task.steps);
      this.#waitingTasks.push({ ...task, steps: undefined });
    }
    return result === undefined ? 'paused' : 'done';
  }
}

function closeSteps(steps: Steps<unknown> | undefined): void {
  steps?.return(undefined);
}
