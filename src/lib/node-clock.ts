/** The clock of a node, whose rate may differ from that of true time. */
import { assert } from './assert.ts';

/** A monotonic clock that drifts. */
export class NodeClock {
  #rate = 1;
  #trueMs = 0;
  #ownMs = 0;

  /** Starts the clock of a new process at `ownMs`. */
  restart(trueMs: number, ownMs: number): void {
    assert(ownMs >= 0, 'A clock starts at 0 or later');
    this.#trueMs = trueMs;
    this.#ownMs = ownMs;
  }

  /** Changes the rate, relative to true time. The clock does not jump. */
  setRate(rate: number, trueMs: number): void {
    assert(rate > 0, 'A clock goes forward');
    this.#ownMs = this.read(trueMs);
    this.#trueMs = trueMs;
    this.#rate = rate;
  }

  /** Relative to true time. */
  get rate(): number {
    return this.#rate;
  }

  /** The clock's time at a true time, which must not be before the last change of the rate. */
  read(trueMs: number): number {
    return this.#ownMs + (trueMs - this.#trueMs) * this.#rate;
  }

  /** The true time at which the clock shows `ownMs`, up to rounding; Infinity for Infinity. */
  whenItShows(ownMs: number): number {
    return this.#trueMs + (ownMs - this.#ownMs) / this.#rate;
  }
}
