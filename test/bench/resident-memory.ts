/** Tracks the resident memory of the process during a load. */
import { setInterval } from 'node:timers';

const MEBIBYTE = 2 ** 20;

export interface MemoryReport {
  readonly residentMiBMax: number;
  /** The resident memory over time, with one sample every ten seconds. */
  readonly residentMiB: readonly number[];
}

/**
 * Samples the resident size of the whole process, including all threads. Sample often, because peaks between samples are missed.
 */
export class ResidentMemorySampler {
  readonly #intervalMs: number;
  readonly #log: (line: string) => void;
  readonly #startedMs = performance.now();
  readonly #samples: number[] = [];
  #peakMiB = 0;
  #nextLogMs: number;
  #timer: NodeJS.Timeout | undefined;

  constructor(log: (line: string) => void, intervalMs = 10_000) {
    this.#log = log;
    this.#intervalMs = intervalMs;
    this.#nextLogMs = this.#startedMs + intervalMs;
  }

  /** Takes a sample, and logs a line if one is due. */
  sample(describeProgress: () => string): void {
    const mebibytes = Math.round(process.memoryUsage.rss() / MEBIBYTE);
    this.#peakMiB = Math.max(this.#peakMiB, mebibytes);
    const nowMs = performance.now();
    if (nowMs < this.#nextLogMs) return;
    this.#nextLogMs += this.#intervalMs * Math.ceil((nowMs - this.#nextLogMs) / this.#intervalMs || 1);
    this.#samples.push(mebibytes);
    const seconds = Math.round((nowMs - this.#startedMs) / 1000);
    this.#log(`${String(seconds).padStart(5)} s  ${describeProgress()}, ${mebibytes} MiB resident`);
  }

  /** Takes samples on a timer until {@link stop} is called. */
  start(describeProgress: () => string): void {
    this.#timer = setInterval(() => this.sample(describeProgress), 200);
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  get report(): MemoryReport {
    return { residentMiBMax: this.#peakMiB, residentMiB: this.#samples };
  }
}
