/** Plays one game of random commands (see random-games.ts). random-games.long.test.ts plays many more. */
import { test } from 'vitest';
import { expectSafeGames } from './random-games.ts';

test('random commands and faults violate no safety property when all Raft rules are enabled (games: 1)', () =>
  expectSafeGames(1));
