/** Measures outages, which are periods without an acknowledged write while clients kept trying. */
import { type Summary, summarize } from './report.ts';

/** Shorter periods are the ordinary wait between two writes on a busy machine. */
const OUTAGE_MS_MIN = 250;
const OUTAGES_MAX = 100_000;

export interface OutageReport {
  /** The durations of the outages. */
  readonly windowMs: Summary;
  /** The total duration of the outages, as a percentage of the run. */
  readonly percent: number;
}

export class Outages {
  readonly #startedMs: number;
  readonly #windowsMs: number[] = [];
  #lastMs: number;

  constructor(nowMs: number) {
    this.#startedMs = nowMs;
    this.#lastMs = nowMs;
  }

  /** Must be called for every acknowledged write. */
  recordWrite(nowMs: number): void {
    const windowMs = nowMs - this.#lastMs;
    this.#lastMs = nowMs;
    if (windowMs >= OUTAGE_MS_MIN && this.#windowsMs.length < OUTAGES_MAX) this.#windowsMs.push(windowMs);
  }

  report(nowMs: number): OutageReport {
    const openMs = nowMs - this.#lastMs;
    const all = openMs >= OUTAGE_MS_MIN ? [...this.#windowsMs, openMs] : this.#windowsMs;
    const totalMs = all.reduce((sum, ms) => sum + ms, 0);
    const percent = (100 * totalMs) / Math.max(1, nowMs - this.#startedMs);
    return { windowMs: summarize(all), percent: Number(percent.toFixed(1)) };
  }
}
