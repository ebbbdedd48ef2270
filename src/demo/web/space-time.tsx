/** The space-time diagram of a story: one lane for each server. Time runs to the right, and on a phone downwards. */
import { type ReactNode, useId, useMemo, useState } from 'react';
import type { Message, ServerState, Trace } from '../../sim/time-travel/trace.ts';
import { findEntry, findServer } from '../lessons/run-history.ts';
import { STEP_LETTERS, type Story } from '../lessons/story.ts';
import {
  At,
  Box,
  EntryBox,
  Glyph,
  type Point,
  Sample,
  Sign,
  Stroke,
  termStyle,
  useIsPhone,
} from './glyphs.tsx';
import { Prose } from './prose.tsx';
import {
  type Band,
  type Layout,
  type Placed,
  formatTerms,
  layOut,
  measureCommand,
  placeCallouts,
  shortenCommand,
} from './space-time-layout.ts';

/** "Show all" draws at most this many of the latest messages. */
const MESSAGES_MAX = 150;
const LOG_COLUMNS = 3;
/** The size for which the diagram is made. A crowded run makes it longer. */
const WIDE = { width: 928, height: 452 };
const PHONE = { width: 390, length: 480 };

/** What all parts of the diagram share. */
interface Scene {
  readonly story: Story;
  readonly layout: Layout;
  readonly isPhone: boolean;
  /** The servers of the lanes, in their order, and the distance between two lanes. */
  readonly ids: readonly number[];
  readonly pitch: number;
  /** The log indexes that are shown, and the length of each along the time axis. */
  readonly indexes: readonly number[];
  readonly cellLength: number;
  readonly width: number;
  readonly height: number;
  /** Returns the point of a lane at a time, moved `aside` towards the next lane. */
  readonly place: (serverId: number | undefined, time: number, aside?: number) => Point;
}

interface Part {
  readonly scene: Scene;
}

function createScene(story: Story, deliveries: Story['deliveries'], isPhone: boolean): Scene {
  const { trace } = story.history;
  const servers = trace.at(-1)?.servers ?? [];
  const ids = [
    ...new Set(trace.slice(story.startAt).flatMap((frame) => frame.servers.map(({ id }) => id))),
  ].toSorted((a, b) => a - b);
  const lastIndex = Math.max(0, ...servers.map(({ log }) => log.at(-1)?.index ?? 0), ...story.conflicts);
  const first = Math.max(
    1,
    Math.min(lastIndex - LOG_COLUMNS + 1, ...story.conflicts.map((index) => index - 1)),
  );
  const count = Math.min(
    lastIndex - first + 1,
    Math.max(LOG_COLUMNS, ...story.conflicts.map((index) => index - first + 1)),
    LOG_COLUMNS + 2,
  );
  const indexes = Array.from({ length: count }, (_, i) => first + i);
  const widths = servers.flatMap((server) =>
    indexes.map((index) => measureCommand(findEntry(server, index)?.command ?? '')),
  );
  const cellLength = isPhone ? 46 : Math.max(52, ...widths) + 4;
  const logsLength = count * cellLength + 52;
  const layout = layOut(story, deliveries, isPhone ? PHONE.length : WIDE.width - 56 - logsLength, isPhone);
  const gaps = Math.max(1, ids.length - 1);
  const pitch = isPhone ? Math.max(46, Math.min(110, 270 / gaps)) : Math.max(46, Math.min(130, 304 / gaps));
  const breadth = isPhone
    ? Math.max(PHONE.width, pitch * gaps + 120)
    : Math.max(WIDE.height, pitch * gaps + 148);
  const length = (isPhone ? 40 : 56) + layout.length + logsLength;
  const place: Scene['place'] = (serverId, time, aside = 0) => {
    const across = (breadth - pitch * gaps) / 2 + ids.indexOf(serverId ?? 0) * pitch + aside;
    return isPhone ? [across, 40 + time] : [56 + time, across + 10];
  };
  const [width, height] = isPhone ? [breadth, length] : [length, breadth];
  return { story, layout, isPhone, ids, pitch, indexes, cellLength, width, height, place };
}

/** Draws a story, with the property that was violated and the rule that was off. */
export function SpaceTime({ story }: { readonly story: Story }): ReactNode {
  const isPhone = useIsPhone();
  const descriptionId = useId();
  const [showsAll, setShowsAll] = useState(false);
  const all = useMemo(
    () => story.history.deliveries.filter(({ sentAt }) => sentAt >= story.startAt),
    [story],
  );
  const scene = useMemo(
    () =>
      createScene(
        story,
        [...new Set([...story.deliveries, ...(showsAll ? all.slice(-MESSAGES_MAX) : [])])],
        isPhone,
      ),
    [story, all, showsAll, isPhone],
  );
  const { layout, width, height } = scene;
  const description = story.steps.map(
    ({ text }, i) => `(${STEP_LETTERS[i]}) ${text.replaceAll(/`|\*\*/g, '')}`,
  );
  // A diagram that is much too long scrolls instead of shrinking until nobody can read it.
  const minWidth = !isPhone && width > WIDE.width * 1.25 ? `${(width / WIDE.width) * 90}%` : undefined;
  return (
    <div className="space-time">
      <div
        className="space-time-scroll"
        role="group"
        aria-label="Space-time diagram"
        tabIndex={minWidth === undefined ? undefined : 0}
      >
        <svg
          viewBox={`0 0 ${width} ${height}`}
          style={{ minWidth }}
          role="img"
          aria-label={story.title}
          aria-describedby={descriptionId}
        >
          <desc id={descriptionId}>{['One lane for each server.', ...description].join(' ')}</desc>
          <Callouts scene={scene} />
          {layout.arrows.map((arrow, i) => (
            <Arrow key={i} scene={scene} {...arrow} />
          ))}
          {scene.ids.map((id) => (
            <Lane key={id} scene={scene} id={id} />
          ))}
          <FinalLogs scene={scene} />
        </svg>
      </div>
      <Legend messages={layout.arrows.map(({ delivery }) => delivery.message)}>
        {layout.arrows.length} of {all.length} messages
        {all.length > story.deliveries.length && (
          <>
            {' · '}
            <button type="button" onClick={() => setShowsAll(!showsAll)}>
              {showsAll ? 'show fewer' : `show ${all.length > MESSAGES_MAX ? 'more' : 'all'}`}
            </button>
          </>
        )}
      </Legend>
      <Evidence story={story} />
    </div>
  );
}

/** The lettered steps of a story, as a list. */
export function StorySteps({ story }: { readonly story: Story }): ReactNode {
  return (
    <ol className={`steps prose ${story.property === undefined ? '' : 'is-violated'}`}>
      {story.steps.map(({ text }, i) => (
        <li key={i}>
          <i>{STEP_LETTERS[i]}</i>
          <div>
            <Prose text={text} />
          </div>
        </li>
      ))}
    </ol>
  );
}

function Evidence({ story: { property, cause, steps } }: { readonly story: Story }): ReactNode {
  if (property === undefined) return undefined;
  const letter = STEP_LETTERS[steps.findIndex(({ isFaulty }) => isFaulty)];
  return (
    <div className="evidence">
      <p>
        <small>The property ({property.name === 'Linearizability' ? property.section : 'Figure 3'})</small>
        <Prose text={`**${property.name}.** ${property.text}`} />
      </p>
      {cause !== undefined && (
        <p>
          <small>
            The cause{letter === undefined ? '' : `, at (${letter})`}: this rule is off ({cause.section})
          </small>
          <Prose text={cause.text} />
        </p>
      )}
    </div>
  );
}

function Legend({
  messages,
  children,
}: {
  readonly messages: readonly Message[];
  readonly children: ReactNode;
}): ReactNode {
  const rpcs = new Set(messages.filter(({ kind }) => kind === 'request').map(({ rpc }) => rpc));
  return (
    <div className="legend">
      <span>
        <Sample>
          <Box width={22} height={16} rx={3} fill="var(--wire)" />
          <text style={{ fill: 'var(--ink)' }}>2</text>
        </Sample>
        currentTerm
      </span>
      <span>
        <Sample>
          <Box width={22} height={16} rx={3} fill="var(--c)" />
          <Sign name="leader" paint="var(--page)" size={11} />
        </Sample>
        leader
      </span>
      {[...rpcs].map((rpc) => (
        <span key={rpc}>
          <Sample>
            <SmallGlyph rpc={rpc} />
          </Sample>
          {rpc}
        </span>
      ))}
      <span>
        <Sample>
          <Stroke d="M-10 0H10" stroke="var(--c)" strokeWidth={1.3} strokeDasharray="4 4" />
        </Sample>
        reply
      </span>
      <span>
        <Sample>
          <Box width={20} height={14} rx={4} className="chip" />
        </Sample>
        new entry
      </span>
      <span>{children}</span>
    </div>
  );
}

function SmallGlyph({
  rpc,
  kind = 'request',
}: Pick<Message, 'rpc'> & Partial<Pick<Message, 'kind'>>): ReactNode {
  return (
    <g transform="scale(.7)">
      <Glyph rpc={rpc} kind={kind} />
    </g>
  );
}

/** A rectangle between two opposite corners. */
function Area({
  from: [x, y],
  to: [right, bottom],
  className,
}: {
  from: Point;
  to: Point;
  className: string;
}): ReactNode {
  return (
    <rect x={x} y={y} width={Math.max(0, right - x)} height={Math.max(0, bottom - y)} className={className} />
  );
}

function Label({
  at: [x, y],
  className,
  children,
}: {
  at: Point;
  className?: string;
  children: ReactNode;
}): ReactNode {
  return (
    <text x={x} y={y} className={className}>
      {children}
    </text>
  );
}

function Lane({ scene, id }: Part & { readonly id: number }): ReactNode {
  const { layout, place, story } = scene;
  const bands = layout.bands.filter(({ serverId }) => serverId === id);
  const chips = layout.chips.filter(({ serverId }) => serverId === id);
  const last = story.steps.at(-1);
  const failing =
    story.property !== undefined && last?.serverId === id
      ? bands.find(({ at }) => at === last.at)
      : undefined;
  return (
    <g>
      <Label at={place(id, scene.isPhone ? -20 : -24)} className="name">
        n{id}
      </Label>
      {bands.map((band, i) => {
        const end = bands[i + 1]?.time ?? layout.length;
        const chip = chips.find(({ time }) => time > band.time);
        const room =
          Math.min(end, chip === undefined ? end : chip.time - measureCommand(chip.entry.command) / 2) -
          band.time;
        return <LaneBand key={i} scene={scene} band={band} end={end} room={room} />;
      })}
      {failing !== undefined && (
        <Area
          from={place(id, failing.time - 2, -15)}
          to={place(id, layout.length + 2, 15)}
          className="failing"
        />
      )}
      {chips.map(({ time, entry }, i) => (
        <At key={i} point={place(id, time)} term={entry.term}>
          <Box
            width={measureCommand(shortenCommand(entry.command, scene.isPhone))}
            height={20}
            rx={5}
            className="chip"
          />
          <text className="in-color">{shortenCommand(entry.command, scene.isPhone)}</text>
        </At>
      ))}
    </g>
  );
}

/** `room` is the length of the band up to its first entry. */
function LaneBand({
  scene: { place, isPhone },
  band,
  end,
  room,
}: Part & { band: Placed<Band>; end: number; room: number }): ReactNode {
  const { serverId: id, time, kind } = band;
  if (kind === 'crashed')
    return (
      <g>
        <Stroke
          d={`M${place(id, time + 22).join()}L${place(id, end).join()}`}
          stroke="var(--muted)"
          strokeWidth={1.2}
          strokeDasharray="1 5"
        />
        <Sign name="crash" at={place(id, time + 11)} paint="var(--ink)" size={18} />
        {!isPhone && room > 84 && (
          <Label at={place(id, (time + 18 + end) / 2)} className="halo">
            crashed
          </Label>
        )}
      </g>
    );
  const [isLeader, terms] = [kind === 'leader', formatTerms(band)];
  const isRange = band.term !== band.lastTerm;
  const offset = isLeader ? 23 : 7;
  const words = `${isRange ? 'terms' : 'term'} ${terms}`;
  const thickness = isPhone ? Math.max(12, terms.length * 4 + 2) : 12;
  return (
    <g style={termStyle(isRange ? 0 : band.term)}>
      <Area
        from={place(id, time + 1, -thickness)}
        to={place(id, end - 1, thickness)}
        className={`band ${kind}`}
      />
      {isLeader && <Sign name="leader" at={place(id, time + 12)} paint="var(--page)" size={13} />}
      <Label
        at={place(id, time + offset + (isPhone ? 4 : 0))}
        className={`${isPhone ? '' : 'start'} ${isLeader ? 'on-fill' : 'in-color'}`}
      >
        {!isPhone && room > offset + words.length * 7.8 + 6 ? words : terms}
      </Label>
    </g>
  );
}

function Arrow({
  scene: { place, ids, pitch },
  delivery: { message },
  from,
  to,
}: Part & Layout['arrows'][number]): ReactNode {
  const lanes = ids.indexOf(message.to) - ids.indexOf(message.from);
  const side = Math.sign(lanes) * 13;
  const [[x, y], [toX, toY]] = [place(message.from, from, side), place(message.to, to, -side)];
  const angle = (Math.atan2(toY - y, toX - x) * 180) / Math.PI;
  // The shape stands in the gap before the receiver's lane, where no band hides it.
  const share = 1 - (pitch / 2 - 11) / (Math.abs(lanes) * pitch - 26);
  const isRequest = message.kind === 'request';
  return (
    <g style={termStyle(message.term)}>
      <title>{`${message.name}, n${message.from} → n${message.to}, term ${message.term}`}</title>
      <Stroke
        d={`M${x} ${y}L${toX} ${toY}`}
        stroke="var(--c)"
        strokeWidth={message.entries.length > 0 ? 2.2 : 1.3}
        strokeDasharray={isRequest ? undefined : '4 4'}
      />
      <path d="M1 0l-9-4v8z" fill="var(--c)" transform={`translate(${toX} ${toY}) rotate(${angle})`} />
      {message.kind !== 'accepted' && (
        <At point={[x + (toX - x) * share, y + (toY - y) * share]} term={message.term}>
          <SmallGlyph rpc={message.rpc} kind={message.kind} />
        </At>
      )}
    </g>
  );
}

/** The letters of the steps outside the outer lanes, and the red zone after a violation. */
function Callouts({ scene: { story, layout, ids, place, isPhone } }: Part): ReactNode {
  const pins = story.steps.map((step, i) => ({
    ...step,
    time: layout.pins[i] ?? 0,
    width: isPhone ? 0 : step.label.length * 9 + 10,
    offset: ids.indexOf(step.serverId) - (ids.length - 1) / 2,
  }));
  const callouts = placeCallouts(pins, layout.length);
  return pins.map(({ time, serverId, label }, i) => {
    const { rail, side } = callouts[i] ?? { rail: -1, side: 0 };
    const isFailure = story.property !== undefined && i === pins.length - 1;
    const [dotX, dotY] = place(serverId, time, rail * 14);
    const [x, y] = place(ids.at(rail < 0 ? 0 : -1), time, rail * 42);
    return (
      <g key={i} className={`callout ${isFailure ? 'is-failure' : ''}`}>
        {isFailure && (
          <Area from={place(ids[0], time, -26)} to={place(ids.at(-1), layout.length, 26)} className="after" />
        )}
        <path d={`M${place(serverId, time).join()}L${x} ${y}`} />
        <circle cx={dotX} cy={dotY} r={4} />
        <circle cx={x} cy={y} r={11} />
        <Label at={[x, y - 0.5]} className="on-fill">
          {STEP_LETTERS[i]}
        </Label>
        {!isPhone && side !== 0 && (
          <Label at={[x + side * 18, y]} className={`name ${side > 0 ? 'start' : 'end'}`}>
            {label}
          </Label>
        )}
      </g>
    );
  });
}

/** A crashed server has no `commitIndex`, so its entries are drawn as they were when it last ran. */
function findCommitIndex(trace: Trace, { id }: ServerState): number {
  const at = trace.findLastIndex((_, i) => findServer(trace, i, id)?.status !== 'crashed');
  return findServer(trace, at, id)?.commitIndex ?? 0;
}

/** The logs at the end of the story, each in line with its lane. */
function FinalLogs({
  scene: { story, layout, ids, pitch, indexes, cellLength, place, isPhone },
}: Part): ReactNode {
  const { trace } = story.history;
  const [first = 1, last = 0] = [indexes[0], indexes.at(-1)];
  const toTime = (index: number): number => layout.length + 26 + (index - first + 0.5) * cellLength;
  const cellWidth = isPhone ? Math.min(60, pitch - 6) : cellLength - 8;
  const pad = isPhone ? cellWidth / 2 + 4 : 24;
  const caption =
    story.property === undefined ? 'logs now' : `logs at (${STEP_LETTERS[story.steps.length - 1]})`;
  return (
    <g>
      {!isPhone && indexes.length > 0 && (
        <Label at={place(ids[0], toTime((first + last) / 2), -60)}>{caption}</Label>
      )}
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
      {trace.at(-1)?.servers.map((server) => (
        <g key={server.id}>
          {first > 1 && (server.log.length > 0 || server.snapshot !== undefined) && (
            <Label at={place(server.id, toTime(first - 0.5) - 9)}>⋯</Label>
          )}
          {(server.log.at(-1)?.index ?? 0) > last && (
            <Label at={place(server.id, toTime(last + 0.5) + 9)}>⋯</Label>
          )}
          {indexes.map((index) => {
            const [entry, point] = [findEntry(server, index), place(server.id, toTime(index))];
            if (entry === undefined)
              return (
                index <= (server.snapshot?.lastIncludedIndex ?? 0) && (
                  <Label key={index} at={point}>
                    snap.
                  </Label>
                )
              );
            const isCommitted = index <= findCommitIndex(trace, server);
            return (
              <EntryBox
                key={index}
                point={point}
                term={entry.term}
                command={shortenCommand(entry.command, isPhone)}
                isCommitted={isCommitted}
                width={cellWidth}
                height={38}
              />
            );
          })}
        </g>
      ))}
    </g>
  );
}
