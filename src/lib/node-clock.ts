/** The monotonic clock of a node, which may run faster or slower than true time. */
import { assert } from './assert.ts';

export class NodeClock {
  #rate = 1;
  #trueMs = 0;
  #ownMs = 0;

  /** Starts the clock of a new process at `ownMs`. */
  restart(trueMs: number, ownMs: number): void {
    assert(ownMs >= 0, 'A clock must start at 0 or later');
    this.#trueMs = trueMs;
    this.#ownMs = ownMs;
  }

  /** Changes the rate, relative to true time. The clock does not jump. */
  setRate(rate: number, trueMs: number): void {
    assert(rate > 0, 'The rate of a clock must be positive');
    this.#ownMs = this.read(trueMs);
    this.#trueMs = trueMs;
    this.#rate = rate;
  }

  /** The speed of the clock, relative to true time. */
  get rate(): number {
    return this.#rate;
  }

  /** Returns what the clock shows at `trueMs`, which must not be before the last change of the rate. */
  read(trueMs: number): number {
    return this.#ownMs + (trueMs - this.#trueMs) * this.#rate;
  }

  /** Returns the true time at which the clock shows `ownMs`, up to rounding. Infinity maps to Infinity. */
  toTrueTime(ownMs: number): number {
    return this.#trueMs + (ownMs - this.#ownMs) / this.#rate;
  }
}
