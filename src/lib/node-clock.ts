/** The monotonic clock of a node, which may run faster or slower than true time. */

import { assert } from './assert.ts';

export class NodeClock {
  #rate = 1;
  /** A reference point: at the true time `#baseTrueMs`, this clock showed `#baseLocalMs`. */
  #baseTrueMs = 0;
  #baseLocalMs = 0;

  /** Starts the clock of a new process at `localMs`. */
  restart(trueMs: number, localMs: number): void {
    assert(localMs >= 0, 'A clock must start at 0 or later');
    this.#baseTrueMs = trueMs;
    this.#baseLocalMs = localMs;
  }

  /** Changes the rate, relative to true time. The clock does not jump. */
  setRate(rate: number, trueMs: number): void {
    assert(rate > 0, 'The rate of a clock must be positive');
    this.#baseLocalMs = this.read(trueMs);
    this.#baseTrueMs = trueMs;
    this.#rate = rate;
  }

  /** The speed of the clock, relative to true time. */
  get rate(): number {
    return this.#rate;
  }

  /** Returns what the clock shows at `trueMs`, which must not be before the last change of the rate. */
  read(trueMs: number): number {
    return this.#baseLocalMs + (trueMs - this.#baseTrueMs) * this.#rate;
  }

  /**
   * Returns the true time at which the clock shows `localMs`, apart from rounding errors. Infinity maps to Infinity.
   */
  toTrueTime(localMs: number): number {
    return this.#baseTrueMs + (localMs - this.#baseLocalMs) / this.#rate;
  }
}
