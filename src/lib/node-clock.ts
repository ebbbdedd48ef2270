/** The monotonic clock of a node, which may run faster or slower than true time. */
import { assert } from './assert.ts';

export class NodeClock {
  #rate = 1;
  /** A reference point: at the true time `#baseTrueMs`, this clock showed `#baseOwnMs`. */
  #baseTrueMs = 0;
  #baseOwnMs = 0;

  /** Starts the clock of a new process at `ownMs`. */
  restart(trueMs: number, ownMs: number): void {
    assert(ownMs >= 0, 'A clock must start at 0 or later');
    this.#baseTrueMs = trueMs;
    this.#baseOwnMs = ownMs;
  }

  /** Changes the rate, relative to true time. The clock does not jump. */
  setRate(rate: number, trueMs: number): void {
    assert(rate > 0, 'The rate of a clock must be positive');
    this.#baseOwnMs = this.read(trueMs);
    this.#baseTrueMs = trueMs;
    this.#rate = rate;
  }

  /** The speed of the clock, relative to true time. */
  get rate(): number {
    return this.#rate;
  }

  /** Returns what the clock shows at `trueMs`, which must not be before the last change of the rate. */
  read(trueMs: number): number {
    return this.#baseOwnMs + (trueMs - this.#baseTrueMs) * this.#rate;
  }

  /** Returns the true time at which the clock shows `ownMs`, up to rounding. Infinity maps to Infinity. */
  toTrueTime(ownMs: number): number {
    return this.#baseTrueMs + (ownMs - this.#baseOwnMs) / this.#rate;
  }
}
