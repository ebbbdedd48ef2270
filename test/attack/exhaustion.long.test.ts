/** Runs the resource exhaustion attack with random seeds. `npm test` runs it with fixed seeds. */
import { test } from 'vitest';
import { attackByExhaustion } from './exhaustion-attack.ts';

const FRESH = Math.floor(Math.random() * 2 ** 32);
const COUNT = process.env['EVERYTHING'] === '1' ? 3000 : 1000;

test(
  `a follower keeps the votes and entries that it acknowledged: ${COUNT} seeds from ${FRESH} on`,
  { timeout: 120_000 },
  () => {
    for (let seed = FRESH; seed < FRESH + COUNT; seed++) attackByExhaustion(seed);
  },
);
