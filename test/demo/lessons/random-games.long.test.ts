/** Plays 30 games of random commands (see random-games.ts), or 1,000 if the environment has `EVERYTHING=1`. */
import { expect, test } from 'vitest';
import { playAndCheckGames } from './random-games.ts';

const GAME_COUNT = process.env['EVERYTHING'] === '1' ? 1000 : 30;

test(`none of ${GAME_COUNT} random games violates a safety property when all Raft rules are enabled`, async () => {
  // The response count shows that the cluster made progress during the games.
  expect(await playAndCheckGames(GAME_COUNT)).toBeGreaterThan(10 * GAME_COUNT);
}, 1_200_000);
