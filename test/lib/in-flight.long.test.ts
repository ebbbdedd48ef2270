/** Tests that the map of in-flight items leaks no memory. */
import { describe, expect, test } from 'vitest';
import { InFlightMap } from '../../src/lib/in-flight.ts';
import { measureOldSpaceBytes, promoteLiveObjects } from '../support/heap.ts';

describe('InFlightMap', () => {
  test('retains no deleted items, even after V8 has promoted the map to the old generation', () => {
    const inFlight = new InFlightMap<number[]>();
    inFlight.set(0, []);
    promoteLiveObjects();
    const bytesBefore = measureOldSpaceBytes();
    for (let i = 1; i < 300_000; i++) {
      inFlight.set(i, [i, i, i, i, i, i, i, i, i, i]);
      if (i % 256 === 0) for (let j = i - 255; j <= i; j++) inFlight.delete(j);
    }
    expect(measureOldSpaceBytes() - bytesBefore).toBeLessThan(2 ** 20);
  });
});
