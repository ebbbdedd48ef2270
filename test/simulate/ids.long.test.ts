/** Tests that the random ids in simulated code never repeat. */
import { getRandomValues, randomBytes, randomInt } from 'node:crypto';
import { expect, test } from 'vitest';
import { simulate } from '../../src/simulate.ts';
import { generateIds } from './ids.ts';

/** Generates numbers that programs base decisions on, such as how long to wait. */
function generateNumbers(): readonly number[] {
  const [one = 0, two = 0] = getRandomValues(new Uint32Array(2));
  return [Math.random(), randomInt(100), randomInt(5, 10), randomBytes(1).readUInt8(), one, two];
}

test('ids never repeat, even for the same seed, whereas other random numbers depend on the seed alone', async () => {
  const runs: { readonly ids: readonly string[]; readonly numbers: readonly number[] }[] = [];
  const body = async (): Promise<void> => {
    // A library may pre-generate ids, and may do so in some runs only.
    if (runs.length % 2 === 0) randomBytes(1000);
    const numbers = generateNumbers();
    const ids = (await Promise.all([generateIds(), generateIds(), generateIds()])).flat();
    ids.push(String(randomInt(2 ** 48 - 1)));
    runs.push({ ids, numbers });
  };
  for (let i = 0; i < 10; i++) await simulate({ seeds: 1 }, body);
  const allIds = runs.flatMap(({ ids }) => ids);
  expect(allIds.length).toBeGreaterThan(600);
  expect(new Set(allIds).size).toBe(allIds.length);
  expect(new Set(runs.map(({ numbers }) => numbers.join())).size).toBe(1);
});
