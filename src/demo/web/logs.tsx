/** The logs of all servers, aligned by index as in Figures 6 to 8 of the paper. */
import { type CSSProperties, type ReactNode, useMemo, useState } from 'react';
import type { LogEntry, ServerState, Trace } from '../../sim/time-travel/trace.ts';
import { chooseBadge, describeRole, findLeader } from './cluster.tsx';
import { Icon, type Selection, Term, termStyle, useIsPhone } from './glyphs.tsx';
import {
  chooseColumns,
  type Column,
  findCompactedEnd,
  findEntry,
  findRemovedEntries,
  type RemovedEntry,
} from './log-columns.ts';
import { findSplitVote, Votes } from './votes.tsx';

export interface LogsProps {
  readonly trace: Trace;
  readonly frameIndex: number;
  readonly selection: Selection;
  readonly onSelect: (selection: Selection) => void;
  /** Whether long logs are shown in full at first. Default: they are folded. */
  readonly startsUnfolded?: boolean;
}

/** Draws the logs, and the votes below them during a split vote. */
export function Logs(props: LogsProps): ReactNode {
  const { trace, frameIndex, selection, onSelect, startsUnfolded = false } = props;
  const [isUnfolded, setUnfolded] = useState(startsUnfolded);
  const capacity = useIsPhone() ? 6 : 7;
  const frame = trace[frameIndex];
  // A frame has only one past, so it identifies the part of the trace that is read.
  const removed = useMemo(() => findRemovedEntries(trace, frameIndex), [frame]);
  const ballots = useMemo(() => findSplitVote(trace, frameIndex), [frame]);
  if (frame === undefined) return undefined;
  const { servers, pending } = frame;
  const chosen = selection?.kind === 'server' ? servers.find(({ id }) => id === selection.id) : undefined;
  const source = chosen !== undefined && chosen.progress.length > 0 ? chosen : findLeader(frame);
  const arriving = pending.find(
    ({ message }) => selection?.kind === 'message' && message.id === selection.id,
  )?.message;
  const columns = chooseColumns(servers, listMarked(servers, removed, isUnfolded), capacity);
  const size = ballots.length > 0 ? 'flat' : servers.length > 5 ? 'low' : '';
  return (
    <>
      <h2 className="logs-title">
        Logs
        <small>
          number: term &ensp; filled: committed &ensp; <i className="bar" /> commitIndex
        </small>
      </h2>
      <div className="logs-scroll">
        <table
          className={`logs ${size} ${columns.length > 3 ? 'long' : ''} ${isUnfolded ? 'unfolded' : ''}`}
          aria-label="The logs, aligned by index"
        >
          <Heading columns={columns} servers={servers} onUnfold={() => setUnfolded(true)} />
          <tbody>
            {servers.map((server) => (
              <Row
                key={server.id}
                {...{ server, columns, source, onSelect }}
                isSelected={server === chosen}
                removed={removed.filter((entry) => entry.server === server.id)}
                arriving={arriving?.to === server.id ? arriving.entries : []}
                onUnfold={() => setUnfolded(true)}
              />
            ))}
          </tbody>
        </table>
      </div>
      {isUnfolded && (
        <button className="quiet logs-fold" onClick={() => setUnfolded(false)}>
          Fold the logs
        </button>
      )}
      <RemovalNote removed={removed} />
      {ballots.length > 0 && <Votes ballots={ballots} servers={servers} />}
    </>
  );
}

/** Lists the indexes that must get a column: where each server's removed entries begin, or all of them when unfolded. */
function listMarked(
  servers: readonly ServerState[],
  removed: readonly RemovedEntry[],
  isUnfolded: boolean,
): readonly number[] {
  const entries = isUnfolded
    ? [...removed, ...servers.flatMap(({ log }) => log)]
    : [
        ...servers.flatMap(({ id }) => removed.find(({ server }) => server === id) ?? []),
        ...removed.slice(-1),
      ];
  return [...new Set(entries.map(({ index }) => index))];
}

function Heading(props: {
  columns: readonly Column[];
  servers: readonly ServerState[];
  onUnfold: () => void;
}): ReactNode {
  const { columns, servers, onUnfold } = props;
  // Indexes before this one exist only in snapshots, so there is nothing to unfold.
  const oldest = Math.min(...servers.map(({ log }) => log[0]?.index ?? Infinity));
  return (
    <thead>
      <tr>
        <th scope="col">index</th>
        {columns.map(({ first, last, isFolded }) => (
          <th key={first} scope="col" className={isFolded ? 'fold' : 'index'}>
            {!isFolded ? (
              first
            ) : last < oldest ? (
              '⋯'
            ) : (
              <button
                aria-label={`Show indexes ${first} to ${last}`}
                title={`Show indexes ${first} to ${last}`}
                onClick={onUnfold}
              >
                ⋯
              </button>
            )}
          </th>
        ))}
        <th scope="col" className="known">
          next<span>Index</span>
        </th>
        <th scope="col" className="known">
          match<span>Index</span>
        </th>
      </tr>
    </thead>
  );
}

interface RowProps {
  readonly server: ServerState;
  readonly columns: readonly Column[];
  /** The leader whose nextIndex and matchIndex are shown. */
  readonly source: ServerState | undefined;
  readonly removed: readonly RemovedEntry[];
  /** The entries of the selected message, if it is on its way to this server. */
  readonly arriving: readonly LogEntry[];
  readonly isSelected: boolean;
  readonly onSelect: LogsProps['onSelect'];
  readonly onUnfold: () => void;
}

function Row(props: RowProps): ReactNode {
  const { server, columns, source, isSelected, onSelect } = props;
  const { id, status, commitIndex, snapshot } = server;
  const badge = chooseBadge(server);
  const compactedEnd = findCompactedEnd(server);
  const compactedCount = columns.filter(({ last }) => last <= compactedEnd).length;
  const progress = source?.progress.find((each) => each.id === id);
  const mark = (index: number): string => (index === commitIndex && status !== 'crashed' ? 'commit' : '');
  const snapshotText = `Snapshot up to index ${snapshot?.lastIncludedIndex}, term ${snapshot?.lastIncludedTerm}`;
  return (
    <tr data-log={id} data-commit-index={commitIndex} className={`is-${status}`}>
      <th scope="row" className={mark(0)}>
        <button
          aria-pressed={isSelected}
          aria-label={`n${id}, ${describeRole(server)}, commitIndex ${status === 'crashed' ? 'lost' : commitIndex}`}
          onClick={() => onSelect({ kind: 'server', id })}
        >
          {`n${id}`}
          {badge !== undefined && <Icon name={badge} />}
        </button>
      </th>
      {compactedCount > 0 && (
        <td colSpan={compactedCount} className={mark(compactedEnd)} data-snapshot={compactedEnd}>
          <div
            className="cell snapshot committed"
            style={termStyle(snapshot?.lastIncludedTerm ?? 0)}
            title={snapshotText}
          >
            <b>{snapshot?.lastIncludedTerm}</b>
            <span>{compactedCount > 1 ? 'snapshot' : 'snap.'}</span>
          </div>
        </td>
      )}
      {columns.slice(compactedCount).map((column) => (
        <td key={column.first} className={mark(column.last)}>
          <Cell {...props} column={column} />
        </td>
      ))}
      {[progress?.nextIndex, progress?.matchIndex].map((value, i) => (
        <td
          key={i}
          className={value === undefined ? 'known muted' : 'known'}
          title={source && `What the leader n${source.id} has recorded`}
        >
          {value ?? '–'}
        </td>
      ))}
    </tr>
  );
}

function Cell({ server, column, removed, arriving, onUnfold }: RowProps & { column: Column }): ReactNode {
  const { first: index, last, isFolded } = column;
  const entry = findEntry(server, index);
  if (isFolded)
    return (
      entry && (
        <div className="folded" data-folded={`${index}-${last}`} onClick={onUnfold}>
          ⋯
        </div>
      )
    );
  const old = removed.find((each) => each.index === index);
  const isArriving = arriving.some((each) => each.index === index);
  const isCommitted = index <= server.commitIndex;
  return (
    <>
      {entry !== undefined && (
        <div
          className={`cell ${isCommitted ? 'committed' : 'uncommitted'} ${isArriving ? 'arriving' : ''}`}
          style={termStyle(entry.term)}
          title={`Index ${index}, term ${entry.term}: ${entry.command}. n${server.id} ${isCommitted ? 'knows' : 'does not know'} it to be committed.`}
          data-index={index}
          data-term={entry.term}
        >
          <b>{entry.term}</b>
          <span style={fitText(entry.command)}>{entry.command}</span>
        </div>
      )}
      {entry === undefined && old === undefined && (
        <div className={`cell ${isArriving ? 'arriving' : ''}`}>{isArriving && <span>in flight</span>}</div>
      )}
      {old !== undefined && (
        <del
          className="cell removed"
          style={termStyle(old.term)}
          data-removed={index}
          title={`Index ${index}, term ${old.term}: ${old.command} was ${old.cause}.`}
        >
          <b>{old.term}</b>
          <span style={fitText(old.command)}>{old.command}</span>
        </del>
      )}
    </>
  );
}

/** Makes a long command smaller, so that it fits the width of its cell. */
function fitText({ length }: string): CSSProperties | undefined {
  return length > 5 ? { fontSize: `clamp(0.5rem, ${Math.floor(165 / length)}cqw, 0.75rem)` } : undefined;
}

/** Says in words what the struck-out entries mean. */
function RemovalNote({ removed }: { readonly removed: readonly RemovedEntry[] }): ReactNode {
  const entry = removed.find(({ command }) => command !== 'no-op') ?? removed[0];
  if (entry === undefined) return undefined;
  const { index, term, command, cause } = entry;
  const same = removed.filter((each) => each.index === index && each.term === term && each.cause === cause);
  return (
    <small>
      <code>{command}</code> (index {index}, <Term term={term} />) was {cause} on{' '}
      {same.map(({ server }) => `n${server}`).join(', ')}.
    </small>
  );
}
