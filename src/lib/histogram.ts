/** A latency histogram. Its buckets are a fixed array, so recording is cheap and its memory does not grow. */

/** The upper limits of the buckets in seconds. They start at 0.1 ms and double up to 13 s. */
export const BUCKET_BOUNDS_SECONDS: readonly number[] = Array.from({ length: 18 }, (_, i) => 0.0001 * 2 ** i);

export class Histogram {
  /** The count of each bucket, which is not cumulative. The last bucket has no upper limit. */
  readonly counts: Float64Array = new Float64Array(BUCKET_BOUNDS_SECONDS.length + 1);
  sumSeconds = 0;

  add(ms: number): void {
    const seconds = ms / 1000;
    let bucket = 0;
    while (seconds > (BUCKET_BOUNDS_SECONDS[bucket] ?? Infinity)) bucket += 1;
    this.counts[bucket] = (this.counts[bucket] ?? 0) + 1;
    this.sumSeconds += seconds;
  }
}
