/** Runs the resource exhaustion attack with random seeds. `npm test` runs it with fixed seeds. */
import { test } from 'vitest';
import { attackByExhaustion } from './exhaustion-attack.ts';

const FIRST_SEED = Math.floor(Math.random() * 2 ** 32);
const SEED_COUNT = process.env['EVERYTHING'] === '1' ? 3000 : 1000;

test(
  `a follower keeps the votes and entries that it acknowledged: ${SEED_COUNT} seeds from ${FIRST_SEED} on`,
  { timeout: 120_000 },
  () => {
    for (let seed = FIRST_SEED; seed < FIRST_SEED + SEED_COUNT; seed++) attackByExhaustion(seed);
  },
);
