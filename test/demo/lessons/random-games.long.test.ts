/** Plays thirty random games, or a thousand with `EVERYTHING=1` in the environment. */
import { expect, test } from 'vitest';
import { expectNoViolation } from './random-games.ts';

const GAME_COUNT = process.env['EVERYTHING'] === '1' ? 1000 : 30;

test(`none of ${GAME_COUNT} random games reports a violation in the correct store`, async () => {
  expect(await expectNoViolation(GAME_COUNT)).toBeGreaterThan(10 * GAME_COUNT);
}, 1_200_000);
