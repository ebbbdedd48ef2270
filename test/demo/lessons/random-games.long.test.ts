/** A hundred games, or a thousand with `EVERYTHING=1` in the environment. */
import { expect, test } from 'vitest';
import { expectNoBlame } from './random-games.ts';

const GAMES = process.env['EVERYTHING'] === '1' ? 1000 : 100;

test(`no ${GAMES} games blame the sound store`, async () => {
  expect(await expectNoBlame(GAMES)).toBeGreaterThan(10 * GAMES);
}, 1_200_000);
