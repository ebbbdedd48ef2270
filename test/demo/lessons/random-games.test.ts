/** Plays a few games of random commands (see random-games.ts). random-games.long.test.ts plays many more. */
import { expect, test } from 'vitest';
import { playAndCheckGames } from './random-games.ts';

test('random commands and faults violate no safety property when all Raft rules are enabled', async () => {
  // The response count shows that the cluster made progress during the games.
  expect(await playAndCheckGames(3)).toBeGreaterThan(30);
});
