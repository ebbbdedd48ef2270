/** All lessons. Tests play every solution, and check the claims of their texts. */
import type { Lesson } from './lesson.ts';
import { LEVELS } from './levels.ts';
import { START } from './opening.ts';
import { TOUR } from './tour.ts';

/** The page starts with the last of them, the opening. */
export const LESSONS: readonly [tour: Lesson, levels: Lesson, opening: Lesson] = [
  TOUR,
  { name: 'levels', title: 'Levels', isGuided: false, positions: LEVELS },
  START.lesson,
];
