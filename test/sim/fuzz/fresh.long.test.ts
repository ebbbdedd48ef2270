/** Runs new random seeds each time, and prints them in the test titles. The fixed seeds are in the corpus. */
import { expect, test } from 'vitest';
import { generateCorePlan } from '../../../src/sim/fuzz/core/plan.ts';
import { replayEntry } from '../../support/corpus.ts';

const FIRST_SEED = Math.floor(Math.random() * 2 ** 32);

/** Whether the members change all the time in this run of the core. */
function isTurnover(seed: number): boolean {
  return generateCorePlan(seed).faults.some(({ kind }) => kind === 'turnover');
}

test.each([
  ['core', 20],
  ['log', 20],
  ['full', 2],
  ['disk', 2],
  ['membership', 2],
  ['lease', 2],
  ['damage', 2],
] as const)(
  `finds no violation: profile %s, %i seeds from ${FIRST_SEED} on`,
  { timeout: 120_000 },
  (profile, count) => {
    for (let seed = FIRST_SEED; seed < FIRST_SEED + count; seed++)
      expect(replayEntry({ profile, seed, showed: '' }), `seed ${seed}`).toBeUndefined();
  },
);

test(
  `finds no violation where members change all the time: from ${FIRST_SEED} on`,
  { timeout: 240_000 },
  () => {
    const seeds = Array.from({ length: 300 }, (_, i) => FIRST_SEED + i).filter(isTurnover);
    expect(seeds.length).toBeGreaterThan(10);
    for (const seed of seeds)
      expect(replayEntry({ profile: 'core', seed, showed: '' }), `seed ${seed}`).toBeUndefined();
  },
);
