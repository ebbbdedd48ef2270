/**
 * Counts the work of all reads and writes of a store, in versions visited. Tombstones and old versions count too,
 * because skipping them takes time. Work is not measured in time, so that a simulation is deterministic. The work
 * differs between replicas, so it must never affect a result. budget.ts counts the work that does affect results.
 */

import type { Version } from '../storage/version-engine.ts';

/** `onProgress` is called after this much work, which takes a few milliseconds. */
export const WORK_PER_PROGRESS_CALL = 1024;
/** Each multiple of this size in a version counts as one more version. */
const BYTES_PER_WORK = 256;
/** The heap that the objects of a key-value take on their way to a client, besides the bytes of its key and value. */
export const KEY_VALUE_HEAP_BYTES = 384;

/**
 * A read that yields whenever {@link WorkMeter.shouldPause} is true. node/requests/read-queue.ts decides when it
 * continues.
 */
export type Steps<T> = Generator<undefined, T>;

/**
 * Thrown by a paused read whose revision was compacted, or whose iterator a snapshot has ended. The read must begin
 * again.
 */
export class StaleReadError extends Error {}

export function measureWork({ key, value }: Version): number {
  return 1 + Math.floor((key.length + value.length) / BYTES_PER_WORK);
}

export class WorkMeter {
  work: number = 0;
  /** The part of {@link work} that has added versions. A paused scan may yet have to visit them. */
  putWork: number = 0;
  /** Reads pause once {@link work} has reached this value. It is Infinity while an entry is applied. */
  pauseAtWork: number = Infinity;
  /** The memory that the running read holds, and the most that one read may hold. */
  heldBytes: number = 0;
  heldBytesMax: number = Infinity;
  /** Called every few milliseconds during long work. It must not change the state machine. */
  onProgress: (() => void) | undefined;
  #progressAtWork = WORK_PER_PROGRESS_CALL;

  get shouldPause(): boolean {
    return this.work >= this.pauseAtWork;
  }

  /** Counts a version that was read or written, and returns {@link shouldPause}. */
  readonly visit = (version: Version): boolean => this.add(measureWork(version));

  /** Counts other work, and returns {@link shouldPause}. */
  add(work: number): boolean {
    this.work += work;
    if (this.work >= this.#progressAtWork) {
      this.resetProgress();
      this.onProgress?.();
    }
    return this.shouldPause;
  }

  /**
   * Charges memory to the running read, and returns whether it holds too much. That is never so while an entry is
   * applied.
   */
  hold(bytes: number): boolean {
    this.heldBytes += bytes;
    return this.heldBytes > this.heldBytesMax && this.pauseAtWork < Infinity;
  }

  resetProgress(): void {
    this.#progressAtWork = this.work + WORK_PER_PROGRESS_CALL;
  }
}
