/** Tests the names that identify sections of the essay and levels in links. */

import { expect, test } from 'vitest';
import { LESSONS_BY_NAME } from '../../../src/learn/lessons/lesson-names.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { PARTS } from '../../../src/learn/lessons/parts.ts';

test('each lesson has a unique name that is valid in a URL fragment', () => {
  for (const name of LESSONS_BY_NAME.keys()) expect(name).toMatch(/^[a-z][a-z\d-]*$/);
  expect(LESSONS_BY_NAME.size).toBe([...PARTS.flatMap(({ lessons }) => lessons), ...LEVELS].length);
});
