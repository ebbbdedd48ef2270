/** The names by which links open a step of the tour or a level, as in `oxide-kv.html#figure-8`. Pure. */
import type { Place } from './lesson.ts';
import { LEVELS } from './levels.ts';
import { OPENING, TOUR } from './tour.ts';

/** The name of free play in an address. */
export const FREE = 'free';
/** All levels loaded from links get this name, so that none can pose as a built-in level. */
export const WRITTEN = 'level';

/** The place that opens if the address names none. */
export const START: Place = { lesson: { name: 'opening', isGuided: false, positions: [OPENING] }, index: 0 };

/** All positions by name. */
export const PLACES: ReadonlyMap<string, Place> = new Map(
  [TOUR, { name: 'levels', isGuided: false, positions: LEVELS }, START.lesson].flatMap((lesson) =>
    lesson.positions.map((_, index) => [nameOf({ lesson, index }), { lesson, index }]),
  ),
);

/** The position's own name; by default its lesson's name with its number there, as in `tour-7`. */
export function nameOf({ lesson, index }: Place): string {
  return lesson.positions[index]?.name ?? `${lesson.name}-${index + 1}`;
}
