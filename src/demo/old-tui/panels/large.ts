/** The nodes for a projector: each as the largest digit that fits, with its newest entries below it. */
import type { NodeView } from '../../../cluster/view.ts';
import { fitLine, type Line, type Part } from '../look.ts';
import { marksOf, nodeIn, roleOf, shareBar, type Area } from './format.ts';
import { entriesOf, entryLine } from './lists.ts';

/** Digits of 3 by 5 dots. A dot is two cells wide and one high, which makes it a square. */
const DIGITS: readonly (readonly string[])[] = [
  ['###', '# #', '# #', '# #', '###'],
  [' # ', '## ', ' # ', ' # ', '###'],
  ['###', '  #', '###', '#  ', '###'],
  ['###', '  #', ' ##', '  #', '###'],
  ['# #', '# #', '###', '  #', '  #'],
  ['###', '#  ', '###', '  #', '###'],
  ['###', '#  ', '###', '# #', '###'],
  ['###', '  #', '  #', '  #', '  #'],
  ['###', '# #', '###', '# #', '###'],
  ['###', '# #', '###', '  #', '###'],
];
const DIGIT_ROWS = 5;
const DOT_CELLS = 2;
/** `○ follower`, with the mark of the selected node and a gap. */
const TILE_CELLS_MIN = 12;
/** Role, wait and term below each digit, and its newest entries as far as there is room. */
const FACT_ROWS = 3;
const ENTRY_ROWS_MAX = 3;

/** The longest election timeout: the length of a bar is its share of this. */
export const WAIT_MS_MAX = 750;
/** Cells of {@link waitText}, including a blank after it. */
export const WAIT_CELLS = 13;

/** At most `rows` lines; undefined if no digit fits. */
export function largeLines(area: Area, rows: number): readonly Line[] | undefined {
  const { view, cells } = area;
  const perRow = Math.min(view.nodes.length, Math.max(1, Math.floor(cells / TILE_CELLS_MIN)));
  const rowCount = Math.ceil(view.nodes.length / perRow);
  const tile = { ...area, cells: Math.floor(cells / perRow) };
  const tileRows = Math.floor(rows / rowCount);
  if (tileRows < DIGIT_ROWS + FACT_ROWS || tile.cells <= WAIT_CELLS) return undefined;
  return Array.from({ length: rowCount }, (_, i) => {
    const tiles = view.nodes
      .slice(i * perRow, (i + 1) * perRow)
      .map((node) => tileLines(node, tile, tileRows));
    return Array.from({ length: tileRows }, (__, row) =>
      tiles.flatMap((each) => fitLine(each[row] ?? [], tile.cells)),
    );
  }).flat();
}

function tileLines(node: NodeView, { state, view, cells }: Area, rows: number): readonly Line[] {
  const { id, status } = node;
  const [role, style] = roleOf(node);
  const entries = entriesOf(view).slice(-ENTRY_ROWS_MAX);
  const digits = bigNumber(id, { cells: cells - 2, rows: rows - FACT_ROWS - entries.length });
  const dot = node.state === 'running' ? '▓' : '·';
  const lines: Line[] = digits.map((line) => [' ', [line.replaceAll('#', dot), style]]);
  const term: Part = [`term ${status?.raft.term ?? 0}`, { term: status?.raft.term ?? 0 }];
  lines.push(
    [
      [id === state.selected ? '›' : ' ', 'accent'],
      [role, style],
    ],
    [' ', waitText(node, nodeIn(view, view.leader))],
    [' ', term],
    ...entries.map((index): Line => [' ', ...entryLine(node, index, view)]),
  );
  return lines.slice(0, rows);
}

/** The node's first label from `marksOf`, such as a fault; without one, the time until its election timeout. */
export function waitText(node: NodeView, leader: NodeView | undefined): string {
  const { state, status } = node;
  const [mark] = marksOf(node, leader);
  if (mark !== undefined) return mark[0];
  if (state !== 'running' || status === undefined || status.raft.role === 'leader') return '';
  // Two bars may look equal, and the tour asks which timer fires first.
  const time = `${Math.max(0, Math.ceil(status.local.timerMs))}ms`.padStart(6);
  return shareBar(status.local.timerMs / WAIT_MS_MAX, WAIT_CELLS - time.length - 1) + time;
}

/** `id` in dots, as large as fits; empty if even the smallest does not. */
function bigNumber(id: number, room: { readonly cells: number; readonly rows: number }): readonly string[] {
  const digits = Array.from(String(id)).map((digit) => DIGITS[Number(digit)] ?? []);
  const dots = 4 * digits.length - 1;
  const scale = Math.min(Math.floor(room.cells / (DOT_CELLS * dots)), Math.floor(room.rows / DIGIT_ROWS));
  if (scale < 1) return [];
  const wide = (line: string): string => line.replace(/./g, (dot) => dot.repeat(DOT_CELLS * scale));
  return Array.from({ length: DIGIT_ROWS * scale }, (_, row) =>
    wide(digits.map((digit) => digit[Math.floor(row / scale)] ?? '').join(' ')),
  );
}
