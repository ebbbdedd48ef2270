/** Tests the names that identify tour pages and levels in links. */
import { expect, test } from 'vitest';
import { LESSONS_BY_NAME } from '../../../src/demo/lessons/lesson-names.ts';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { LANDING_PAGE, TOUR } from '../../../src/demo/lessons/tour.ts';

test('each lesson has a unique name that is valid in a URL fragment', () => {
  for (const name of LESSONS_BY_NAME.keys()) expect(name).toMatch(/^[a-z][a-z\d-]*$/);
  expect(LESSONS_BY_NAME.size).toBe([LANDING_PAGE, ...TOUR, ...LEVELS].length);
});
