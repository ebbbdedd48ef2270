/** Runs the resource exhaustion attack with fixed seeds. `exhaustion.long.test.ts` runs it with many more seeds. */
import { test } from 'vitest';
import { attackByExhaustion } from './exhaustion-attack.ts';

test('a follower keeps the votes and entries that it acknowledged across resource exhaustion and crashes: seeds 1 to 20', () => {
  for (let seed = 1; seed <= 20; seed++) attackByExhaustion(seed);
});
