/** Runs the resource exhaustion attack with fixed seeds. `exhaustion.long.test.ts` runs it with more, random seeds. */
import { test } from 'vitest';
import { attackByExhaustion } from './exhaustion-attack.ts';
import { markMatchingTestsAsLong } from '../support/long.ts';

test.each([
  [1, 20],
  [21, 120],
])(
  'a follower keeps the votes and entries that it acknowledged across resource exhaustion and crashes: seeds %i to %i',
  markMatchingTestsAsLong(/seeds 21/),
  (firstSeed, lastSeed) => {
    for (let seed = firstSeed; seed <= lastSeed; seed++) attackByExhaustion(seed);
  },
);
