/**
 * The parts of the space-time diagram. They are positioned by lane and time, so they work with a horizontal or a
 * vertical time axis.
 */

import type { ReactNode, SVGProps } from 'react';
import type { Message, ServerState } from '../../../sim/trace/trace.ts';
import { STEP_LETTERS, type DiagramContent } from '../../lessons/diagram-content.ts';
import { formatServers } from '../../lessons/diagram-steps.ts';
import { findEntry, findServer } from '../../lessons/run-history.ts';
import { PositionedGroup, Box, EntryBox, RpcGlyph, type Point, SvgIcon, createTermStyle } from '../common/glyphs.tsx';
import { type Band, type Layout, formatTerms, measureCommand, shortenCommand } from './space-time-layout.ts';

/** The layout and the geometry that all parts of the diagram share. */
export interface DiagramGeometry extends Layout {
  readonly content: DiagramContent;
  readonly isPhone: boolean;
  /** The distance between two lanes. */
  readonly laneSpacing: number;
  /** The log indexes that are shown, and the length of one log cell on the time axis. */
  readonly logIndexes: readonly number[];
  readonly cellLength: number;
  readonly bottomRight: Point;
  /**
   * Returns the point on a server's lane at a `position` on the time axis, shifted by `laneOffset` towards the next
   * lane.
   */
  readonly toPoint: (serverId: number | undefined, position: number, laneOffset?: number) => Point;
}

/** A rectangle between two opposite corners. */
function Area({ from, to, className }: { from: Point; to: Point; className: string }): ReactNode {
  const width = Math.max(0, to[0] - from[0]);
  const height = Math.max(0, to[1] - from[1]);
  return <rect x={from[0]} y={from[1]} width={width} height={height} className={className} />;
}

function Line({ from, to, className = '' }: { from: Point; to: Point; className?: string }): ReactNode {
  return <path d={`M${from.join()}L${to.join()}`} className={`line ${className}`} />;
}

function Label({ at, ...rest }: SVGProps<SVGTextElement> & { at: Point }): ReactNode {
  return <text x={at[0]} y={at[1]} {...rest} />;
}

/** Draws the symbol of a message, scaled down to fit on an arrow. */
export function SmallGlyph({ at, rpc, kind }: Pick<Message, 'rpc' | 'kind'> & { at: Point }): ReactNode {
  return (
    <g transform={`translate(${at.join()}) scale(.7)`}>
      <RpcGlyph rpc={rpc} kind={kind} />
    </g>
  );
}

/** Draws the lane of one server: its terms and roles, its cut links, and the entries that it appends. */
export function Lane({ geometry, id }: { geometry: DiagramGeometry; id: number }): ReactNode {
  const { toPoint, isPhone, length, serverIds } = geometry;
  const laneEvents = geometry.laneEvents.filter(({ serverId }) => serverId === id);
  const entryBoxes = laneEvents.flatMap((laneEvent) => laneEvent.entryBoxes);
  const findEnd = (i: number, part: 'band' | 'cutPeers'): number =>
    laneEvents.find((laneEvent, j) => j > i && laneEvent[part] !== undefined)?.start ?? length;

  return (
    <g>
      <Label at={toPoint(id, -22)} className="name">
        n{id}
      </Label>
      {laneEvents.map(({ band, start }, i) => {
        const end = findEnd(i, 'band');
        const boxStarts = entryBoxes
          .filter(({ position }) => position > start)
          .map(({ position, entry }) => position - measureCommand(entry.command) / 2);
        const labelLength = isPhone ? 0 : Math.min(end, ...boxStarts) - start;
        return band && <LaneBand key={i} {...{ geometry, id, band, start, end, labelLength }} />;
      })}
      {laneEvents.map(({ cutPeers = [], start }, i) => {
        if (cutPeers.length === 0) return undefined;
        const end = findEnd(i, 'cutPeers');
        const isIsolated = cutPeers.length === serverIds.length - 1 && serverIds.length > 2;
        const text = `cut off from ${isIsolated ? 'all' : formatServers(cutPeers)}`;
        return (
          <g key={i}>
            <title>{`n${id} is ${text}`}</title>
            <Line from={toPoint(id, start + 2, 17)} to={toPoint(id, end - 2, 17)} className="cut" />
            {!isPhone && end - start > text.length * 6.5 && (
              <Label at={toPoint(id, start + 2, 28)} className="start halo">
                {text}
              </Label>
            )}
          </g>
        );
      })}
      {entryBoxes.map(({ position, entry }, i) => {
        const command = shortenCommand(entry.command, isPhone);
        return (
          <PositionedGroup key={i} point={toPoint(id, position)} term={entry.term}>
            <Box width={measureCommand(command)} height={20} rx={5} className="chip" />
            <text className="in-color">{command}</text>
          </PositionedGroup>
        );
      })}
    </g>
  );
}

/** Draws one band of a lane. `labelLength` is the space that its label may take, up to the band's first entry. */
function LaneBand(props: {
  geometry: DiagramGeometry;
  id: number;
  band: Band;
  start: number;
  end: number;
  labelLength: number;
}): ReactNode {
  const { geometry, id, band, start, end, labelLength } = props;
  const { toPoint, isPhone } = geometry;
  if (band.kind === 'crashed' || band.kind === 'removed') {
    return (
      <g>
        <Line from={toPoint(id, start + 22)} to={toPoint(id, end)} className="down" />
        <SvgIcon
          name={band.kind === 'crashed' ? 'cross' : 'minus'}
          at={toPoint(id, start + 11)}
          color="var(--ink)"
          size={18}
        />
        {labelLength > 84 && (
          <Label at={toPoint(id, (start + 18 + end) / 2)} className="halo">
            {band.kind}
          </Label>
        )}
      </g>
    );
  }

  const isLeader = band.kind === 'leader';
  const isRange = band.firstTerm !== band.lastTerm;
  const terms = formatTerms(band);
  const offset = (isLeader ? 23 : 7) + (isPhone ? 4 : 0);
  const fullLabel = `${isRange ? 'terms' : 'term'} ${terms}`;
  const halfThickness = isPhone ? Math.max(12, terms.length * 4 + 2) : 12;
  const className = `${isPhone ? '' : 'start'} ${isLeader ? 'on-fill' : 'in-color'}`;

  return (
    <g style={createTermStyle(isRange ? 0 : band.firstTerm)}>
      <Area
        from={toPoint(id, start + 1, -halfThickness)}
        to={toPoint(id, end - 1, halfThickness)}
        className={`band ${band.kind}`}
      />
      {isLeader && <SvgIcon name="leader" at={toPoint(id, start + 12)} color="var(--page)" size={13} />}
      <Label at={toPoint(id, start + offset)} className={className}>
        {labelLength > offset + fullLabel.length * 7.8 + 6 ? fullLabel : terms}
      </Label>
    </g>
  );
}

/** Draws the messages as arrows. The arrow of a message that carries entries points at those entries. */
export function Arrows({ toPoint, serverIds, laneSpacing, arrows }: DiagramGeometry): ReactNode {
  return arrows.map(({ message, from, to }, i) => {
    const laneDistance = serverIds.indexOf(message.to) - serverIds.indexOf(message.from);
    const edgeOffset = Math.sign(laneDistance) * 13;
    const hasEntries = message.entries.length > 0;
    const requestClass = hasEntries ? 'has-entries' : '';
    const [x, y] = toPoint(message.from, from.end, edgeOffset);
    const [toX, toY] = toPoint(message.to, hasEntries ? to.end : to.start, -edgeOffset);
    const angle = (Math.atan2(toY - y, toX - x) * 180) / Math.PI;

    // The message's symbol is drawn in the gap before the receiver's lane, where no band hides it.
    const glyphFraction = 1 - (laneSpacing / 2 - 11) / (Math.abs(laneDistance) * laneSpacing - 26);
    const glyphPoint: Point = [x + (toX - x) * glyphFraction, y + (toY - y) * glyphFraction];

    return (
      <g key={i} style={createTermStyle(message.term)}>
        <title>{`${message.name}, n${message.from} → n${message.to}, term ${message.term}`}</title>
        <Line from={[x, y]} to={[toX, toY]} className={message.kind === 'request' ? requestClass : 'reply'} />
        <path d="M1 0l-9-4v8z" fill="var(--c)" transform={`translate(${toX} ${toY}) rotate(${angle})`} />
        {message.kind !== 'accepted' && <SmallGlyph {...message} at={glyphPoint} />}
      </g>
    );
  });
}

/**
 * Draws the letters of the steps beside the lanes. If the last step violates a property, it also shades the time after
 * that step in red.
 */
export function Callouts({ content, callouts, length, serverIds, toPoint, isPhone }: DiagramGeometry): ReactNode {
  return callouts.map(({ laneEvent: { serverId, end }, side, label, symbol }, i) => {
    const isLast = i === callouts.length - 1;
    const isFailure = isLast && content.violatedProperty !== undefined;
    const [dotX, dotY] = toPoint(serverId, end, side * 14);
    const [x, y] = toPoint(serverIds.at(side < 0 ? 0 : -1), end, side * 48);

    return (
      <g key={i} className={`callout ${isFailure ? 'is-failure' : ''}`}>
        {isFailure && (
          <Area from={toPoint(serverIds[0], end, -26)} to={toPoint(serverIds.at(-1), length, 26)} className="after" />
        )}
        {isFailure && (
          <Area from={toPoint(serverId, end - 2, -15)} to={toPoint(serverId, length + 2, 15)} className="failing" />
        )}
        <Line from={[dotX, dotY]} to={[x, y]} />
        <circle cx={dotX} cy={dotY} r={4} />
        <circle cx={x} cy={y} r={11} />
        <Label at={[x, y - 0.5]} className="on-fill">
          {symbol ?? STEP_LETTERS[i]}
        </Label>
        {!isPhone && (
          <Label at={[x + (isLast ? -18 : 18), y]} className={`name ${isLast ? 'end' : 'start'}`}>
            {label}
          </Label>
        )}
      </g>
    );
  });
}

/** Draws one box over the cells from `from` to `to`, with the last included index and term, as in Figure 12. */
function SnapshotBox(
  props: { from: Point; to: Point; cellWidth: number } & NonNullable<ServerState['snapshot']>,
): ReactNode {
  const { from, to, cellWidth, lastIncludedIndex: index, lastIncludedTerm: term } = props;
  const center: Point = [(from[0] + to[0]) / 2, (from[1] + to[1]) / 2];
  // A narrow snapshot leaves its index to the heading of its column.
  const hasRoomForIndex = to[0] - from[0] > 2 * cellWidth;
  return (
    <PositionedGroup point={center} term={term}>
      <title>{`This snapshot replaces the log up to its last included entry: index ${index}, term ${term}.`}</title>
      <Box width={to[0] - from[0] + cellWidth} height={to[1] - from[1] + 38} rx={5} fill="var(--c)" />
      <text y={-7.5} className="name on-fill">
        {to[0] > from[0] ? 'snapshot' : 'snap.'}
      </text>
      <text y={8.5} style={{ fill: 'var(--page)' }}>
        {hasRoomForIndex ? `index ${index}, term ${term}` : `term ${term}`}
      </text>
    </PositionedGroup>
  );
}

/** Draws the final log of each server at the end of its lane. */
export function FinalLogs(geometry: DiagramGeometry): ReactNode {
  const { content, length, serverIds, laneSpacing, logIndexes, cellLength, toPoint, isPhone } = geometry;
  const { trace } = content.history;
  const firstIndex = logIndexes[0] ?? 1;
  const lastIndex = logIndexes.at(-1) ?? 0;
  const getCellPosition = (index: number): number => length + 26 + (index - firstIndex + 0.5) * cellLength;
  const width = isPhone ? Math.min(60, laneSpacing - 6) : cellLength - 8;
  const padding = isPhone ? width / 2 + 4 : 24;
  const symbol = content.steps.at(-1)?.symbol ?? STEP_LETTERS[content.steps.length - 1];
  const caption = content.violatedProperty === undefined ? 'logs now' : `logs at (${symbol})`;

  return (
    <g>
      {!isPhone && lastIndex > 0 && (
        <Label at={toPoint(serverIds[0], getCellPosition((firstIndex + lastIndex) / 2), -60)}>{caption}</Label>
      )}
      {logIndexes.map((index) => (
        <g key={index}>
          <Label at={toPoint(serverIds[0], getCellPosition(index), -padding - 14)}>{index}</Label>
          {content.conflictIndexes.includes(index) && (
            <Area
              from={toPoint(serverIds[0], getCellPosition(index - 0.5) + 1, -padding)}
              to={toPoint(serverIds.at(-1), getCellPosition(index + 0.5) - 1, padding)}
              className="conflict"
            />
          )}
        </g>
      ))}
      {trace.at(-1)?.servers.map((server) => {
        const { id, log, snapshot } = server;
        const snapshotIndex = snapshot?.lastIncludedIndex ?? 0;
        const lastDiscardedIndex = log[0] === undefined ? snapshotIndex : log[0].index - 1;
        // A crashed server has no `commitIndex`, so its entries are drawn as they were when it last ran.
        const lastRunningFrame = trace.findLastIndex(
          (_, frameIndex) => findServer(trace, frameIndex, id)?.status !== 'crashed',
        );
        const commitIndex = findServer(trace, lastRunningFrame, id)?.commitIndex ?? 0;
        return (
          <g key={id}>
            {firstIndex > 1 && log.length + snapshotIndex > 0 && (
              <Label at={toPoint(id, getCellPosition(firstIndex - 0.5) - 9)}>⋯</Label>
            )}
            {(log.at(-1)?.index ?? 0) > lastIndex && (
              <Label at={toPoint(id, getCellPosition(lastIndex + 0.5) + 9)}>⋯</Label>
            )}
            {snapshot !== undefined && lastDiscardedIndex >= firstIndex && (
              <SnapshotBox
                from={toPoint(id, getCellPosition(firstIndex))}
                to={toPoint(id, getCellPosition(Math.min(lastDiscardedIndex, lastIndex)))}
                cellWidth={width}
                {...snapshot}
              />
            )}
            {logIndexes.map((index) => {
              const entry = findEntry(server, index);
              const point = toPoint(id, getCellPosition(index));
              if (entry === undefined) return undefined;
              const box = { point, width, term: entry.term, command: shortenCommand(entry.command, isPhone) };
              return <EntryBox key={index} {...box} height={38} isCommitted={index <= commitIndex} />;
            })}
          </g>
        );
      })}
    </g>
  );
}
