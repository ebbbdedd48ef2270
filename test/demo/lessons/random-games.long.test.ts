/** Plays thirty random games, or a thousand with `EVERYTHING=1` in the environment. */
import { expect, test } from 'vitest';
import { expectNoViolation } from './random-games.ts';

const GAMES = process.env['EVERYTHING'] === '1' ? 1000 : 30;

test(`none of ${GAMES} random games reports a violation in the correct store`, async () => {
  expect(await expectNoViolation(GAMES)).toBeGreaterThan(10 * GAMES);
}, 1_200_000);
