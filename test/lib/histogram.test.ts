import { expect, test } from 'vitest';
import { BUCKET_BOUNDS_SECONDS, Histogram } from '../../src/lib/histogram.ts';

test('a histogram counts each duration in the first bucket whose upper bound it does not exceed', () => {
  const histogram = new Histogram();
  // The upper bounds double from 0.1 ms (bucket 0) to 13,107.2 ms (bucket 17). Bucket 18 has no upper bound.
  for (const ms of [0, 0.1, 0.11, 1.6, 13_107.2, 20_000]) histogram.add(ms);
  const nonEmptyBuckets = [...histogram.counts].flatMap((count, bucket) => (count === 0 ? [] : [[bucket, count]]));
  expect(nonEmptyBuckets).toEqual([
    [0, 2],
    [1, 1],
    [4, 1],
    [17, 1],
    [18, 1],
  ]);
  expect(BUCKET_BOUNDS_SECONDS[4]).toBe(0.0016);
  expect(histogram.sumSeconds).toBeCloseTo(33.10901);
});
