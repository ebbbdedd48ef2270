/**
 * The cells of the logs. Each cell shows the term of an entry: filled if it is committed, and in parentheses if not.
 */
import { Fragment, type ReactNode } from 'react';
import { chooseColumns, type LogColumn } from '../state/log-window.ts';
import { findTerm } from '../queries.ts';
import type { NodeSummary } from '../state/dashboard-state.ts';
import { alignCenter } from '../terminal/text.ts';
import { Muted, type FixedWidthProps, Span, getTermStyle } from './theme.tsx';

const COMMIT_BAR = '▌';

/** The columns that all logs share. Each cell is followed by a space, or by the bar that marks the commitIndex. */
interface LogLayout {
  readonly columns: readonly LogColumn[];
  readonly cellWidth: number;
  /** The spaces that fill the row after the last column. */
  readonly padding: string;
}

/** Chooses cells that are wide enough for every index and term, and as many columns as fit into `width`. */
export function layOutLogs(nodes: readonly NodeSummary[], width: number): LogLayout {
  const cellWidth = Math.max(...nodes.flatMap(({ lastIndex, term }) => [`${lastIndex}`.length, `(${term})`.length]));
  const count = Math.floor(width / (cellWidth + 1));
  const knownNodes = nodes.filter(({ remote }) => remote?.hasAnswered !== false);
  return { columns: chooseColumns(knownNodes, count), cellWidth, padding: ' '.repeat(width % (cellWidth + 1)) };
}

/** Returns the header row, which shows the log index of each column. */
export function formatIndexes({ columns, cellWidth, padding }: LogLayout): string {
  return columns.map((column) => `${alignCenter(column === 'gap' ? '' : column, cellWidth)} `).join('') + padding;
}

/**
 * Draws the log of one node. Ink 6.8 caches every text that it has measured, and never evicts any. To keep that cache
 * small, a log row contains no constantly changing numbers such as indexes, so the same few texts are measured again
 * and again.
 */
export function LogRow({ node, logs: logLayout }: { readonly node: NodeSummary; readonly logs: LogLayout }): ReactNode {
  const { columns, cellWidth, padding } = logLayout;
  if (node.remote?.hasAnswered === false) return <Span>{' '.repeat(columns.length * (cellWidth + 1)) + padding}</Span>;

  // If the commitIndex is hidden in a gap, the bar follows that gap.
  const firstUncommitted = columns.findIndex((column) => column !== 'gap' && column > node.commitIndex);
  const barPosition = columns.includes(node.commitIndex) ? columns.indexOf(node.commitIndex) : firstUncommitted - 1;

  return (
    <Span>
      {columns.map((column, position) => (
        <Fragment key={position}>
          {drawCell(node, column, cellWidth)}
          {position === barPosition && node.role !== 'unknown' ? COMMIT_BAR : ' '}
        </Fragment>
      ))}
      {padding}
    </Span>
  );
}

function drawCell(node: NodeSummary, index: LogColumn, width: number): ReactNode {
  if (index === 'gap') return <Muted>{alignCenter('⋯', width)}</Muted>;
  if (index < node.firstIndex) return <Muted>{'░'.repeat(width)}</Muted>;
  // A node that does not answer may have appended, committed or replaced any entry after its last known commitIndex.
  if (node.role === 'unknown' && index > node.commitIndex) return <Muted>{alignCenter('?', width)}</Muted>;
  if (index > node.lastIndex) return <Muted>{alignCenter('·', width)}</Muted>;
  const term = findTerm(node.terms, index);
  // The entry is so old that the node no longer reports its term.
  if (term === undefined) return <Muted>{alignCenter('?', width)}</Muted>;
  const isCommitted = index <= node.commitIndex;
  return <Span {...getTermStyle(term, isCommitted)}>{alignCenter(isCommitted ? term : `(${term})`, width)}</Span>;
}

/** Explains the symbols in the logs. */
export function LogLegend({ dashboard, width }: FixedWidthProps): ReactNode {
  const hasSnapshot = dashboard.nodes.some(({ firstIndex }) => firstIndex > 1);
  const legendItems = [
    ...(hasSnapshot ? ['░ snapshot'] : []),
    ...(hasSnapshot && width < 100 ? [] : ['cell = term']),
    `${COMMIT_BAR}commitIndex`,
    // An entry can be committed before any node knows it (§5.3).
    '(n) commit not known',
  ];
  return <Muted>{legendItems.join('  ')}</Muted>;
}
