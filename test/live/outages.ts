/** Measures outages, which are periods without an acknowledged write while clients kept trying. */

import { type Percentiles, computePercentiles } from './report.ts';

/** Shorter periods are the ordinary wait between two writes on a busy machine. */
const OUTAGE_MS_MIN = 250;
const OUTAGES_MAX = 100_000;

export interface OutageReport {
  /** The durations of the outages. */
  readonly durationMs: Percentiles;
  /** The total duration of the outages, as a percentage of the run. */
  readonly percent: number;
}

export class OutageTracker {
  readonly #startedMs: number;
  readonly #durationsMs: number[] = [];
  #lastWriteMs: number;

  constructor(nowMs: number) {
    this.#startedMs = nowMs;
    this.#lastWriteMs = nowMs;
  }

  /** Must be called for every acknowledged write. */
  recordWrite(nowMs: number): void {
    const gapMs = nowMs - this.#lastWriteMs;
    this.#lastWriteMs = nowMs;
    if (gapMs >= OUTAGE_MS_MIN && this.#durationsMs.length < OUTAGES_MAX) this.#durationsMs.push(gapMs);
  }

  report(nowMs: number): OutageReport {
    const currentGapMs = nowMs - this.#lastWriteMs;
    const durationsMs = currentGapMs >= OUTAGE_MS_MIN ? [...this.#durationsMs, currentGapMs] : this.#durationsMs;
    const totalMs = durationsMs.reduce((sum, ms) => sum + ms, 0);
    const percent = (100 * totalMs) / Math.max(1, nowMs - this.#startedMs);
    return { durationMs: computePercentiles(durationsMs), percent: Number(percent.toFixed(1)) };
  }
}
