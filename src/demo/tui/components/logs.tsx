/** The cells of the logs. Each cell shows the term of an entry: filled if it is committed, and in parentheses if not. */
import { Fragment, type ReactNode } from 'react';
import { unreachable } from '../../../lib/assert.ts';
import { chooseColumns, type LogColumn, type LogSlot, readSlot } from '../log-window.ts';
import type { NodeSummary } from '../snapshot.ts';
import { alignCenter, alignLeft } from '../text.ts';
import { Muted, Span, TermText } from './theme.tsx';

const COMMIT_BAR = '▌';

/** The columns that all logs share. One blank or the commit bar follows each cell. */
export interface LogPlan {
  readonly columns: readonly LogColumn[];
  readonly cellWidth: number;
  /** The blanks that fill the row after the last column. */
  readonly padding: string;
}

/** Chooses cells that are wide enough for every index and term, and as many columns as fit into `width`. */
export function planLogs(nodes: readonly NodeSummary[], width: number): LogPlan {
  const cellWidth = Math.max(
    ...nodes.flatMap(({ lastIndex, term }) => [`${lastIndex}`.length, `(${term})`.length]),
  );
  const count = Math.floor(width / (cellWidth + 1));
  return { columns: chooseColumns(nodes, count), cellWidth, padding: ' '.repeat(width % (cellWidth + 1)) };
}

/** The indexes above the logs. */
export function IndexRow({ logs: { columns, cellWidth, padding } }: { readonly logs: LogPlan }): ReactNode {
  return (
    <Muted>
      {columns.map((column) => `${alignCenter(column === 'gap' ? '' : column, cellWidth)} `).join('') +
        padding}
    </Muted>
  );
}

/**
 * The log of one node. Ink 6.8 remembers every text that it has measured, for ever. This long text therefore contains no
 * counters, so that the same few rows recur.
 */
export function LogRow({ node, logs }: { readonly node: NodeSummary; readonly logs: LogPlan }): ReactNode {
  const { columns, cellWidth, padding } = logs;
  // If the commitIndex is hidden in a gap, the bar follows that gap.
  const firstUncommitted = columns.findIndex((column) => column !== 'gap' && column > node.commitIndex);
  const barPosition = columns.includes(node.commitIndex)
    ? columns.indexOf(node.commitIndex)
    : firstUncommitted - 1;
  return (
    <Span>
      {columns.map((column, position) => (
        <Fragment key={position}>
          {column === 'gap' ? (
            <Muted>{alignCenter('⋯', cellWidth)}</Muted>
          ) : (
            drawSlot(readSlot(node, column), cellWidth)
          )}
          {position === barPosition ? COMMIT_BAR : ' '}
        </Fragment>
      ))}
      {padding}
    </Span>
  );
}

function drawSlot(slot: LogSlot, width: number): ReactNode {
  switch (slot.kind) {
    case 'committed':
      return (
        <TermText term={slot.term} filled>
          {alignCenter(slot.term, width)}
        </TermText>
      );
    case 'uncommitted':
      return <TermText term={slot.term}>{alignCenter(`(${slot.term})`, width)}</TermText>;
    case 'compacted':
      return <Muted>{'░'.repeat(width)}</Muted>;
    case 'missing':
      return <Muted>{alignCenter('·', width)}</Muted>;
    case 'unknown':
      return <Muted>{alignCenter('?', width)}</Muted>;
    default:
      return unreachable(slot);
  }
}

/** Explains the signs in the logs. */
export function LogLegend({
  nodes,
  isShort,
}: {
  readonly nodes: readonly NodeSummary[];
  readonly isShort: boolean;
}): ReactNode {
  const hasSnapshot = nodes.some(({ firstIndex }) => firstIndex > 1);
  const gap = alignLeft('', isShort ? 2 : 3);
  return (
    <>
      {hasSnapshot && <Muted>░ snapshot{gap}</Muted>}
      {!(hasSnapshot && isShort) && <Muted>cell = term{gap}</Muted>}
      {COMMIT_BAR}
      <Muted>commitIndex{gap}</Muted>
      (n)<Muted> uncommitted</Muted>
    </>
  );
}
