/** Runs the resource exhaustion attack, with a few fixed seeds and with many others. */

import { test } from 'vitest';
import { listSeeds } from '../support/seed.ts';
import { LONG } from '../support/tags.ts';
import { attackByExhaustion } from './exhaustion-attack.ts';

test('a follower keeps the votes and entries that it acknowledged across resource exhaustion and crashes: seeds 1 to 20', () => {
  for (let seed = 1; seed <= 20; seed++) attackByExhaustion(seed);
});

const SEED_COUNT = process.env['EVERYTHING'] === '1' ? 3000 : 1000;

test(`a follower keeps the votes and entries that it acknowledged: ${SEED_COUNT} seeds`, LONG, () => {
  for (const seed of listSeeds(SEED_COUNT)) {
    try {
      attackByExhaustion(seed);
    } catch (error) {
      throw new Error(`The attack with seed ${seed} failed`, { cause: error });
    }
  }
});

test(
  'a follower keeps the votes and entries that it acknowledged across resource exhaustion and crashes: seeds 21 to 120',
  LONG,
  () => {
    for (let seed = 21; seed <= 120; seed++) attackByExhaustion(seed);
  },
);
