/** The parts of the space-time diagram. They are positioned by lane and time, so they fit both directions of the time axis. */
import type { ReactNode, SVGProps } from 'react';
import type { Message } from '../../sim/time-travel/trace.ts';
import { findEntry, findServer } from '../lessons/run-history.ts';
import { formatServers } from '../lessons/story-steps.ts';
import { STEP_LETTERS, type Story } from '../lessons/story.ts';
import { PositionedGroup, Box, EntryBox, Glyph, type Point, SvgIcon, createTermStyle } from './glyphs.tsx';
import { type Band, type Layout, formatTerms, measureCommand, shortenCommand } from './space-time-layout.ts';

/** What all parts of the diagram share. */
export interface Canvas extends Layout {
  readonly story: Story;
  readonly isPhone: boolean;
  /** The distance between two lanes. */
  readonly pitch: number;
  /** The log indexes that are shown, and the length of each on the time axis. */
  readonly indexes: readonly number[];
  readonly cellLength: number;
  /** The lower right corner of the picture. */
  readonly corner: Point;
  /** Returns the point of a lane at a time, moved `aside` towards the next lane. */
  readonly place: (serverId: number | undefined, time: number, aside?: number) => Point;
}

/** A rectangle between two opposite corners. */
function Area({ from, to, className }: { from: Point; to: Point; className: string }): ReactNode {
  const [width, height] = [Math.max(0, to[0] - from[0]), Math.max(0, to[1] - from[1])];
  return <rect x={from[0]} y={from[1]} width={width} height={height} className={className} />;
}

function Line({ from, to, className = '' }: { from: Point; to: Point; className?: string }): ReactNode {
  return <path d={`M${from.join()}L${to.join()}`} className={`line ${className}`} />;
}

function Label({ at, ...rest }: SVGProps<SVGTextElement> & { at: Point }): ReactNode {
  return <text x={at[0]} y={at[1]} {...rest} />;
}

/** The shape of a message, in the size that fits on an arrow. */
export function SmallGlyph({ at, rpc, kind }: Pick<Message, 'rpc' | 'kind'> & { at: Point }): ReactNode {
  return (
    <g transform={`translate(${at.join()}) scale(.7)`}>
      <Glyph rpc={rpc} kind={kind} />
    </g>
  );
}

/** One server: its terms and roles, its cut links, and the entries that it appends. */
export function Lane({ canvas, id }: { canvas: Canvas; id: number }): ReactNode {
  const { place, isPhone, length, ids } = canvas;
  const marks = canvas.marks.filter(({ serverId }) => serverId === id);
  const chips = marks.flatMap((mark) => mark.chips);
  const findEnd = (i: number, part: 'band' | 'cutFrom'): number =>
    marks.find((mark, j) => j > i && mark[part] !== undefined)?.start ?? length;
  return (
    <g>
      <Label at={place(id, -22)} className="name">
        n{id}
      </Label>
      {marks.map(({ band, start }, i) => {
        const end = findEnd(i, 'band');
        const chipStarts = chips
          .filter(({ time }) => time > start)
          .map(({ time, entry }) => time - measureCommand(entry.command) / 2);
        const labelLength = isPhone ? 0 : Math.min(end, ...chipStarts) - start;
        return band && <LaneBand key={i} {...{ canvas, id, band, start, end, room: labelLength }} />;
      })}
      {marks.map(({ cutFrom = [], start }, i) => {
        if (cutFrom.length === 0) return undefined;
        const end = findEnd(i, 'cutFrom');
        const text = `cut off from ${cutFrom.length === ids.length - 1 && ids.length > 2 ? 'all' : formatServers(cutFrom)}`;
        return (
          <g key={i}>
            <title>{`n${id} is ${text}`}</title>
            <Line from={place(id, start + 2, 17)} to={place(id, end - 2, 17)} className="cut" />
            {!isPhone && end - start > text.length * 6.5 && (
              <Label at={place(id, start + 2, 28)} className="start halo">
                {text}
              </Label>
            )}
          </g>
        );
      })}
      {chips.map(({ time, entry }, i) => {
        const command = shortenCommand(entry.command, isPhone);
        return (
          <PositionedGroup key={i} point={place(id, time)} term={entry.term}>
            <Box width={measureCommand(command)} height={20} rx={5} className="chip" />
            <text className="in-color">{command}</text>
          </PositionedGroup>
        );
      })}
    </g>
  );
}

/** `labelLength` is the length that a label may take, up to the band's first entry. */
function LaneBand(props: {
  canvas: Canvas;
  id: number;
  band: Band;
  start: number;
  end: number;
  room: number;
}): ReactNode {
  const { canvas, id, band, start, end, room } = props;
  const { place, isPhone } = canvas;
  if (band.kind === 'crashed')
    return (
      <g>
        <Line from={place(id, start + 22)} to={place(id, end)} className="down" />
        <SvgIcon name="crash" at={place(id, start + 11)} paint="var(--ink)" size={18} />
        {room > 84 && (
          <Label at={place(id, (start + 18 + end) / 2)} className="halo">
            crashed
          </Label>
        )}
      </g>
    );
  const [isLeader, isRange, terms] = [band.kind === 'leader', band.term !== band.lastTerm, formatTerms(band)];
  const offset = (isLeader ? 23 : 7) + (isPhone ? 4 : 0);
  const words = `${isRange ? 'terms' : 'term'} ${terms}`;
  const half = isPhone ? Math.max(12, terms.length * 4 + 2) : 12;
  const className = `${isPhone ? '' : 'start'} ${isLeader ? 'on-fill' : 'in-color'}`;
  return (
    <g style={createTermStyle(isRange ? 0 : band.term)}>
      <Area
        from={place(id, start + 1, -half)}
        to={place(id, end - 1, half)}
        className={`band ${band.kind}`}
      />
      {isLeader && <SvgIcon name="leader" at={place(id, start + 12)} paint="var(--page)" size={13} />}
      <Label at={place(id, start + offset)} className={className}>
        {room > offset + words.length * 7.8 + 6 ? words : terms}
      </Label>
    </g>
  );
}

/** Draws the messages as arrows. The arrow of a message that carries entries points at those entries. */
export function Arrows({ place, ids, pitch, arrows }: Canvas): ReactNode {
  return arrows.map(({ message, from, to }, i) => {
    const lanes = ids.indexOf(message.to) - ids.indexOf(message.from);
    const [side, hasEntries] = [Math.sign(lanes) * 13, message.entries.length > 0];
    const [x, y] = place(message.from, from.end, side);
    const [toX, toY] = place(message.to, hasEntries ? to.end : to.start, -side);
    const angle = (Math.atan2(toY - y, toX - x) * 180) / Math.PI;
    // The shape is drawn in the gap before the receiver's lane, where no band hides it.
    const share = 1 - (pitch / 2 - 11) / (Math.abs(lanes) * pitch - 26);
    const middle: Point = [x + (toX - x) * share, y + (toY - y) * share];
    return (
      <g key={i} style={createTermStyle(message.term)}>
        <title>{`${message.name}, n${message.from} → n${message.to}, term ${message.term}`}</title>
        <Line
          from={[x, y]}
          to={[toX, toY]}
          className={message.kind !== 'request' ? 'reply' : hasEntries ? 'loaded' : ''}
        />
        <path d="M1 0l-9-4v8z" fill="var(--c)" transform={`translate(${toX} ${toY}) rotate(${angle})`} />
        {message.kind !== 'accepted' && <SmallGlyph {...message} at={middle} />}
      </g>
    );
  });
}

/** Draws the letters of the steps outside the outer lanes, and the red zone after a violation. */
export function Callouts({ story, pins, length, ids, place, isPhone }: Canvas): ReactNode {
  return pins.map(({ mark: { serverId, end }, rail, label, symbol }, i) => {
    const isLast = i === pins.length - 1;
    const isFailure = isLast && story.property !== undefined;
    const [dotX, dotY] = place(serverId, end, rail * 14);
    const [x, y] = place(ids.at(rail < 0 ? 0 : -1), end, rail * 48);
    return (
      <g key={i} className={`callout ${isFailure ? 'is-failure' : ''}`}>
        {isFailure && (
          <Area from={place(ids[0], end, -26)} to={place(ids.at(-1), length, 26)} className="after" />
        )}
        {isFailure && (
          <Area
            from={place(serverId, end - 2, -15)}
            to={place(serverId, length + 2, 15)}
            className="failing"
          />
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

/** Draws the logs at the end of the story, each in line with its lane. */
export function FinalLogs({
  story,
  length,
  ids,
  pitch,
  indexes,
  cellLength,
  place,
  isPhone,
}: Canvas): ReactNode {
  const { trace } = story.history;
  const [first = 1, last = 0] = [indexes[0], indexes.at(-1)];
  const toTime = (index: number): number => length + 26 + (index - first + 0.5) * cellLength;
  const width = isPhone ? Math.min(60, pitch - 6) : cellLength - 8;
  const pad = isPhone ? width / 2 + 4 : 24;
  const symbol = story.steps.at(-1)?.symbol ?? STEP_LETTERS[story.steps.length - 1];
  const caption = story.property === undefined ? 'logs now' : `logs at (${symbol})`;
  return (
    <g>
      {!isPhone && last > 0 && <Label at={place(ids[0], toTime((first + last) / 2), -60)}>{caption}</Label>}
      {indexes.map((index) => (
        <g key={index}>
          <Label at={place(ids[0], toTime(index), -pad - 14)}>{index}</Label>
          {story.conflicts.includes(index) && (
            <Area
              from={place(ids[0], toTime(index - 0.5) + 1, -pad)}
              to={place(ids.at(-1), toTime(index + 0.5) - 1, pad)}
              className="conflict"
            />
          )}
        </g>
      ))}
      {trace.at(-1)?.servers.map((server) => {
        const { id, log, snapshot } = server;
        const snapshotIndex = snapshot?.lastIncludedIndex ?? 0;
        // A crashed server has no `commitIndex`, so its entries are drawn as they were when it last ran.
        const lastRunningFrame = trace.findLastIndex(
          (_, at) => findServer(trace, at, id)?.status !== 'crashed',
        );
        const commitIndex = findServer(trace, lastRunningFrame, id)?.commitIndex ?? 0;
        return (
          <g key={id}>
            {first > 1 && log.length + snapshotIndex > 0 && (
              <Label at={place(id, toTime(first - 0.5) - 9)}>⋯</Label>
            )}
            {(log.at(-1)?.index ?? 0) > last && <Label at={place(id, toTime(last + 0.5) + 9)}>⋯</Label>}
            {indexes.map((index) => {
              const [entry, point] = [findEntry(server, index), place(id, toTime(index))];
              if (entry === undefined)
                return (
                  index <= snapshotIndex && (
                    <Label key={index} at={point}>
                      snap.
                    </Label>
                  )
                );
              const box = { point, width, term: entry.term, command: shortenCommand(entry.command, isPhone) };
              return <EntryBox key={index} {...box} height={38} isCommitted={index <= commitIndex} />;
            })}
          </g>
        );
      })}
    </g>
  );
}
