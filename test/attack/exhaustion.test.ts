/** Runs the resource exhaustion attack with fixed seeds. `exhaustion.long.test.ts` runs it with more, random seeds. */
import { test } from 'vitest';
import { attackByExhaustion } from './exhaustion-attack.ts';

const SEED_COUNT = 120;

test(
  'a follower keeps the votes and entries that it acknowledged across resource exhaustion and crashes',
  { timeout: 60_000 },
  () => {
    for (let seed = 1; seed <= SEED_COUNT; seed++) attackByExhaustion(seed);
  },
);
