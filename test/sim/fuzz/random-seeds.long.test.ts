/** Runs the fuzzer with arbitrary seeds, which `npm run test:search` varies. */

import { expect, test } from 'vitest';
import { generateCorePlan } from '../../../src/sim/fuzz/core/plan.ts';
import { simulate } from '../../../src/sim/fuzz/run-seeds.ts';
import { runInProcess } from '../../cli/fake-context.ts';
import { listSeeds } from '../../support/seed.ts';
import { DEEP } from '../../support/tags.ts';

/** Whether the fault plan of this seed changes the membership continuously. */
function hasMemberChurn(seed: number): boolean {
  return generateCorePlan(seed).faults.some(({ kind }) => kind === 'member churn');
}

test.each([
  ['core', 20],
  ['log', 20],
  ['full', 2],
  ['disk', 2],
  ['membership', 2],
  ['lease', 2],
  ['damage', 2],
  ['steady', 2],
] as const)('finds no violation: profile %s, %i seeds', DEEP, (profile, count) => {
  for (const seed of listSeeds(count)) {
    expect(simulate(profile, { seed }).failure, `seed ${seed}`).toBeUndefined();
  }
});

test('finds no violation with continuous membership changes', () => {
  const seeds = listSeeds(300).filter(hasMemberChurn);
  expect(seeds.length).toBeGreaterThan(10);
  for (const seed of seeds) expect(simulate('core', { seed }).failure, `seed ${seed}`).toBeUndefined();
});

test('the operator also restarts a member that a stray refuses as removed', async () => {
  const { code, out } = await runInProcess(['sim', '--seed', '1500558', '--profile', 'membership', '--trace']);
  const situation = ['is refused by n6: n2 is no longer a member', 'the strays are stopped'];
  expect(
    situation.filter((text) => !out.includes(text)),
    'the run has changed: find another seed',
  ).toEqual([]);
  expect(code).toBe(0);
});
