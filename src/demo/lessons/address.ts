/** The names by which a link opens a step of the tour or a level, as in `oxide-kv.html#figure-8`. */
import type { Position } from './lesson.ts';
import { LEVELS } from './levels.ts';
import { OPENING, TOUR } from './tour.ts';

/** The name of free play in the URL fragment. */
export const FREE = 'free';
/** All levels loaded from links get this name, so that none can pose as a built-in level. */
export const WRITTEN = 'level';

/** The opening, the steps of the tour and the levels, by name. */
export const PLACES: ReadonlyMap<string, Position> = new Map(
  [OPENING, ...TOUR, ...LEVELS].map((position) => [position.name, position]),
);
