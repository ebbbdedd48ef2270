/**
 * The clocks of a simulation. Each node has a monotonic clock, which starts at an arbitrary value and drifts. Nodes use no wall
 * clock, so wall-clock jumps need no simulation.
 */
import { assert } from '../../lib/assert.ts';
import type { Random } from '../../lib/random.ts';

/** How far a clock's rate may deviate from 1, so that no two clocks differ by more than the fraction `drift`. */
export function clockSpread(drift: number): number {
  return (0.9999 * drift) / (2 - drift);
}

/** A random rate within this spread, often one of its limits. */
export function drawRate(random: Random, spread: number): number {
  return 1 + spread * (random.chance(0.5) ? random.pick([-1, 1]) : 2 * random.ratio() - 1);
}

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
