/** The run so far on one line: its turning points, and the moment that is shown. */
import type { Line, Styled } from '../look.ts';
import { MARK_KINDS, marksOf, type Mark } from '../tape.ts';
import { duration, type Area } from './format.ts';

/** The sign of each kind of mark, and its meaning. */
export const SIGNS: Readonly<Record<Mark['kind'], { readonly sign: Styled; readonly means: string }>> = {
  elected: {
    sign: ['★', 'good'],
    means: 'A node was elected, in the term whose number follows.',
  },
  crash: { sign: ['✕', 'bad'], means: 'A node went down.' },
  cut: { sign: ['/', 'warn'], means: 'Links were cut: of one node, between two nodes, or between groups.' },
  commit: { sign: ['·', 'plain'], means: 'Entries were committed, writes among them.' },
};

/** The length of the line in time, times a power of ten. It changes seldom, so that marks stay in place. */
const SPANS_MS = [1000, 2000, 3000, 5000, 7000];
/** For the time after the line. */
const END_CELLS = 8;

/** The tape in `cells`. The line is thin after the moment that is shown. */
export function tapeLine({ state, view, cells }: Area): Line {
  const endMs = view.time?.endMs ?? view.atMs;
  const width = cells - END_CELLS - 1;
  const spanMs = spanOf(endMs);
  const cellOf = (ms: number): number => Math.min(width - 1, Math.floor((ms / spanMs) * width));
  const here = cellOf(view.atMs);
  const line = Array.from({ length: cellOf(endMs) + 1 }, (_, i): Styled => [i <= here ? '━' : '─', 'dim']);
  const marks = marksOf(state.forgotten, state.events);
  for (const kind of MARK_KINDS.toReversed()) {
    for (const mark of marks) {
      if (mark.kind !== kind) continue;
      const last = cellOf(mark.atMs);
      for (let cell = cellOf(mark.sinceMs); cell <= last; cell++) put(line, cell, SIGNS[kind].sign);
    }
    // The number of a term covers commits, but no crash or cut just after the election.
    if (kind === 'commit') for (const mark of marks) putTerm(line, mark, cellOf(mark.atMs) + 1);
  }
  if (view.time?.isPast === true) {
    const [text = ''] = line[here] ?? [];
    put(line, here, text === '━' ? ['│', 'accent'] : [text, 'inverse']);
  }
  return [' ', ...line, [` ${duration(endMs)}`, 'dim']];
}

/** The shortest round span that holds `ms`. */
function spanOf(ms: number): number {
  for (let scale = 1; ; scale *= 10) {
    const span = SPANS_MS.find((each) => each * scale >= ms);
    if (span !== undefined) return span * scale;
  }
}

function putTerm(line: Styled[], { term }: Mark, cell: number): void {
  if (term === 0) return;
  for (const [i, digit] of Array.from(String(term)).entries()) put(line, cell + i, [digit, { term }]);
}

/** Does nothing after the end of the run. */
function put(line: Styled[], cell: number, styled: Styled): void {
  if (cell < line.length) line[cell] = styled;
}
