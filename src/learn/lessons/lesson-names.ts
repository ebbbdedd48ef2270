/** The lesson names that are used as URL fragments, as in `oxide-kv.html#figure-8`. */

import type { LessonSetup } from './lesson.ts';
import { LEVELS } from './levels.ts';
import { PARTS } from './parts.ts';

/** The URL fragment of free play, in which no lesson is open. */
export const FREE_PLAY_NAME = 'free';
/** A student reports this place from a view that is neither a built-in lesson nor free play, such as the sheet. */
export const ELSEWHERE_NAME = 'elsewhere';
/** All levels loaded from links get this name, so that none can pose as a built-in level. */
export const LINKED_LEVEL_NAME = 'level';

/** Maps each name to its lesson: a section of the essay or a level. */
export const LESSONS_BY_NAME: ReadonlyMap<string, LessonSetup> = new Map(
  [...PARTS.flatMap(({ lessons }) => lessons), ...LEVELS].map((lesson) => [lesson.name, lesson]),
);
