/** The picture of the cluster: servers, links, election timers, and the messages on their way. */

import { type ReactNode, type SVGProps, useMemo } from 'react';
import type { Frame, Message, ServerState, Trace } from '../../../sim/trace/trace.ts';
import {
  PositionedGroup,
  Box,
  RpcGlyph,
  type IconName,
  InlineSvg,
  type Selection,
  SvgIcon,
  Stroke,
  UNTRANSLATED,
  useIsPhone,
  useMedia,
} from '../common/glyphs.tsx';
import { hasPointerFocus } from '../common/pointer-focus.ts';
import { Client } from './client-corner.tsx';
import {
  type Area,
  layOutFigureRing,
  layOutProjectedRing,
  layOutRing,
  LINE_HEIGHT,
  measureLink,
  MESSAGE_SPACING,
  type PlacedMessage,
  placeLabel,
  placeMessages,
  type Ring,
} from './cluster-layout.ts';

interface ClusterProps {
  readonly frame: Frame;
  readonly trace: Trace;
  /** The moment to draw, at or after the time of the frame. */
  readonly nowMs: number;
  /** Whether the ring is laid out for a projector. That of a figure is stretched to fill it. */
  readonly isWide?: boolean;
  readonly selection?: Selection;
  /** Without this callback, the picture is a figure of the essay: it is compact, and has no buttons and no client. */
  readonly onSelect?: ((selection: Selection) => void) | undefined;
}

/**
 * Draws the cluster and its legend. If the user prefers reduced motion, nothing is animated between the frames of the
 * trace.
 */
export function Cluster({ frame, trace, nowMs, isWide = false, selection, onSelect }: ClusterProps): ReactNode {
  const prefersReducedMotion = useMedia('(prefers-reduced-motion: reduce)');
  const ids = frame.servers.map(({ id }) => id);
  const isPhone = useIsPhone();
  const isFigure = onSelect === undefined;
  const playRing = isWide && !isPhone ? layOutProjectedRing(ids) : layOutRing(ids, isPhone);
  const ring = isFigure ? layOutFigureRing(ids, isWide) : playRing;
  const fullArcMs = useMemo(() => findLongestTimeoutMs(trace), [trace]);

  const messageId = selection?.kind === 'message' ? selection.id : undefined;
  const labelAreas = [
    ...frame.servers.map((server) => layOutLabel(server, ring).area),
    ...frame.links
      .filter(({ fault }) => fault !== 'cut')
      .map(({ from, to }) => ({ center: measureLink(ring, from, to).center, halfWidth: 18, halfHeight: 7 })),
  ];
  const messages = placeMessages(frame.pending, ring, labelAreas, prefersReducedMotion ? undefined : nowMs, messageId);

  return (
    <>
      <svg
        className="cluster"
        viewBox={`0 0 ${ring.width} ${ring.height}`}
        role="group"
        aria-label="The servers and the messages between them"
        {...UNTRANSLATED}
      >
        {ids.flatMap((a) => ids.map((b) => a < b && <Link key={`${a}-${b}`} {...{ a, b, frame, ring }} />))}
        {frame.servers.map((server) => (
          <Server
            key={server.id}
            {...{ server, ring, fullArcMs, selection, onSelect }}
            nowMs={prefersReducedMotion ? frame.atMs : nowMs}
          />
        ))}
        {onSelect && <Client {...{ trace, frame, nowMs }} />}
        {messages.map((placed) => (
          <MessageInFlight key={placed.message.id} {...{ placed, selection, onSelect }} />
        ))}
      </svg>
      <Legend frame={frame} isBrief={isFigure && !isWide} />
    </>
  );
}

/**
 * Returns the time that a full circle stands for. All election timers share this scale, so the shortest arc ends first.
 */
function findLongestTimeoutMs(trace: Trace): number {
  let longestMs = 0;
  for (const { servers } of trace) {
    for (const { electionTimer: timer } of servers) {
      if (timer !== undefined) longestMs = Math.max(longestMs, timer.deadlineMs - timer.startMs);
    }
  }
  return longestMs;
}

type SelectionProps = Pick<ClusterProps, 'selection' | 'onSelect'>;

/**
 * Returns the props that turn a server or a message in the picture into a button. The button acts on pointer down,
 * because a moving message is no longer under the pointer by the time of pointer up.
 */
function createButtonProps(
  item: NonNullable<Selection>,
  { selection, onSelect }: SelectionProps,
): SVGProps<SVGGElement> {
  if (onSelect === undefined) return {};

  const isSelected = selection?.kind === item.kind && selection.id === item.id;
  return {
    role: 'button',
    tabIndex: 0,
    'aria-pressed': isSelected,
    onPointerDown: () => onSelect(item),
    // Screen readers send a click without a pointer down event. Such a click has a `detail` of 0.
    onClick: ({ detail }) => detail === 0 && onSelect(item),
    onKeyDown: (event) => {
      const isPress = event.key === 'Enter' || (event.key === ' ' && !hasPointerFocus(event.currentTarget));
      if (isSelected || !isPress) return;
      event.preventDefault();
      onSelect(item);
    },
  };
}

/**
 * Draws the link between two servers. A cut is marked near the server that has more faulty links. If one direction
 * still works, an arrowhead points in that direction.
 */
function Link({ a, b, frame, ring }: { a: number; b: number; frame: Frame; ring: Ring }): ReactNode {
  const listFaults = (id: number): Frame['links'] => frame.links.filter(({ from, to }) => from === id || to === id);
  const faults = listFaults(a).filter(({ from, to }) => from === b || to === b);
  const cuts = faults.filter(({ fault }) => fault === 'cut');
  const isDown = frame.servers.some(({ id, status }) => (id === a || id === b) && status === 'crashed');

  const [tail, head] = cuts[0]?.from === a ? [b, a] : [a, b];
  const { center, length, degrees } = measureLink(ring, tail, head);
  const halfLength = length / 2 - ring.radius - 12;
  const cutX = Math.sign(listFaults(head).length - listFaults(tail).length) * Math.max(0, halfLength - 24);

  return (
    <PositionedGroup point={center}>
      <g transform={`rotate(${degrees})`} strokeWidth={1.7}>
        <Stroke
          d={`M${-halfLength} 0${cuts.length > 0 ? `H${cutX - 7}m14 0` : ''}H${halfLength}`}
          stroke="var(--wire)"
          strokeWidth={1.2}
          strokeDasharray={isDown || cuts.length > 1 ? '2 6' : undefined}
        />
        {cuts.length > 0 && <Stroke d={`M${cutX - 1}-6l-4 12m6 0l4-12`} stroke="var(--bad)" />}
        {cuts.length === 1 && <Stroke d={`M${halfLength - 7}-5l7 5-7 5`} stroke="var(--muted)" />}
      </g>
      {cuts.length === 0 && faults[0] !== undefined && <text className="halo">{faults[0].fault}</text>}
    </PositionedGroup>
  );
}

/** Returns the role or status of a server in one word, such as `leader` or `crashed`. */
export function describeRole({ status, role, membership }: ServerState): string {
  if (status === 'crashed') return status;
  if (role === 'follower' && membership === 'learner') return 'learner';
  if (role === 'follower' && membership === 'none') return 'non-member';
  return role === 'preCandidate' ? 'pre-candidate' : role;
}

/** Returns the icon to show beside the name of a server, if there is one. */
export function chooseBadge({ status, role }: ServerState): IconName | undefined {
  if (status !== 'running') return status === 'crashed' ? 'cross' : 'pause';
  return role === 'leader' ? 'leader' : undefined;
}

/** Lays out the label of a server, with its role in the first line and its faults below. */
function layOutLabel(server: ServerState, ring: Ring): { roleText: string; notes: string[]; area: Area } {
  const { id, status, membership, faults } = server;
  const roleText = status === 'frozen' ? status : describeRole(server);
  const notes = membership === 'joining' || membership === 'leaving' ? [membership, ...faults] : [...faults];
  const halfWidth = Math.max(
    roleText.length * 4.3 + (chooseBadge(server) === undefined ? 4 : 15),
    ...notes.map(({ length }) => length * 3.2),
  );
  return { roleText, notes, area: placeLabel(ring, id, halfWidth, 1 + notes.length) };
}

function Server(
  props: SelectionProps & { server: ServerState; ring: Ring; nowMs: number; fullArcMs: number },
): ReactNode {
  const { server, ring, nowMs, fullArcMs } = props;
  const { id, status, currentTerm, electionTimer: timer } = server;
  const [x, y] = ring.centers.get(id) ?? [0, 0];
  const { roleText, notes, area } = layOutLabel(server, ring);
  const badge = chooseBadge(server);
  const timeLeftFraction = timer && status === 'running' ? (timer.deadlineMs - nowMs) / fullArcMs : 0;

  return (
    <PositionedGroup
      point={[x, y]}
      term={currentTerm}
      data-server={id}
      className={`server is-${describeRole(server)} is-${status}`}
      {...createButtonProps({ kind: 'server', id }, props)}
    >
      <circle className="outline" r={ring.radius + (timeLeftFraction > 0 ? 10.5 : 6)} />
      {timeLeftFraction > 0 && (
        <circle className="timer" r={ring.radius + 6} pathLength={1} strokeDasharray={`${timeLeftFraction} 1`} />
      )}
      <circle className="body" r={ring.radius} />
      <text y={-7} className="big">{`n${id}`}</text>
      <text y={12} className="in-color">{`term ${currentTerm}`}</text>
      <PositionedGroup point={[area.center[0] - x, area.center[1] - y - (notes.length * LINE_HEIGHT) / 2]}>
        <text x={badge === undefined ? 0 : 11} className="name role halo">
          {roleText.charAt(0).toUpperCase() + roleText.slice(1)}
        </text>
        {badge !== undefined && (
          <SvgIcon name={badge} at={[-roleText.length * 4.3 - 3, 0]} color="var(--ink)" size={15} />
        )}
        {notes.map((note, i) => (
          <text key={note} className="note" y={LINE_HEIGHT * (i + 1)}>
            {note}
          </text>
        ))}
      </PositionedGroup>
    </PositionedGroup>
  );
}

/** Draws a message on the right-hand side of its link, pointing at its receiver, with its entries behind it. */
function MessageInFlight(props: SelectionProps & { placed: PlacedMessage }): ReactNode {
  const { message, status, point, entryOffsets, degrees, hiddenIds, hiddenCountPoint } = props.placed;
  const { id, name, from, to, term, rpc, kind, entries } = message;
  const tailLength = MESSAGE_SPACING * entryOffsets.length;
  const arrowheadX = rpc === 'heartbeat' && kind === 'request' ? 8.5 : 11.5;

  return (
    <g className={`message is-${status}`}>
      <PositionedGroup point={point} term={term} {...createButtonProps({ kind: 'message', id }, props)}>
        <title>{`${name} from n${from} to n${to}, term ${term}${status === 'inFlight' ? '' : `, ${status}`}`}</title>
        <g transform={`rotate(${degrees})`}>
          <rect className="outline" x={-14 - tailLength} y={-14} width={35 + tailLength} height={28} rx={14} />
          <Stroke d={`M0 0H${-tailLength}`} stroke="var(--c)" strokeWidth={1.5} />
          {status !== 'lost' && <path d={`M${arrowheadX} -4l6 4-6 4z`} fill="var(--c)" />}
          {status === 'held' && <Stroke d={`M${arrowheadX + 7} -6v12`} stroke="var(--ink)" strokeWidth={2} />}
          {status === 'lost' && <SvgIcon name="cross" at={[arrowheadX + 4, 0]} color="var(--bad)" size={14} />}
        </g>
        {entryOffsets.map((offset, i) => (
          <PositionedGroup key={i} point={offset} term={entries[i]?.term ?? 0}>
            <Box width={18} height={18} rx={5} className="uncommitted" />
            <text className="in-color">
              {i === entryOffsets.length - 1 && entries.length > entryOffsets.length ? '⋯' : entries[i]?.term}
            </text>
          </PositionedGroup>
        ))}
        <RpcGlyph rpc={rpc} kind={kind} />
      </PositionedGroup>
      {hiddenIds[0] !== undefined && (
        <PositionedGroup point={hiddenCountPoint} {...createButtonProps({ kind: 'message', id: hiddenIds[0] }, props)}>
          <title>{`+${hiddenIds.length} more messages on this link`}</title>
          <text className="halo">{`+${hiddenIds.length}`}</text>
        </PositionedGroup>
      )}
    </g>
  );
}

/** Explains the shapes that are currently in the picture. A brief legend fits in one line on a phone. */
function Legend({ frame, isBrief }: { readonly frame: Frame; readonly isBrief: boolean }): ReactNode {
  const messagesByShape = new Map(frame.pending.map(({ message }) => [message.rpc + message.kind, message]));
  return (
    <div className="legend cluster-legend" translate="no">
      {[...messagesByShape]
        .toSorted(([a], [b]) => b.localeCompare(a))
        .map(([key, message]) => (
          <span key={key}>
            <InlineSvg>
              <RpcGlyph {...message} />
            </InlineSvg>
            {getLegendLabel(message)}
          </span>
        ))}
      {frame.servers.some(({ electionTimer }) => electionTimer !== undefined) && (
        <span>
          <InlineSvg>
            <Stroke d="M0-7A7 7 0 11-7 0" stroke="var(--muted)" strokeWidth={2.5} />
          </InlineSvg>
          {isBrief ? 'timeout' : 'time until election timeout'}
        </span>
      )}
    </div>
  );
}

export function getLegendLabel({ rpc, kind }: Message): string {
  if (kind === 'request') return rpc === 'other' ? 'other message' : rpc;
  if (rpc === 'RequestVote' || rpc === 'PreVote') return kind === 'accepted' ? 'granted' : 'refused';
  if (kind === 'rejected') return kind;
  if (rpc === 'AppendEntries') return 'success';
  return rpc === 'other' ? 'reply' : `${rpc} reply`;
}
