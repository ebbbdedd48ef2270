/** Runs the resource exhaustion attack with many seeds, most of them random. `npm test` runs it with a few fixed seeds. */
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

test('a follower keeps the votes and entries that it acknowledged across resource exhaustion and crashes: seeds 21 to 120', () => {
  for (let seed = 21; seed <= 120; seed++) attackByExhaustion(seed);
});
