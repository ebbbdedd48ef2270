/** The marks on the tape, the timeline at the bottom of the screen: the turning points of a run, taken from its events. Pure. */
import type { ScreenEvent } from './model.ts';

/** If two share a cell, the first of these kinds is drawn. */
export const MARK_KINDS = ['elected', 'crash', 'cut', 'commit'] as const;

/** Something that happened, once or from `sinceMs` to `atMs`. */
export interface Mark {
  readonly kind: (typeof MARK_KINDS)[number];
  readonly sinceMs: number;
  readonly atMs: number;
  /** The term of an election; 0 for the others. */
  readonly term: number;
}

/** At most this many marks are kept of events that were dropped. */
const MARKS_MAX = 1000;
/** Commits closer than this share of the run are one mark: on no screen would they be apart. */
const APART = 1 / 200;

/** The marks `before`, and after them those of `events`. */
export function marksOf(before: readonly Mark[], events: readonly ScreenEvent[]): readonly Mark[] {
  const marks = [...before];
  for (const mark of events.flatMap(markOf)) {
    const last = marks.at(-1);
    const goesOn =
      mark.kind === 'commit' && last?.kind === 'commit' && mark.sinceMs - last.atMs <= mark.atMs * APART;
    if (goesOn) marks[marks.length - 1] = { ...last, atMs: mark.atMs };
    else marks.push(mark);
  }
  return marks.slice(-MARKS_MAX);
}

function markOf({ kind, text, sinceMs, atMs }: ScreenEvent): readonly Mark[] {
  const mark = (what: Mark['kind'], term = 0): readonly Mark[] => [{ kind: what, sinceMs, atMs, term }];
  switch (kind) {
    case 'role': {
      const term = / leader in term (\d+):/.exec(text)?.[1];
      return term === undefined ? [] : mark('elected', Number(term));
    }
    case 'down':
      return mark('crash');
    case 'commit':
      return mark('commit');
    // Reported by the cluster if it was no act of the user, as before a lesson.
    case 'cut':
    case 'partition':
      return mark('cut');
    case 'user':
      return /^(cut|partition) /.test(text) ? mark('cut') : [];
    default:
      return [];
  }
}
