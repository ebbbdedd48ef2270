/** Plays a few random games. random-games.long.test.ts plays many. */
import { expect, test } from 'vitest';
import { expectNoViolation } from './random-games.ts';
import { makeLongWhere } from '../../support/long.ts';

test.each([1, 3])(
  'random commands and faults cause no violation in the correct store (games: %i)',
  makeLongWhere(/games: 3/),
  async (gameCount) => {
    expect(await expectNoViolation(gameCount)).toBeGreaterThan(10 * gameCount);
  },
);
