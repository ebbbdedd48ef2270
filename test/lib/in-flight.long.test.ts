/** Tests that the map of in-flight items leaks no memory. */
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe, expect, test } from 'vitest';
import { InFlightMap } from '../../src/lib/in-flight.ts';

describe('InFlightMap', () => {
  test('retains no deleted items, even after V8 has promoted the map to the old generation', () => {
    setFlagsFromString('--expose-gc');
    const collectGarbage: unknown = runInNewContext('gc');
    if (typeof collectGarbage !== 'function') throw new Error('The garbage collector is not exposed');
    const inFlight = new InFlightMap<number[]>();
    inFlight.set(0, []);
    // These collections promote the map to the old generation. A plain Map there would keep many deleted items alive
    // until the next full collection.
    for (let i = 0; i < 3; i++) collectGarbage();
    const bytesBefore = measureOldSpaceBytes();
    for (let i = 1; i < 300_000; i++) {
      inFlight.set(i, [i, i, i, i, i, i, i, i, i, i]);
      if (i % 256 === 0) for (let j = i - 255; j <= i; j++) inFlight.delete(j);
    }
    expect(measureOldSpaceBytes() - bytesBefore).toBeLessThan(2 ** 20);
  });
});

/** Returns the size of the objects that have survived young-generation collections. */
function measureOldSpaceBytes(): number {
  const oldSpace = getHeapSpaceStatistics().find(({ space_name: name }) => name === 'old_space');
  return oldSpace?.space_used_size ?? NaN;
}
