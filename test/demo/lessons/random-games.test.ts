/** Plays a few random games. random-games.long.test.ts plays many. */
import { expect, test } from 'vitest';
import { expectNoViolation } from './random-games.ts';

test('random commands and faults cause no violation in the correct store', async () => {
  expect(await expectNoViolation(3)).toBeGreaterThan(30);
});
