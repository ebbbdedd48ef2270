/** Checks that InFlightMap behaves like a Map, but does not keep deleted items alive. */
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe, expect, test } from 'vitest';
import { InFlightMap } from '../../src/lib/in-flight.ts';
import { Random } from '../../src/lib/random.ts';

describe('InFlight', () => {
  test('behaves like a Map sorted by key, for any sequence of calls', () => {
    const differences: string[] = [];
    for (let seed = 1; seed <= 60; seed++) {
      const random = new Random(seed);
      const first = random.pick([0, 1, 2 ** 31 - 50, 2 ** 52]);
      const stays = random.int(1, 100);
      const inFlight = new InFlightMap<string>();
      const model = new Map<number, string>();
      let next = first;
      for (let i = 0; i < 1000; i++) {
        const [oldest = first] = model.keys();
        const number = random.pick([oldest, random.int(Math.max(first, next - 200), next), next + 1000]);
        const has = model.has(number);
        if (inFlight.has(number) !== has) differences.push(`seed ${seed}: has ${number}`);
        if (inFlight.get(number) !== model.get(number)) differences.push(`seed ${seed}: get ${number}`);
        if (random.int(0, 9) === 0) {
          inFlight.set(number, `again ${i}`);
          model.set(number, `again ${i}`);
        } else if (model.size > stays) {
          if (inFlight.delete(number) !== model.delete(number)) differences.push(`seed ${seed}: ${number}`);
        } else {
          inFlight.set(next, `${i}`);
          model.set(next, `${i}`);
          next += 1;
        }
        if (inFlight.size !== model.size) differences.push(`seed ${seed}: size after ${i}`);
      }
      const sorted = [...model].toSorted(([a], [b]) => a - b);
      if (JSON.stringify([...inFlight]) !== JSON.stringify(sorted)) differences.push(`seed ${seed}: order`);
    }
    expect(differences).toEqual([]);
  });

  test('skips items that are deleted during an iteration', () => {
    const inFlight = new InFlightMap<string>();
    for (let i = 0; i < 40; i++) inFlight.set(i, `${i}`);
    const seen: number[] = [];
    for (const [number] of inFlight) {
      seen.push(number);
      inFlight.delete(number);
      inFlight.delete(number + 1);
      inFlight.set(1000 + number, 'later');
    }
    expect(seen).toEqual(Array.from({ length: 20 }, (_, i) => 2 * i));
    expect(inFlight.size).toBe(20);
  });

  test('retains no deleted items, even after it has moved to the old generation', () => {
    setFlagsFromString('--expose-gc');
    const collect: unknown = runInNewContext('gc');
    if (typeof collect !== 'function') throw new Error('There is no collector');
    const inFlight = new InFlightMap<number[]>();
    inFlight.set(0, []);
    // After these collections a Map would be in the old generation, and would retain many of the items that pass through it.
    for (let i = 0; i < 3; i++) collect();
    const before = measureOldSpaceBytes();
    for (let i = 1; i < 300_000; i++) {
      inFlight.set(i, [i, i, i, i, i, i, i, i, i, i]);
      if (i % 256 === 0) for (let j = i - 255; j <= i; j++) inFlight.delete(j);
    }
    expect(measureOldSpaceBytes() - before).toBeLessThan(2 ** 20);
  });
});

/** Returns the size of the objects that have survived young-generation collections. */
function measureOldSpaceBytes(): number {
  const old = getHeapSpaceStatistics().find(({ space_name: name }) => name === 'old_space');
  return old?.space_used_size ?? NaN;
}
