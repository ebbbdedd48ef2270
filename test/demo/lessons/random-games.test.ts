/** Plays a few games of random commands (see random-games.ts). random-games.long.test.ts plays many more. */
import { expect, test } from 'vitest';
import { playAndCheckGames } from './random-games.ts';
import { markMatchingTestsAsLong } from '../../support/long.ts';

test.each([1, 3])(
  'random commands and faults violate no safety property when all Raft rules are enabled (games: %i)',
  markMatchingTestsAsLong(/games: 3/),
  async (gameCount) => {
    // The response count shows that the cluster made progress during the games.
    expect(await playAndCheckGames(gameCount)).toBeGreaterThan(10 * gameCount);
  },
);
