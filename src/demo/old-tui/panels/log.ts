/** The replicated log: a line for each node, a column for each index, so that differences are visible. */
import type { LogCell, NodeView } from '../../../cluster/view.ts';
import { fitLine, type Line, type Styled } from '../look.ts';
import type { ScreenView } from '../model.ts';
import { fit, fitRight, width } from '../text.ts';
import { nodeIn, nodeMark, roleOf, type Area, type Panel } from './format.ts';

/** Cells before the first column: node, role and term, and next and match if there is room. */
const LEAD_CELLS = 18;
const PROGRESS_CELLS = 14;
const PROGRESS_COLUMNS_MIN = 78;
const LEGEND = ['[t] committed', '(t) not yet', '  ! conflicts', '  · missing'];
const LEGEND_CELLS = 16;
const LEGEND_COLUMNS_MIN = 110;
/** A node's status holds this many of its newest entries; older columns could not be filled. */
const COLUMNS_MAX = 16;

/** The visible entries, the width of their columns, and the leader, with whose log they are compared. */
interface Matrix {
  readonly indexes: readonly number[];
  readonly cellsEach: number;
  readonly leader: NodeView | undefined;
}

/** The part of each line before the columns, `cells` wide. */
interface Lead {
  readonly cells: number;
  readonly heading: string;
  readonly parts: (node: NodeView) => Line;
}

/** The panel. Its note names the leader, and during a transfer its successor. */
export function logPanel(area: Area): Panel {
  const { state, view } = area;
  const transfer = state.underWay.find(({ kind }) => kind === 'transfer');
  const target = transfer?.kind === 'transfer' ? ` → n${transfer.node}` : '';
  const note: Styled = view.leader === 0 ? ['no leader', 'bad'] : [`leader n${view.leader}${target}`, 'dim'];
  return { title: 'Replicated log', note: [note], lines: logLines(area) };
}

/** The indexes, a line for each node, and the commands. */
function logLines(area: Area): readonly Line[] {
  const { view, cells } = area;
  const lead = progressLead(area);
  const hasLegend = cells >= LEGEND_COLUMNS_MIN;
  const free = cells - lead.cells - (hasLegend ? LEGEND_CELLS : 0);
  const matrix = matrixOf(view, free, cells >= 100 ? 7 : 6);
  const columns = matrix.indexes.map((index) => fit(String(index), matrix.cellsEach)).join('');
  const lines: readonly Line[] = [
    [[lead.heading.padEnd(lead.cells) + columns, 'dim']],
    ...view.nodes.map((node) => [...lead.parts(node), ...entryParts(node, matrix)]),
    [' command'.padEnd(lead.cells) + commandsText(matrix, view.nodes)],
  ];
  if (!hasLegend) return lines;
  return lines.map((line, i) => [...fitLine(line, cells - LEGEND_CELLS), [LEGEND[i] ?? '', 'dim']]);
}

/** The newest columns that fit `cells`, wide enough for their numbers and terms. */
function matrixOf(view: ScreenView, cells: number, cellsMin: number): Matrix {
  const last = Math.max(0, ...view.nodes.map(({ status }) => status?.raft.last.index ?? 0));
  const term = Math.max(0, ...view.nodes.map(({ status }) => status?.raft.term ?? 0));
  const cellsEach = Math.max(cellsMin, String(last).length + 1, String(term).length + 4);
  const count = Math.max(1, Math.min(COLUMNS_MAX, Math.floor(cells / cellsEach)));
  const first = Math.max(1, last - count + 1);
  const indexes = Array.from({ length: count }, (_, i) => first + i);
  return { cellsEach, indexes, leader: nodeIn(view, view.leader) };
}

/** Role and term of a node, and its progress as the leader knows it. */
function progressLead({ state: { selected }, view, cells }: Area): Lead {
  const hasProgress = cells >= PROGRESS_COLUMNS_MIN;
  const peers = nodeIn(view, view.leader)?.status?.raft.peers ?? [];
  return {
    cells: LEAD_CELLS + (hasProgress ? PROGRESS_CELLS : 0),
    heading: ` node  role  term${hasProgress ? `${'next'.padStart(7)}${'match'.padStart(7)}` : ''}`,
    parts: (node) => {
      const [role, style] = roleOf(node);
      const term = node.status?.raft.term;
      // The leader tracks no progress of its own.
      const { next = '·', match = '·' } = peers.find(({ id }) => id === node.id) ?? {};
      return [
        nodeMark(node.id, selected, 7),
        [role.slice(0, 1), style],
        `     ${fit(term === undefined ? '-' : `T${term}`, 4)}`,
        ...(hasProgress ? [fitRight(String(next), 7), fitRight(String(match), 7)] : []),
        ' ',
      ];
    },
  };
}

/** The entries of `node`: the term of each, whether it is committed, and whether it differs from the leader's. */
function entryParts(node: NodeView, { indexes, cellsEach, leader }: Matrix): Line {
  const raft = node.status?.raft;
  return indexes.flatMap((index): Line => {
    const blank = (text: string): Line => [[fit(text, cellsEach), 'dim']];
    if (raft === undefined || index > raft.last.index) return blank('·');
    if (index < raft.first) return blank('snap');
    const entry = entryAt(index, node);
    if (entry === undefined) return blank('?');
    const text = index <= raft.commit ? `[${entry.term}]` : `(${entry.term})`;
    const isConflict = (entryAt(index, leader)?.term ?? entry.term) !== entry.term;
    return [
      [text, { term: entry.term }],
      [fit(isConflict ? '!' : '', cellsEach - text.length), 'bad'],
    ];
  });
}

function entryAt(index: number, node: NodeView | undefined): LogCell | undefined {
  return node?.status?.local.log.find((cell) => cell.index === index);
}

/** The command of each entry, below its column. The newest one may use the space to its right. */
function commandsText({ indexes, cellsEach, leader }: Matrix, nodes: readonly NodeView[]): string {
  // Prefers the leader's entries, then those of the node with the highest commit index.
  const trusted = [
    leader,
    ...nodes.toSorted((a, b) => (b.status?.raft.commit ?? 0) - (a.status?.raft.commit ?? 0)),
  ];
  const summaries = indexes.map(
    (index) => trusted.map((node) => entryAt(index, node)?.summary).find((each) => each !== undefined) ?? '',
  );
  const newest = summaries.findLastIndex((summary) => summary !== '');
  const texts = summaries.slice(0, newest + 1).map((summary, i) => {
    const cells = i < newest ? cellsEach : cellsEach * (indexes.length - newest);
    return fit(wholeWords(summary, cells - 1), cells);
  });
  return texts.join('');
}

/** The longest form of `summary` that fits `cells`: all of it, the value, or the operation. Never half a word. */
export function wholeWords(summary: string, cells: number): string {
  const [, written = ''] = /^[^=]*=(.*)$/s.exec(summary) ?? [];
  // A list of members begins with a node.
  const [done = ''] = /^n\d/.test(summary)
    ? ['nodes']
    : (/^[a-z]{3,}/.exec(summary.replace('open ', '')) ?? []);
  const forms = [summary, written, written === '' ? done : ''];
  return forms.find((form) => form !== '' && width(form) <= cells) ?? (summary === '' ? '' : '…');
}
