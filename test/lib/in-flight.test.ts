/** Checks that InFlightMap behaves like a Map. */

import { describe, expect, test } from 'vitest';
import { InFlightMap } from '../../src/lib/in-flight.ts';
import { Random } from '../../src/lib/random.ts';

describe('InFlightMap', () => {
  test('behaves like a Map sorted by key, for any sequence of calls', () => {
    const differences: string[] = [];
    for (let seed = 1; seed <= 60; seed++) {
      const random = new Random(seed);
      const firstKey = random.pick([0, 1, 2 ** 31 - 50, 2 ** 52]);
      const targetSize = random.int(1, 100);
      const inFlight = new InFlightMap<string>();
      const model = new Map<number, string>();
      let nextKey = firstKey;
      for (let i = 0; i < 1000; i++) {
        const [oldestKey = firstKey] = model.keys();
        const key = random.pick([oldestKey, random.int(Math.max(firstKey, nextKey - 200), nextKey), nextKey + 1000]);
        const hasKey = model.has(key);
        if (inFlight.has(key) !== hasKey) differences.push(`seed ${seed}: has ${key}`);
        if (inFlight.get(key) !== model.get(key)) differences.push(`seed ${seed}: get ${key}`);
        if (random.int(0, 9) === 0) {
          inFlight.set(key, `overwritten ${i}`);
          model.set(key, `overwritten ${i}`);
        } else if (model.size > targetSize) {
          if (inFlight.delete(key) !== model.delete(key)) differences.push(`seed ${seed}: ${key}`);
        } else {
          inFlight.set(nextKey, `${i}`);
          model.set(nextKey, `${i}`);
          nextKey += 1;
        }
        if (inFlight.size !== model.size) differences.push(`seed ${seed}: size after ${i}`);
      }
      const sortedEntries = [...model].toSorted(([a], [b]) => a - b);
      if (JSON.stringify([...inFlight]) !== JSON.stringify(sortedEntries)) differences.push(`seed ${seed}: order`);
    }
    expect(differences).toEqual([]);
  });

  test('skips items that are deleted during an iteration', () => {
    const inFlight = new InFlightMap<string>();
    for (let i = 0; i < 40; i++) inFlight.set(i, `${i}`);
    const visitedKeys: number[] = [];
    for (const [key] of inFlight) {
      visitedKeys.push(key);
      inFlight.delete(key);
      inFlight.delete(key + 1);
      inFlight.set(1000 + key, 'later');
    }
    expect(visitedKeys).toEqual(Array.from({ length: 20 }, (_, i) => 2 * i));
    expect(inFlight.size).toBe(20);
  });
});
