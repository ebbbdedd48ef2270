/** The logs in a figure of the essay, with the links and their messages to the left, and the client to the right. */
import type { ReactNode } from 'react';
import { at } from '../../lib/assert.ts';
import type { Frame, Message, ServerState } from '../../sim/time-travel/trace.ts';
import type { Section } from '../lessons/essay.ts';
import { findLeader } from '../lessons/run-history.ts';
import { type Causes, type ClientCall, findCauses, findClientCall, type Flight } from './causes.ts';
import { chooseBadge, describeRole, getLegendLabel } from './cluster.tsx';
import {
  Box,
  createTermStyle,
  Icon,
  InlineSvg,
  type Point,
  PositionedGroup,
  RpcGlyph,
  Stroke,
  Term,
  useMedia,
} from './glyphs.tsx';
import { chooseColumns, findRemovedEntries } from './log-columns.ts';
import {
  CLIENT_WIDTH,
  followRoute,
  formatPath,
  HEIGHT,
  LINKS_WIDTH,
  measureRoute,
  type Route,
  routeClient,
  routeLink,
} from './log-figure-layout.ts';
import { Heading, Row } from './logs.tsx';
import type { Recording, Still } from './recording.ts';

/** The distance between a message and the entries that it pulls. */
const ENTRY_SPACING = 21;

/** Draws one still. If the reader prefers reduced motion, each message stands in the middle of its arrow. */
export function LogFigure(props: { shows: Section['shows']; recording: Recording; still: Still }): ReactNode {
  const { shows, recording, still } = props;
  const { trace, stills, exchanges } = recording;
  const isStatic = useMedia('(prefers-reduced-motion: reduce)');
  const frame = at(trace, still.frameIndex);
  const causes = findCauses(trace, exchanges, still, shows);
  const call = findClientCall(trace, at(stills, 0).frameIndex, still);

  const hasStateMachines = shows.includes('stateMachine');
  const finalServers = at(trace, trace.length - 1).servers;
  const columnCount = Math.max(2, ...finalServers.map(({ log }) => log.length));
  const columns = chooseColumns(finalServers, [], columnCount + 1).slice(0, columnCount);
  const table = { columns, hasStateMachines, leader: findLeader(frame) };
  const removedEntries = findRemovedEntries(trace, still.frameIndex);
  const rows = frame.servers.map((server) => (
    <Row
      key={server.id}
      {...table}
      server={shows.includes('commitment') ? server : { ...server, commitIndex: 0 }}
      label={<Server {...{ server, causes }} />}
      removedEntries={removedEntries.filter((each) => each.server === server.id)}
      comparedCells={causes.comparedCells.filter((each) => each.server === server.id)}
      incomingEntries={[]}
      isSelected={false}
    />
  ));

  return (
    <div className="log-figure">
      <Network {...{ frame, isStatic }} flights={causes.flights} />
      <table className="logs">
        <Heading {...table} />
        <tbody>{rows}</tbody>
      </table>
      {call && <Client call={call} progress={isStatic ? 0.5 : (still.clientProgress ?? 0)} />}
      <Legend {...causes} />
    </div>
  );
}

/** Draws a server in the style of the ring. While it takes part in a round, it says what it did instead of its role. */
function Server({ server, causes }: { server: ServerState; causes: Causes }): ReactNode {
  const role = describeRole(server);
  const badge = chooseBadge(server);
  const reply = causes.answers.findLast((each) => each.reply.from === server.id)?.reply;
  const hasJustTimedOut = role === 'candidate' && causes.answers.length === 0;
  const state = hasJustTimedOut ? 'timed out' : role;
  return (
    <div className={`row-server is-${role}`} style={createTermStyle(server.currentTerm)}>
      <b>{`n${server.id}`}</b>
      <Term term={server.currentTerm} />
      <div className={reply?.kind}>
        {badge && !reply && <Icon name={badge} />}
        {reply && <Icon name={reply.kind === 'accepted' ? 'check' : 'cross'} />}
        {reply ? getLegendLabel(reply) : state}
      </div>
    </div>
  );
}

function Network({
  frame,
  flights,
  isStatic,
}: {
  frame: Frame;
  flights: readonly Flight[];
  isStatic: boolean;
}): ReactNode {
  const ids = frame.servers.map(({ id }) => id);
  return (
    <svg className="links" viewBox={`${-LINKS_WIDTH} 0 ${LINKS_WIDTH} ${HEIGHT}`}>
      {ids.flatMap((a) => ids.map((b) => a < b && <Link key={`${a}-${b}`} {...{ a, b, frame }} />))}
      {flights.map(
        ({ message: { id, from, to, term }, isLost }) =>
          !isLost && <Arrow key={id} route={routeLink(from, to)} term={term} />,
      )}
      {frame.links.map((link) => (
        <Fault key={`${link.from}-${link.to}`} {...{ link, frame }} />
      ))}
      {flights.toReversed().map((flight) => (
        <MessageInFlight key={flight.message.id} {...flight} isStatic={isStatic} />
      ))}
    </svg>
  );
}

/** Followers never talk to each other, so their links recede while there is a leader or a candidate. */
function isIdleLink({ servers }: Frame, a: number, b: number): boolean {
  const senders = servers.filter(({ status, role }) => status === 'running' && role !== 'follower');
  return senders.length > 0 && !senders.some(({ id }) => id === a || id === b);
}

function Link({ a, b, frame }: { a: number; b: number; frame: Frame }): ReactNode {
  const ends = new Set([a, b]);
  const isCut = frame.links.some(({ from, to, fault }) => fault === 'cut' && ends.has(from) && ends.has(to));
  const isDown = frame.servers.some(({ id, status }) => ends.has(id) && status === 'crashed');
  return (
    <Stroke
      d={formatPath(routeLink(a, b))}
      stroke="var(--wire)"
      strokeDasharray={isCut || isDown ? '2 4' : undefined}
      opacity={isIdleLink(frame, a, b) ? 0.2 : 1}
    />
  );
}

/**
 * Marks a cut in the middle of its link. Any other fault is named further on, where a slow message does not hide it.
 */
function Fault({ link: { from, to, fault }, frame }: { link: Frame['links'][number]; frame: Frame }): ReactNode {
  const route = routeLink(from, to);
  const { point } = followRoute(route, measureRoute(route) * (fault === 'cut' ? 0.5 : 0.72));
  return (
    <PositionedGroup point={point} data-fault={fault} opacity={isIdleLink(frame, from, to) ? 0.15 : 1}>
      {fault === 'cut' ? (
        <Stroke d="M-5-4l10 3m-10 2l10 3" stroke="var(--bad)" strokeWidth={1.7} />
      ) : (
        <text className="halo">{fault}</text>
      )}
    </PositionedGroup>
  );
}

/** Colours the whole way of a message, so that a single still says who sends it to whom. */
function Arrow({ route, term }: { route: Route; term: number }): ReactNode {
  const { point, degrees } = followRoute(route, measureRoute(route));
  return (
    <g style={createTermStyle(term)}>
      <Stroke d={formatPath(route)} stroke="var(--c)" strokeWidth={1.2} opacity={0.7} />
      <path d="M0 0l-7 3.5v-7z" fill="var(--c)" transform={`translate(${point.join(' ')}) rotate(${degrees})`} />
    </g>
  );
}

function MessageInFlight({
  message,
  progress,
  isLost,
  hasHeadStart,
  isStatic,
}: Flight & { isStatic: boolean }): ReactNode {
  const { from, to, term, entries } = message;
  const route = routeLink(from, to);
  const length = measureRoute(route);

  // A request starts where the arcs of its sender have parted. A lost one gets as far as the cut.
  const requestStart = Math.max(length * (hasHeadStart ? 0.5 : 0.25), entries.length * 30);
  const start = message.kind === 'request' && !isLost ? requestStart : 11;
  const end = isLost ? length / 2 - 10 : length - 14;
  const distance = isStatic ? Math.min(end, length * 0.53) : start + (end - start) * progress;
  const { point, degrees } = followRoute(route, distance);

  return (
    <g className={isLost ? 'message is-lost' : 'message'} data-from={from} data-to={to}>
      {entries.map((entry, i) => (
        <Command key={entry.index} {...entry} point={followRoute(route, distance - ENTRY_SPACING * (i + 1)).point} />
      ))}
      <PositionedGroup point={point} term={term}>
        <g transform="scale(0.8)">
          <path d="M11.5-4l6 4-6 4z" fill="var(--c)" transform={`rotate(${degrees})`} />
          <RpcGlyph {...message} />
        </g>
      </PositionedGroup>
    </g>
  );
}

/** A command on its way. It has no term, and so no colour, until a leader has appended it. */
function Command({ point, command, term = 0 }: { point: Point; command: string; term?: number }): ReactNode {
  return (
    <PositionedGroup point={point} term={term}>
      <Box width={26} height={15} rx={4} fill="var(--tint)" stroke="var(--c)" />
      <text className="command">{command}</text>
    </PositionedGroup>
  );
}

function Client({ call, progress }: { call: ClientCall; progress: number }): ReactNode {
  const { server, command, phase, answer } = call;
  const route = answer === undefined ? routeClient(server) : routeClient(server).toReversed();
  const { point } = followRoute(route, measureRoute(route) * progress);
  const kind = answer?.isOk === true ? 'accepted' : 'rejected';
  const states: Record<ClientCall['phase'], ReactNode> = {
    sending: 'sending',
    waiting: 'waiting…',
    returning: 'waiting…',
    answered: <b className={kind}>{answer?.text}</b>,
    unanswered: <b className="rejected">no answer</b>,
  };

  return (
    <>
      <div className="client">
        <b>client</b> {command}: {states[phase]}
      </div>
      <svg className="client-link" viewBox={`0 0 ${CLIENT_WIDTH} ${HEIGHT}`}>
        {phase === 'unanswered' ? (
          <Stroke d={formatPath(route)} stroke="var(--wire)" strokeDasharray="2 4" />
        ) : (
          <Arrow route={route} term={0} />
        )}
        {phase === 'sending' && <Command {...{ point, command }} />}
        {phase === 'returning' && <Command point={point} command={kind === 'accepted' ? 'ok' : '?'} />}
      </svg>
    </>
  );
}

/** Names the shapes that are in the picture, and the reason of a refusal that no outlined cell explains. */
function Legend({ flights, answers, comparedCells }: Causes): ReactNode {
  const messagesByLabel = new Map<string, Message>();
  for (const { message } of flights) {
    if (message.kind === 'request') messagesByLabel.set(getLegendLabel(message), message);
  }
  for (const { reply, objection } of answers) messagesByLabel.set(objection ?? getLegendLabel(reply), reply);

  return (
    <div className="legend">
      {comparedCells.length > 0 && (
        <span>
          <InlineSvg>
            <Box width={20} height={15} rx={4} fill="none" stroke="var(--ink)" strokeWidth={2.5} />
          </InlineSvg>
          compared
        </span>
      )}
      {[...messagesByLabel].map(([label, message]) => (
        <span key={label}>
          <InlineSvg>
            <RpcGlyph {...message} />
          </InlineSvg>
          {label}
        </span>
      ))}
    </div>
  );
}
