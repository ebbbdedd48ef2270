/** A latency histogram: a fixed array of numbers, so that counting is cheap and needs no more memory over time. */

/** The upper limits of the buckets in seconds: 0.1 ms, doubled up to 13 s. */
export const BUCKET_SECONDS: readonly number[] = Array.from({ length: 18 }, (_, i) => 0.0001 * 2 ** i);

export class Histogram {
  /** Counts by bucket, not cumulative. The last bucket has no upper limit. */
  readonly counts: Float64Array = new Float64Array(BUCKET_SECONDS.length + 1);
  /** Sum of all durations. */
  seconds = 0;

  /** Counts a duration. */
  add(ms: number): void {
    const seconds = ms / 1000;
    let bucket = 0;
    while (seconds > (BUCKET_SECONDS[bucket] ?? Infinity)) bucket += 1;
    this.counts[bucket] = (this.counts[bucket] ?? 0) + 1;
    this.seconds += seconds;
  }
}
