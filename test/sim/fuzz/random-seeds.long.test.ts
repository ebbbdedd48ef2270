/** Runs new random seeds each time, and prints them in the test titles. The fixed seeds are in the corpus. */
import { expect, test } from 'vitest';
import { generateCorePlan } from '../../../src/sim/fuzz/core/plan.ts';
import { replayEntry } from '../../support/corpus.ts';

const FIRST_SEED = Math.floor(Math.random() * 2 ** 32);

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
] as const)(
  `finds no violation: profile %s, %i seeds from ${FIRST_SEED} on`,
  { timeout: 120_000 },
  (profile, count) => {
    for (let seed = FIRST_SEED; seed < FIRST_SEED + count; seed++)
      expect(replayEntry({ profile, seed, finding: '' }), `seed ${seed}`).toBeUndefined();
  },
);

test(`finds no violation with continuous membership changes: seeds from ${FIRST_SEED} on`, { timeout: 240_000 }, () => {
  const seeds = Array.from({ length: 300 }, (_, i) => FIRST_SEED + i).filter(hasMemberChurn);
  expect(seeds.length).toBeGreaterThan(10);
  for (const seed of seeds) expect(replayEntry({ profile: 'core', seed, finding: '' }), `seed ${seed}`).toBeUndefined();
});
