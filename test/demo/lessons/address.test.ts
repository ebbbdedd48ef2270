/** The names of steps and levels in links. */
import { expect, test } from 'vitest';
import { PLACES } from '../../../src/demo/lessons/address.ts';
import { LESSONS } from '../../../src/demo/lessons/lessons.ts';

test('each position has a name of its own that an address can hold', () => {
  for (const name of PLACES.keys()) expect(name).toMatch(/^[a-z][a-z\d-]*$/);
  expect(PLACES.size).toBe(LESSONS.flatMap(({ positions }) => positions).length);
});
