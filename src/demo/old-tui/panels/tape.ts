/** The run so far on one line: its turning points, and the moment that is shown. */
import type { Styled } from '../look.ts';
import type { Mark } from '../tape.ts';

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
