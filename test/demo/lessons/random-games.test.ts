/** A few games. random-games.long.test.ts plays many. */
import { expect, test } from 'vitest';
import { expectNoBlame } from './random-games.ts';

test('the sound store is never blamed, whatever is done to it', async () => {
  expect(await expectNoBlame(12)).toBeGreaterThan(100);
});
