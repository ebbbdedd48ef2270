/** The details of one node: its state, named as in Figure 2 of the Raft paper, and its storage. */

import { Box } from 'ink';
import type { ReactNode } from 'react';
import { isUp } from '../../cluster/cluster-view.ts';
import type { EngineStats } from '../../cluster/view.ts';
import { formatBytes } from '../../lib/units.ts';
import type { InspectedStatus } from '../state/dashboard-state.ts';
import { adaptRemedy } from '../state/event-text.ts';
import type { Size } from '../terminal/layout.ts';
import { alignLeft, clip, drawBar, formatNode, makePrintable, wrap, wrapPath } from '../terminal/text.ts';
import { type FixedSizeProps, Lines, Muted, Panel, Span } from './theme.tsx';

const NAME_WIDTH = 13;

/** A heading, or a name with its value. */
type Row = string | readonly [name: string, value: string | number];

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

  const lists = status === undefined ? [] : arrangeColumns(status, isUp(inspectedNode), size.width);
  const listSize = {
    width: Math.floor((size.width - 4) / lists.length),
    height: size.height - 2 - warnings.length - directoryLines.length,
  };

  return (
    <Panel title={title} note={<Muted>Esc close</Muted>} tone="action" {...size}>
      <Lines lines={warnings} tone="warning" />
      <Lines lines={directoryLines} tone="plain" />
      <Box>
        {lists.map((rows, column) => (
          <List key={column} rows={rows} {...listSize} />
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
  return width >= 110 ? [raft, storage, entries] : [raft, [...storage, ...entries]];
}

function List({ rows, width, height }: Size & { readonly rows: readonly Row[] }): ReactNode {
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
            <Muted> {alignLeft(row[0], NAME_WIDTH - 1)}</Muted>
            <Span>{clip(String(row[1]), width - NAME_WIDTH - 1)}</Span>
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
