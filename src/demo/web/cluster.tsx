/** The picture of the cluster: servers, links, election timers, and the messages on their way. */
import type { ReactNode, SVGProps } from 'react';
import type { Frame, Message, ServerState, Trace } from '../../sim/time-travel/trace.ts';
import { Client } from './client.tsx';
import { layOutRing, PITCH, type PlacedMessage, placeMessages, type Ring } from './cluster-layout.ts';
import {
  At,
  Box,
  EntryBox,
  Glyph,
  type IconName,
  type Point,
  Sample,
  type Selection,
  Sign,
  Stroke,
  useIsPhone,
  useMedia,
} from './glyphs.tsx';

export interface ClusterProps {
  readonly frame: Frame;
  /** The run that the frame belongs to. Without it, the client is not drawn. */
  readonly trace?: Trace;
  /** The moment to draw, at or after the time of the frame. */
  readonly nowMs: number;
  readonly selection: Selection;
  readonly onSelect: (selection: Selection) => void;
}

/** Draws the cluster and its legend. With reduced motion, the picture changes only from frame to frame. */
export function Cluster({ frame, trace, nowMs, selection, onSelect }: ClusterProps): ReactNode {
  const isStill = useMedia('(prefers-reduced-motion: reduce)');
  const ids = frame.servers.map(({ id }) => id);
  const ring = layOutRing(ids, useIsPhone());
  const messageId = selection?.kind === 'message' ? selection.id : undefined;
  const messages = placeMessages(frame.pending, ring, isStill ? undefined : nowMs, messageId);
  return (
    <>
      <svg
        className="cluster"
        viewBox={`0 0 ${ring.width} ${ring.height}`}
        role="group"
        aria-label="The servers and the messages between them"
      >
        {ids.flatMap((a) => ids.map((b) => a < b && <Link key={`${a}-${b}`} {...{ a, b, frame, ring }} />))}
        {frame.servers.map((server) => (
          <Server
            key={server.id}
            {...{ server, ring, onSelect }}
            nowMs={isStill ? frame.atMs : nowMs}
            isSelected={selection?.kind === 'server' && selection.id === server.id}
          />
        ))}
        {trace !== undefined && <Client trace={trace} frame={frame} />}
        {messages.map((placed) => (
          <InFlight
            key={placed.message.id}
            {...{ placed, ring, onSelect }}
            isSelected={placed.message.id === messageId}
          />
        ))}
      </svg>
      <Legend frame={frame} />
    </>
  );
}

/** Makes a part of the picture a button. It acts on the press, because a moving message has left by the time of the release. */
function makeButton(
  label: string | undefined,
  isSelected: boolean,
  onPress: () => void,
): SVGProps<SVGGElement> {
  return {
    role: 'button',
    tabIndex: 0,
    'aria-label': label,
    'aria-pressed': isSelected,
    onPointerDown: onPress,
    // Screen readers send a click without a press.
    onClick: ({ detail }) => detail === 0 && onPress(),
    onKeyDown: (event) => {
      // Once a part is selected, these keys are left to the page.
      if (isSelected || (event.key !== 'Enter' && event.key !== ' ')) return;
      event.preventDefault();
      event.stopPropagation();
      onPress();
    },
  };
}

/** A cut is marked near the server that has lost more links. If one direction still works, an arrowhead shows which. */
function Link({ a, b, frame, ring }: { a: number; b: number; frame: Frame; ring: Ring }): ReactNode {
  const [[ax, ay], [bx, by]] = [ring.places.get(a) ?? [0, 0], ring.places.get(b) ?? [0, 0]];
  const faults = frame.links.filter(({ from, to }) => (from === a && to === b) || (from === b && to === a));
  const cuts = faults.filter(({ fault }) => fault === 'cut');
  const isDown = frame.servers.some(({ id, status }) => (id === a || id === b) && status === 'crashed');
  const half = Math.hypot(bx - ax, by - ay) / 2 - ring.radius - 12;
  const angle = (Math.atan2(by - ay, bx - ax) * 180) / Math.PI + (cuts[0]?.from === a ? 180 : 0);
  const countCuts = (id: number): number =>
    frame.links.filter(({ from, to }) => from === id || to === id).length;
  const cutAt =
    Math.sign(countCuts(b) - countCuts(a)) * (cuts[0]?.from === a ? -1 : 1) * Math.max(0, half - 24);
  const dashes = isDown || cuts.length > 1 ? '2 6' : undefined;
  return (
    <At point={[(ax + bx) / 2, (ay + by) / 2]}>
      {faults.length > 0 && (
        <title>{faults.map(({ from, to, fault }) => `n${from} → n${to}: ${fault}`).join(', ')}</title>
      )}
      <g transform={`rotate(${angle})`} stroke="var(--wire)" strokeWidth={1.2}>
        <Stroke
          d={cuts.length > 0 ? `M${-half} 0H${cutAt - 7}m14 0H${half}` : `M${-half} 0H${half}`}
          strokeDasharray={dashes}
        />
        {cuts.length > 0 && (
          <Stroke d={`M${cutAt - 1}-6l-4 12m6 0l4-12`} stroke="var(--bad)" strokeWidth={1.7} />
        )}
        {cuts.length === 1 && <Stroke d={`M${half - 7}-5l7 5-7 5`} stroke="var(--muted)" strokeWidth={1.7} />}
      </g>
      {cuts.length === 0 && faults[0] !== undefined && <text className="halo">{faults[0].fault}</text>}
    </At>
  );
}

/** Returns what a server is in one word, such as `leader` or `crashed`. */
export function describeRole({ status, role, membership }: ServerState): string {
  if (status === 'crashed') return status;
  if (role === 'follower' && membership === 'learner') return 'learner';
  if (role === 'follower' && membership === 'none') return 'non-member';
  return role === 'preCandidate' ? 'pre-candidate' : role;
}

/** Returns the leader of the highest term. A leader of an earlier term may not know yet that it was replaced. */
export function findLeader({ servers }: Frame): ServerState | undefined {
  const leaders = servers.filter((each) => describeRole(each) === 'leader');
  return leaders.toSorted((a, b) => b.currentTerm - a.currentTerm)[0];
}

/** Returns the icon that stands beside the name of a server, if it has one. */
export function chooseBadge({ status, role }: ServerState): IconName | undefined {
  if (status !== 'running') return status === 'crashed' ? 'crash' : 'pause';
  return role === 'leader' ? 'leader' : undefined;
}

interface PartProps extends Pick<ClusterProps, 'onSelect'> {
  readonly ring: Ring;
  readonly isSelected: boolean;
}

function Server(props: PartProps & { server: ServerState; nowMs: number }): ReactNode {
  const { server, ring, nowMs, isSelected, onSelect } = props;
  const { id, status, currentTerm, electionTimer: timer, membership } = server;
  const point = ring.places.get(id) ?? [0, 0];
  const role = describeRole(server);
  const word = status === 'frozen' ? status : role;
  const notes = [
    ...(membership === 'joining' || membership === 'leaving' ? [membership] : []),
    ...server.faults,
  ];
  const badge = chooseBadge(server);
  const side = point[1] > ring.height * 0.56 ? 1 : -1;
  const y = side * (ring.radius + 22);
  // A label leans away from the ring, where the links and the neighbours are, as far as the picture allows.
  const reach = word.length * 4.4 + (badge === undefined ? 4 : 15);
  const lean = ring.places.size > 6 ? (point[0] - ring.width / 2) / 6 : 0;
  const x = Math.max(reach, Math.min(ring.width - reach, point[0] + lean)) - point[0];
  const left =
    timer === undefined || status !== 'running'
      ? 0
      : (timer.deadlineMs - nowMs) / (timer.deadlineMs - timer.startMs);
  return (
    <At
      point={point}
      term={currentTerm}
      className={`server is-${role} is-${status}`}
      data-server={id}
      {...makeButton(undefined, isSelected, () => onSelect({ kind: 'server', id }))}
    >
      <circle className="outline" r={ring.radius + (left > 0 ? 10.5 : 6)} />
      {left > 0 && (
        <circle
          className="timer"
          r={ring.radius + 6}
          pathLength={1}
          strokeDasharray={`${Math.min(1, left)} 1`}
          transform="rotate(-90)"
        />
      )}
      <circle className="body" r={ring.radius} />
      <text y={-7} className="big">{`n${id}`}</text>
      <text y={12} className="in-color">{`term ${currentTerm}`}</text>
      {badge !== undefined && <Sign name={badge} at={[x - reach + 9, y]} paint="var(--ink)" size={15} />}
      <text
        x={badge === undefined ? x : x - reach + 21}
        y={y}
        className={`name role halo ${badge === undefined ? '' : 'start'}`}
      >
        {word.charAt(0).toUpperCase() + word.slice(1)}
      </text>
      {notes.map((note, i) => (
        <text key={note} className="note" x={x} y={y + side * 15 * (i + 1)}>
          {note}
        </text>
      ))}
    </At>
  );
}

const STATUS_WORDS = { inFlight: '', held: ', held', lost: ', lost' } as const;

/** A message keeps to the right of its link, points at its receiver, and pulls its entries behind it. */
function InFlight(props: PartProps & { placed: PlacedMessage }): ReactNode {
  const { placed, ring, isSelected, onSelect } = props;
  const { message, status, point, cargoCount, hiddenIds } = placed;
  const [dx, dy] = placed.direction;
  const { id, rpc, kind, entries } = message;
  const tail = PITCH * cargoCount;
  const nose = rpc === 'heartbeat' && kind === 'request' ? 8.5 : 11.5;
  const name = message.name + STATUS_WORDS[status];
  const label = `${name}, from n${message.from} to n${message.to}, term ${message.term}`;
  const behind = (distance: number): Point => [-dx * distance, -dy * distance];
  const [nextId] = hiddenIds;
  return (
    <>
      <At
        point={point}
        term={message.term}
        className={`message is-${status}`}
        data-message={id}
        {...makeButton(label, isSelected, () => onSelect({ kind: 'message', id }))}
      >
        <g transform={`rotate(${(Math.atan2(dy, dx) * 180) / Math.PI})`}>
          <rect className="outline" x={-14 - tail} y={-14} width={35 + tail} height={28} rx={14} />
          <Stroke d={`M0 0H${-tail}`} stroke="var(--c)" strokeWidth={1.5} />
          {status !== 'lost' && <path d={`M${nose} -4l6 4-6 4z`} fill="var(--c)" />}
          {status === 'held' && <Stroke d={`M${nose + 7} -6v12`} stroke="var(--ink)" strokeWidth={2} />}
          {status === 'lost' && <Sign name="crash" at={[nose + 4, 0]} paint="var(--bad)" size={14} />}
        </g>
        {entries.slice(0, cargoCount).map(({ index, term }, i) =>
          i === cargoCount - 1 && entries.length > cargoCount ? (
            <At key={index} point={behind(tail)}>
              <Box width={18} height={18} rx={5} fill="var(--raised)" stroke="var(--wire)" />
              <text>⋯</text>
            </At>
          ) : (
            <EntryBox
              key={index}
              point={behind(PITCH * (i + 1))}
              term={term}
              isCommitted={false}
              width={18}
              height={18}
            />
          ),
        )}
        <Glyph rpc={rpc} kind={kind} />
        <Tip name={name} placed={placed} ring={ring} />
      </At>
      {nextId !== undefined && (
        <At
          point={[point[0] - dy * 23, point[1] + dx * 21]}
          {...makeButton(`+${hiddenIds.length} more messages on this link`, false, () =>
            onSelect({ kind: 'message', id: nextId }),
          )}
        >
          <text className="halo">{`+${hiddenIds.length}`}</text>
        </At>
      )}
    </>
  );
}

/** The name of a message, on the side that faces away from the centre of the picture. */
function Tip({ name, placed, ring }: { name: string; placed: PlacedMessage; ring: Ring }): ReactNode {
  const { point, direction } = placed;
  const tipWidth = name.length * 7.6 + 18;
  const isSteep = Math.abs(direction[1]) > 0.8;
  const outwards = (point[0] < ring.width / 2 ? -1 : 1) * (tipWidth / 2 + (isSteep ? 24 : -16));
  const tipX =
    Math.max(tipWidth / 2 + 6, Math.min(ring.width - tipWidth / 2 - 6, point[0] + outwards)) - point[0];
  const tipY = isSteep && Math.abs(tipX) > tipWidth / 2 + 12 ? 0 : -38;
  return (
    <At point={[tipX, tipY]} className="tip">
      <Box width={tipWidth} height={24} rx={6} fill="var(--ink)" />
      <text className="on-fill">{name}</text>
    </At>
  );
}

/** The names of a request, of its positive reply and of its negative reply. */
const LEGEND: readonly (readonly [Message['rpc'], string, string, string])[] = [
  ['PreVote', 'PreVote', 'granted', 'refused'],
  ['RequestVote', 'RequestVote', 'granted', 'refused'],
  ['AppendEntries', 'AppendEntries', 'success', 'rejected'],
  ['heartbeat', 'heartbeat', 'heartbeat reply', 'rejected'],
  ['InstallSnapshot', 'InstallSnapshot', 'snapshot reply', 'rejected'],
  ['other', 'other message', 'reply', 'rejected'],
];

/** Explains the shapes that are in the picture now. */
function Legend({ frame }: { readonly frame: Frame }): ReactNode {
  const present = LEGEND.flatMap(([rpc, ...names]) =>
    (['request', 'accepted', 'rejected'] as const)
      .map((kind, i) => ({ rpc, kind, name: names[i] }))
      .filter(({ kind }) =>
        frame.pending.some(({ message }) => message.rpc === rpc && message.kind === kind),
      ),
  );
  return (
    <div className="legend cluster-legend">
      {present.map(({ rpc, kind, name }) => (
        <span key={rpc + kind}>
          <Sample>
            <Glyph rpc={rpc} kind={kind} />
          </Sample>
          {name}
        </span>
      ))}
      <span>
        <Sample>
          <Stroke d="M0-7A7 7 0 11-7 0" stroke="var(--muted)" strokeWidth={2.5} />
        </Sample>
        election timeout
      </span>
    </div>
  );
}
