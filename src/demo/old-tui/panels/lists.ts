/** The writes of clients in the log of each node: their terms and values, and whether they are committed. */
import type { LogCell, NodeView } from '../../../cluster/view.ts';
import { type Standing, standingOf } from '../../../sim/script/write-fate.ts';
import { fitLine, lineWidth, type Line, type Styled } from '../look.ts';
import type { ScreenView } from '../model.ts';
import { clip } from '../text.ts';

/** The sign for each commit state of an entry, and its meaning. */
export const SIGNS: Readonly<Record<Standing, { readonly sign: Styled; readonly means: string }>> = {
  safe: { sign: ['✓', 'good'], means: 'safe' },
  open: { sign: ['…', 'warn'], means: 'not safe yet' },
  lost: { sign: ['✕', 'bad'], means: 'lost' },
};
/** Entries that nodes make themselves. */
const OWN: ReadonlySet<string> = new Set(['no-op', 'open session']);
/** A longer value is cut if the entries do not fit. */
const VALUE_CELLS = 12;
/** Around a value: the term, spaces and the sign. */
const FRAME_CELLS = 7;

/** The newest entries that fit `cells`, in the same columns for all nodes. Only indexes with an entry of a client have a column. */
export function listsOf(view: ScreenView, cells: number): (node: NodeView) => Line {
  const columns = entriesOf(view);
  const valueCells = Math.max(VALUE_CELLS, Math.floor(cells / columns.length) - FRAME_CELLS);
  const lineOf = (node: NodeView, index: number): Line => entryLine(node, index, view, valueCells);
  const widths = view.nodes.flatMap((node) => columns.map((index) => lineWidth(lineOf(node, index))));
  const each = Math.max(9, 1 + Math.max(0, ...widths));
  const shown = columns.slice(-Math.max(1, Math.floor(cells / each)));
  return (node) => shown.flatMap((index) => fitLine(lineOf(node, index), each));
}

/** The indexes at which any node has an entry of a client. */
export function entriesOf({ nodes }: ScreenView): readonly number[] {
  const cells = nodes.flatMap(({ status }) => status?.local.log ?? []);
  const indexes = cells.filter(({ summary }) => !OWN.has(summary)).map(({ index }) => index);
  return [...new Set(indexes)].toSorted((a, b) => a - b);
}

/** `1 red ✓`: the term, the value, and whether it is safe; `·` if the node has no such entry. */
export function entryLine(
  { status }: NodeView,
  index: number,
  { nodes }: ScreenView,
  valueCells: number = VALUE_CELLS,
): Line {
  const cell = status?.local.log.find((entry) => entry.index === index);
  if (cell === undefined) return [[index < (status?.raft.first ?? 0) ? 'snapshot' : '·', 'dim']];
  const isOwn = OWN.has(cell.summary);
  return [
    [`${cell.term}`, { term: cell.term }],
    [` ${clip(valueIn(cell), valueCells)} `, isOwn ? 'dim' : 'plain'],
    SIGNS[standingOf(cell, nodes)].sign,
  ];
}

/** For the demo's usual key, the value is enough. */
function valueIn({ summary }: LogCell): string {
  return /^color=(.+)$/s.exec(summary)?.[1] ?? summary;
}
