/** Plays 30 games of random commands (see random-games.ts), or 1,000 if the environment has `EVERYTHING=1`. */
import { test } from 'vitest';
import { DEEP } from '../../support/tags.ts';
import { expectSafeGames } from './random-games.ts';

const GAME_COUNT = process.env['EVERYTHING'] === '1' ? 1000 : 30;

test(
  `none of ${GAME_COUNT} random games violates a safety property when all Raft rules are enabled`,
  { ...DEEP, timeout: 1_200_000 },
  () => expectSafeGames(GAME_COUNT),
);

test('random commands and faults violate no safety property when all Raft rules are enabled (games: 3)', () =>
  expectSafeGames(3));
