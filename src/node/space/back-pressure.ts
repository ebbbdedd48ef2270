/**
 * Throttles writes while the storage engine's table compactions fall behind, so that writes need not be rejected later.
 * The allowed rate is a fraction of the write rate that was measured before throttling began. LevelDB delays each write
 * by a millisecond for the same reason, and RocksDB limits the rate ("Write Stalls" in its wiki).
 *
 * Writes also wait while those that are not applied yet could use up the memory quota. They never wait for the whole
 * log to be applied, because the leader's own entries may keep that from ever happening.
 */

import { TXN_TREE_OPERATIONS_MAX } from '../../kv/operation.ts';
import type { LogIndex } from '../../raft/entry.ts';
import { VERSION_OVERHEAD_BYTES } from '../../storage/memory-engine.ts';
import { computeInFlightBytes } from './heap-shares.ts';

/** The write rate is averaged over this period. */
const AVERAGING_PERIOD_MS = 5000;
/** The minimum write rate that is assumed, in case the engine is already behind when the node starts. */
const BYTES_PER_MS_MIN = 1024;
/** The budget accumulates for at most this long, which limits the size of a burst. */
const BURST_MS = 50;
/** The minimum length of a pause. All waiting writes are retried after each pause. */
const PAUSE_MS_MIN = 5;

/** The back-pressure of one node. Followers measure the rate too, in case they become leader. */
export class BackPressure {
  #lastUpdateMs: number;
  #pressurePercent = 0;
  /** The average rate of applied writes. It is measured only while there is no pressure. */
  #bytesPerMs = 0;
  /** The bytes applied since the last {@link update}. */
  #appliedBytes = 0;
  /**
   * The bytes that may be admitted now under pressure. It is negative after a write that was larger than the budget.
   */
  #budgetBytes = 0;
  /** The memory that further writes may take. It is computed again once the entry at `#awaitedIndex` is applied. */
  #memoryBudgetBytes = Infinity;
  #awaitedIndex: LogIndex = 0;
  /** The memory that the writes after `#awaitedIndex` may take. */
  #admittedBytes = 0;
  /** The time at which writes are admitted again. */
  pausedUntilMs: number = -Infinity;
  /** The number of writes that were admitted at a throttled rate. */
  throttledCount = 0;

  constructor(nowMs: number) {
    this.#lastUpdateMs = nowMs;
  }

  /**
   * Updates the budget. Call it before reading {@link state}.
   *
   * @param pressurePercent how far the engine's table compactions are behind, from 0 (no throttling) to 100 (writes are
   *   rejected)
   */
  update(nowMs: number, pressurePercent: number): void {
    const elapsedMs = Math.max(0, nowMs - this.#lastUpdateMs);
    this.#lastUpdateMs = nowMs;

    if (elapsedMs > 0) {
      const weight = this.#pressurePercent > 0 ? 0 : elapsedMs / (elapsedMs + AVERAGING_PERIOD_MS);
      this.#bytesPerMs += weight * (this.#appliedBytes / elapsedMs - this.#bytesPerMs);
      this.#appliedBytes = 0;
    }

    this.#pressurePercent = pressurePercent;
    const rate = this.#throttledBytesPerMs;
    this.#budgetBytes = Math.min(this.#budgetBytes + rate * elapsedMs, rate * BURST_MS);
    if (this.#memoryBudgetBytes <= 0) this.pausedUntilMs = nowMs + PAUSE_MS_MIN;
  }

  /** @param spareBytes the unused memory quota at `appliedIndex` */
  updateMemoryBudget(spareBytes: number, appliedIndex: LogIndex, lastIndex: LogIndex, isLeader: boolean): void {
    if (isLeader && appliedIndex < this.#awaitedIndex) return;

    // A follower has not counted the entries in its log. If it becomes leader, they must be applied before it admits a
    // write.
    const bytesIfBehind = isLeader ? this.#admittedBytes : Infinity;
    const unappliedBytes = appliedIndex === lastIndex ? 0 : bytesIfBehind;
    this.#memoryBudgetBytes = computeInFlightBytes(spareBytes) - unappliedBytes;
    this.#awaitedIndex = lastIndex;
    this.#admittedBytes = 0;
  }

  /**
   * In the state `paused`, writes wait. In the state `rejecting`, they are rejected, because the engine can take no
   * more.
   */
  get state(): 'open' | 'paused' | 'rejecting' {
    if (this.#memoryBudgetBytes <= 0) return 'paused';
    if (this.#pressurePercent <= 0) return 'open';
    if (this.#pressurePercent >= 100) return 'rejecting';
    return this.#lastUpdateMs >= this.pausedUntilMs ? 'open' : 'paused';
  }

  get waitsForEngine(): boolean {
    return this.#pressurePercent > 0 && this.state !== 'open';
  }

  recordApplied(bytes: number): void {
    this.#appliedBytes += bytes;
  }

  recordAdmitted(bytes: number): void {
    // The command is not decoded here, so it counts as the most puts that it could hold, at ten bytes each.
    const memoryBytes = bytes + Math.min(bytes / 10, TXN_TREE_OPERATIONS_MAX) * VERSION_OVERHEAD_BYTES;
    this.#memoryBudgetBytes -= memoryBytes;
    this.#admittedBytes += memoryBytes;

    // At full pressure, only writes that add no data get here. The rate is zero, so their pause would never end.
    if (this.#pressurePercent === 0 || this.#pressurePercent >= 100) return;
    this.throttledCount += 1;
    this.#budgetBytes -= bytes;
    if (this.#budgetBytes > 0) return;
    this.pausedUntilMs = this.#lastUpdateMs + Math.max(PAUSE_MS_MIN, -this.#budgetBytes / this.#throttledBytesPerMs);
  }

  get #throttledBytesPerMs(): number {
    return (Math.max(this.#bytesPerMs, BYTES_PER_MS_MIN) * (100 - this.#pressurePercent)) / 100;
  }
}
