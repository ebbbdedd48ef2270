/** The details of one node: its state, named as in Figure 2 of the Raft paper, and its storage. */

import { Box } from 'ink';
import type { ReactNode } from 'react';
import { isUp } from '../../cluster/cluster-view.ts';
import type { EngineStats } from '../../cluster/view.ts';
import { formatBytes } from '../../lib/units.ts';
import type { DetailRow as Row, InspectedNode, InspectedStatus } from '../state/dashboard-state.ts';
import { adaptRemedy } from '../state/event-text.ts';
import type { Size } from '../terminal/layout.ts';
import { alignLeft, clip, drawBar, formatNode, makePrintable, measureWidth, wrap, wrapPath } from '../terminal/text.ts';
import { type FixedSizeProps, Lines, Muted, Panel, Span } from './theme.tsx';

const NAME_WIDTH = 13;
const STUDENT_NAME_WIDTH_MAX = 22;
const LINES_PER_VALUE_MAX = 3;
const THREE_COLUMNS_WIDTH_MIN = 110;

interface Column {
  readonly rows: readonly Row[];
  readonly nameWidth: number;
}

/**
 * Shows the details of a node. For a node that is not up, it shows only the persistent state that the node last
 * reported.
 */
export function Details({ dashboard: { inspectedNode, summary }, ...size }: FixedSizeProps): ReactNode {
  if (inspectedNode === undefined) return undefined;
  const { id, state, reason, threadId, client, status, directory } = inspectedNode;
  const isRemote = summary.isRemote === true;
  const stateText = isRemote && !isUp(inspectedNode) ? 'no answer' : state;
  const title = [`n${id}`, stateText, threadId && `thread ${threadId}`, client && `client ${client}`]
    .filter(Boolean)
    .join(' · ');

  // Every peer refuses a node for the same reason, which is shown only once.
  const problems = new Map(status?.problems.map((text) => [text.replace(/^It is refused by n\d+/, ''), text]));
  const warnings = [reason, ...Array.from(problems.values(), (text) => (isRemote ? text : adaptRemedy(text)))]
    .flatMap((text) => (text === '' ? [] : wrap(text.split(' ').map(makePrintable).join(' '), size.width - 4, 5)))
    .slice(0, Math.floor(size.height / 2));

  const directoryLines = directory === undefined ? [] : wrapPath(`Data directory: ${directory}`, size.width - 4);

  const height = size.height - 2 - warnings.length - directoryLines.length;
  const lists =
    status === undefined
      ? arrangeStudentColumns(inspectedNode, { width: size.width, height })
      : arrangeColumns(status, isUp(inspectedNode), size.width).map((rows) => ({ rows, nameWidth: NAME_WIDTH }));
  const listSize = { width: Math.floor((size.width - 4) / lists.length), height };

  return (
    <Panel title={title} note={<Muted>Esc close</Muted>} tone="action" {...size}>
      <Lines lines={warnings} tone="warning" />
      <Lines lines={directoryLines} tone="plain" />
      <Box>
        {lists.map((list, column) => (
          <List key={column} {...list} {...listSize} />
        ))}
      </Box>
    </Panel>
  );
}

function arrangeColumns(status: InspectedStatus, isNodeUp: boolean, width: number): readonly (readonly Row[])[] {
  const raft = listRaftState(status, isNodeUp);
  const storage = listStorage(status);
  if (status.local === undefined) return [raft, storage];
  const entries = listEntries(status.local);
  return width >= THREE_COLUMNS_WIDTH_MIN ? [raft, storage, entries] : [raft, [...storage, ...entries]];
}

/** A student chooses the names and values, so the names get the room that they need, and long values wrap. */
function arrangeStudentColumns({ lists }: InspectedNode, { width, height }: Size): readonly Column[] {
  if (lists === undefined) return [];
  const names = lists.flat().map((row) => (typeof row === 'string' ? '' : row[0]));
  const nameWidth = Math.min(STUDENT_NAME_WIDTH_MAX, 2 + Math.max(...names.map(measureWidth)));

  const arrange = (columnCount: number): readonly Row[] => {
    const valueWidth = Math.floor((width - 4) / columnCount) - nameWidth - 1;
    const [fields = [], rest = []] = lists.map((rows) => rows.flatMap((row) => wrapRow(row, nameWidth, valueWidth)));
    const moreFields = fields.length > height ? ['More fields', ...fields.slice(height)] : [];
    return [...Array.from({ length: height }, (_, i) => fields[i] ?? ''), ...rest, ...moreFields];
  };
  const columnCount = width >= THREE_COLUMNS_WIDTH_MIN && arrange(2).length > 2 * height ? 3 : 2;
  const rows = arrange(columnCount);
  return Array.from({ length: columnCount }, (_, i) => ({
    rows: rows.slice(i * height, i === columnCount - 1 ? undefined : (i + 1) * height),
    nameWidth,
  }));
}

/** A name that is too long loses its beginning, because the names within one object differ at their ends. */
function wrapRow(row: Row, nameWidth: number, valueWidth: number): readonly Row[] {
  if (typeof row === 'string') return [row];
  const [name, value] = row;
  const shortName = name.length > nameWidth - 2 ? `…${name.slice(3 - nameWidth)}` : name;
  return wrap(String(value), valueWidth, LINES_PER_VALUE_MAX).map((line, i) => [i === 0 ? shortName : '', line]);
}

function List({ rows, nameWidth, width, height }: Size & Column): ReactNode {
  const shownRows = rows.length > height ? [...rows.slice(0, height - 1), '⋯'] : rows;
  return (
    <Box flexDirection="column" width={width}>
      {shownRows.map((row, position) =>
        typeof row === 'string' ? (
          <Span key={position} bold>
            {row}
          </Span>
        ) : (
          <Box key={position}>
            <Muted> {alignLeft(row[0], nameWidth - 1)}</Muted>
            <Span>{clip(String(row[1]), width - nameWidth - 1)}</Span>
          </Box>
        ),
      )}
    </Box>
  );
}

function listRaftState({ raft, local }: InspectedStatus, isNodeUp: boolean): readonly Row[] {
  const { role, term, vote, first, last, commit, applied, leader, peers } = raft;
  const persistentRows: Row[] = [
    ['currentTerm', term],
    ['votedFor', formatNode(vote)],
    ['log[]', last.index < first ? 'empty' : `${first}–${last.index}`],
  ];
  if (!isNodeUp) return ['Persistent state, last seen', ...persistentRows];

  const volatileRows: Row[] = ['Volatile state', ['commitIndex', commit], ['lastApplied', applied]];
  const commonRows = ['Persistent state', ...persistentRows, ...volatileRows];
  if (role !== 'leader') {
    const timeoutMs = local?.timerTotalMs ?? Infinity;
    const timeoutRows: Row[] = timeoutMs === Infinity ? [] : [['timeout', `${Math.round(timeoutMs)} ms`]];
    return [...commonRows, ['leader', formatNode(leader)], ...timeoutRows];
  }

  const progressRows = peers.map(({ id, next, match, mode }): Row => [
    `n${id}`,
    `${alignLeft(next, 10)}${match}${mode === 'replicate' ? '' : ` ${mode}`}`,
  ]);
  return [...commonRows, `${alignLeft('As leader', NAME_WIDTH)}nextIndex matchIndex`, ...progressRows];
}

function listStorage({ storage, walBytes, snapshotIndex, keys, revision, engine }: InspectedStatus): readonly Row[] {
  return [
    'Storage',
    ['log file', formatBytes(walBytes) + (storage === 'conflict' ? '' : `, disk ${storage}`)],
    ['snapshot', snapshotIndex === 0 ? 'none yet' : `up to index ${snapshotIndex}`],
    ['keys', `${keys} at revision ${revision}`],
    ...listEngineStats(engine),
  ];
}

function listEngineStats(engine: EngineStats): readonly Row[] {
  if (engine.kind === 'memory') return [['in memory', `${engine.versions} versions, ${formatBytes(engine.bytes)}`]];

  const { memtableBytes, memtableBytesMax, pressurePercent } = engine;
  const levels = engine.levels.slice(0, engine.levels.findLastIndex(({ tables }) => tables > 0) + 1);
  const totalBytes = levels.reduce((sum, { bytes }) => sum + bytes, 0);
  return [
    pressurePercent > 0 ? `LSM tree, slowing writes by ${pressurePercent} %` : 'LSM tree',
    ['memtable', `${drawBar(memtableBytes / memtableBytesMax)} ${formatBytes(memtableBytes)}`],
    ...levels.map(({ tables, bytes }, level): Row => [
      `level ${level}`,
      tables === 0 ? 'empty' : `${drawBar(bytes / Math.max(1, totalBytes))} ${formatBytes(bytes)} in ${tables}`,
    ]),
    ['flushes', engine.flushesDone],
    ['compactions', makePrintable(engine.compacting ?? String(engine.compactionsDone))],
  ];
}

function listEntries(local: NonNullable<InspectedStatus['local']>): readonly Row[] {
  const entries = local.log.map(({ index, term, summary, skipReason }): Row => [
    skipReason === undefined ? `${index}` : `${index} skipped`,
    `term ${term}  ${skipReason === undefined ? '' : `${skipReason}: `}${makePrintable(summary)}`,
  ]);
  return ['Newest entries', ...entries.toReversed()];
}
