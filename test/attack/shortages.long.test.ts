/** Fresh seeds of lives with shortages and crashes. `npm test` has some fixed ones. */
import { test } from 'vitest';
import { attackByShortages } from './shortage-attack.ts';

const FRESH = Math.floor(Math.random() * 2 ** 32);
const COUNT = process.env['EVERYTHING'] === '1' ? 3000 : 1000;

test(`a follower keeps its promises: ${COUNT} seeds from ${FRESH} on`, { timeout: 120_000 }, () => {
  for (let seed = FRESH; seed < FRESH + COUNT; seed++) attackByShortages(seed);
});
