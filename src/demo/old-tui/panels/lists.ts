/** The writes of clients in the log of each node: their terms and values, and whether they are committed. */
import type { Standing } from '../../../sim/script/write-fate.ts';
import type { Styled } from '../look.ts';
import type { ScreenView } from '../model.ts';

/** The sign for each commit state of an entry, and its meaning. */
export const SIGNS: Readonly<Record<Standing, { readonly sign: Styled; readonly means: string }>> = {
  safe: { sign: ['✓', 'good'], means: 'safe' },
  open: { sign: ['…', 'warn'], means: 'not safe yet' },
  lost: { sign: ['✕', 'bad'], means: 'lost' },
};
/** Entries that nodes make themselves. */
const OWN: ReadonlySet<string> = new Set(['no-op', 'open session']);

/** The indexes at which any node has an entry of a client. */
export function entriesOf({ nodes }: ScreenView): readonly number[] {
  const cells = nodes.flatMap(({ status }) => status?.local.log ?? []);
  const indexes = cells.filter(({ summary }) => !OWN.has(summary)).map(({ index }) => index);
  return [...new Set(indexes)].toSorted((a, b) => a - b);
}
