/** The logs in a figure of the essay, with the links and their messages to the left, and the client to the right. */

import { type CSSProperties, type ReactNode, useMemo } from 'react';
import { at } from '../../../lib/assert.ts';
import type { Frame, Message, ServerState } from '../../../sim/trace/trace.ts';
import { readField } from '../../lessons/delivery-preview.ts';
import { findLeader, findLogEnd } from '../../lessons/run-history.ts';
import type { Section } from '../../lessons/section.ts';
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
} from '../common/glyphs.tsx';
import { Paragraphs } from '../common/prose.tsx';
import {
  type Causes,
  type ClientCall,
  findCauses,
  findClientCall,
  findPartitionRow,
  type Flight,
  type Link,
  listLinks,
} from '../pictures/causes.ts';
import { chooseBadge, describeRole, getLegendLabel } from '../pictures/cluster-picture.tsx';
import { type Column, findRemovedEntries, findSnapshotState } from '../pictures/log-columns.ts';
import { Heading, Row } from '../pictures/logs.tsx';
import { findConfigurations, listTallies, VoterCells } from './configurations.tsx';
import { History, listIntervals } from './history.tsx';
import {
  CLIENT_WIDTH,
  followRoute,
  formatPath,
  HEIGHT,
  measureLinks,
  measureRoute,
  MESSAGE_HEIGHT,
  MESSAGE_WIDTH,
  placeClientMessage,
  placeFault,
  placeMessage,
  type Route,
  routeClient,
  routeLink,
} from './log-figure-layout.ts';
import { findStepStart, type Recording, type Still } from './recording.ts';

interface LogFigureProps {
  readonly section: Section;
  readonly recording: Recording;
  readonly still: Still;
  readonly hasFailed: boolean;
}

/** Draws one still. If the reader prefers reduced motion, each message stands in the middle of its arrow. */
export function LogFigure({ section, recording, still, hasFailed }: LogFigureProps): ReactNode {
  const { shows, brackets } = section;
  const { trace, stills, exchanges } = recording;
  const isStatic = useMedia('(prefers-reduced-motion: reduce)');
  const frame = at(trace, still.frameIndex);
  const causes = findCauses(trace, exchanges, still, findStepStart(recording, still), shows);
  const flights = isStatic ? causes.flights.map((flight) => ({ ...flight, progress: 0.5 })) : causes.flights;
  const call = findClientCall(trace, at(stills, 0).frameIndex, still);

  const hasStateMachines = shows.includes('stateMachine');
  const configurations = useMemo(
    () => (shows.includes('configurations') ? findConfigurations(trace) : []),
    [shows, trace],
  );
  const counting = { configurations, frame, countsVotes: shows.includes('RequestVote') };
  const columns = listColumns(recording, configurations.length > 0);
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
      snapshotState={findSnapshotState(trace, server)}
    >
      <VoterCells {...counting} server={server} />
    </Row>
  ));

  const partitionRow = findPartitionRow(frame, shows);
  const links = listLinks(frame, shows);
  const linksWidth = measureLinks(frame.servers.length);
  const style: CSSProperties & Record<`--${string}`, number | undefined> = {
    '--links': linksWidth,
    '--partition': partitionRow,
  };

  return (
    <div className="log-figure" style={style} data-servers={frame.servers.length}>
      <Network {...{ flights, shows, links }} width={linksWidth} />
      <table className="logs">
        <Heading {...table}>
          {configurations.map(({ name }) => (
            <th key={name} className="configuration">
              {name}
            </th>
          ))}
        </Heading>
        <tbody>{rows}</tbody>
      </table>
      {brackets && <Brackets brackets={brackets} />}
      {call && <Client call={call} progress={isStatic ? 0.5 : (still.clientProgress ?? 0)} />}
      {partitionRow !== undefined && <hr className="partition" />}
      {shows.includes('history') && <History intervals={listIntervals(trace, still)} hasFailed={hasFailed} />}
      {configurations.length > 0 && (
        <div className="tallies">
          <Paragraphs texts={listTallies(counting)} />
        </div>
      )}
      <Legend {...{ causes, shows }} />
    </div>
  );
}

/**
 * Gives a column to each index that the run will reach. The configurations need room, so the entries before a change of
 * members are collapsed.
 */
function listColumns({ trace, stills }: Recording, isChangeOfMembers: boolean): readonly Column[] {
  const startIndex = findLastIndex(at(trace, at(stills, 0).frameIndex));
  // An empty second column shows that a log goes on, unless an overwritten entry needs that room.
  const countMin = findRemovedEntries(trace, trace.length - 1).length > 0 ? 1 : 2;
  const count = Math.max(countMin, startIndex, findLastIndex(at(trace, trace.length - 1)));
  const columns = Array.from({ length: count }, (_, i) => ({ first: i + 1, last: i + 1, isCollapsed: false }));
  if (!isChangeOfMembers) return columns;
  return [{ first: 1, last: startIndex - 1, isCollapsed: true }, ...columns.slice(startIndex - 1)];
}

/**
 * Draws a server in the style of the ring. While it takes part in a round, it says what it did instead of its role,
 * unless it leads.
 */
function Server({ server, causes }: { server: ServerState; causes: Causes }): ReactNode {
  // `membership` is the view of the latest leader, which a server beyond a partition need not share.
  const role = describeRole({ ...server, membership: 'voter' });
  const badge = chooseBadge(server);
  const answer = causes.answers.findLast((each) => each.reply.from === server.id);
  const reply = role === 'leader' ? undefined : answer?.reply;
  const isAsking = causes.flights.some(({ message }) => message.from === server.id);
  const hasJustTimedOut = role === 'candidate' && isAsking && causes.answers.length === 0;
  const state = hasJustTimedOut ? 'timed out' : role;
  return (
    <div className={`row-server is-${role}`} style={createTermStyle(server.currentTerm)}>
      <b>{`n${server.id}`}</b>
      <Term term={server.currentTerm} />
      <div className={reply?.kind}>
        {badge && !reply && <Icon name={badge} />}
        {reply && <Icon name={reply.kind === 'accepted' ? 'check' : 'cross'} />}
        {reply ? describeReply(reply) : state}
      </div>
    </div>
  );
}

/** Draws each group of servers in a column of its own, so that the rows which they share can be seen. */
function Brackets({ brackets }: Required<Pick<Section, 'brackets'>>): ReactNode {
  return (
    <div className="brackets">
      {brackets.map(({ label, firstId, lastId }) => (
        <span key={label} style={{ gridRow: `${firstId} / ${lastId + 1}` }}>
          {label}
        </span>
      ))}
    </div>
  );
}

/** A row has room for one word. */
function describeReply(reply: Message): string {
  const hasLongLabel = reply.kind === 'accepted' && (reply.rpc === 'heartbeat' || reply.rpc === 'InstallSnapshot');
  return hasLongLabel ? 'replied' : getLegendLabel(reply);
}

function Network(props: {
  links: readonly Link[];
  flights: readonly Flight[];
  shows: Section['shows'];
  width: number;
}): ReactNode {
  const { links, flights, shows, width } = props;
  return (
    <svg className="links" preserveAspectRatio="xMidYMin slice" viewBox={`${-width} 0 ${width} ${HEIGHT}`}>
      {links.map(({ from, to, fault }) => (
        <Stroke
          key={to}
          d={formatPath(routeLink(from, to))}
          stroke="var(--wire)"
          strokeDasharray={fault === 'cut' ? '2 4' : undefined}
        />
      ))}
      {flights.map(({ message: { id, from, to, term } }) => (
        <Arrow key={id} route={routeLink(from, to)} term={term} />
      ))}
      {links.map((link) => (
        <Fault key={link.to} {...link} />
      ))}
      {flights.map((flight) => (
        <MessageInFlight key={flight.message.id} {...{ flight, shows }} />
      ))}
    </svg>
  );
}

function Fault({ to, fault }: Link): ReactNode {
  if (fault === undefined) return undefined;
  return (
    <PositionedGroup point={placeFault(to)} data-fault={fault}>
      {fault === 'cut' ? (
        <Stroke d="M-4 5l3-10m2 10l3-10" stroke="var(--bad)" strokeWidth={1.7} />
      ) : (
        <text className="halo" x={-7}>
          {fault}
        </text>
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

function MessageInFlight({ flight, shows }: { flight: Flight; shows: Section['shows'] }): ReactNode {
  const { message } = flight;
  const { center, height } = placeMessage(flight);
  return (
    <g className="message" data-from={message.from} data-to={message.to}>
      <PositionedGroup point={center} term={message.term}>
        {message.entries.length === 0 && <Glyph {...{ message, shows }} />}
        {message.entries.map((entry, i) => (
          <Command key={entry.index} {...entry} point={[0, (i + 0.5) * MESSAGE_HEIGHT - height / 2]} />
        ))}
      </PositionedGroup>
    </g>
  );
}

/** Returns the `commitIndex` that a heartbeat carries, if the figure is about that. */
function findCarriedCommitIndex(message: Message, shows: Section['shows']): number | undefined {
  const isShown = message.rpc === 'heartbeat' && message.kind === 'request' && shows.includes('heartbeat');
  return isShown ? readField(message, 'leaderCommit') : undefined;
}

/** Draws a message without entries, within a square of `MESSAGE_HEIGHT`. */
function Glyph({ message, shows }: { message: Message; shows: Section['shows'] }): ReactNode {
  const commitIndex = findCarriedCommitIndex(message, shows);
  if (commitIndex === undefined) {
    return (
      <g transform="scale(0.82)">
        <RpcGlyph {...message} />
      </g>
    );
  }
  return (
    <>
      <Box width={MESSAGE_HEIGHT} height={MESSAGE_HEIGHT} rx={3} fill="var(--c)" />
      <text className="on-fill">{commitIndex}</text>
    </>
  );
}

/** A command on its way. It has no term, and so no colour, until a leader has appended it. */
function Command({ point, command, term = 0 }: { point: Point; command: string; term?: number }): ReactNode {
  return (
    <PositionedGroup point={point} term={term}>
      <Box width={MESSAGE_WIDTH} height={MESSAGE_HEIGHT} rx={4} fill="var(--tint)" stroke="var(--c)" />
      <text className="command">{abbreviate(command)}</text>
    </PositionedGroup>
  );
}

/** A message has room for three characters. The cell of the sender shows the whole command. */
function abbreviate(command: string): string {
  if (command.length <= 3) return command;
  if (command === 'no-op') return '∅';
  return command.startsWith('C-') ? 'C' : command.slice(0, 3);
}

function Client({ call, progress }: { call: ClientCall; progress: number }): ReactNode {
  const { server, command, phase, answer } = call;
  const route = answer === undefined ? routeClient(server) : routeClient(server).toReversed();
  const point = placeClientMessage(server, answer === undefined ? progress : 1 - progress);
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
      <svg className="client-link" preserveAspectRatio="xMidYMin slice" viewBox={`0 0 ${CLIENT_WIDTH} ${HEIGHT}`}>
        {phase === 'unanswered' ? (
          <Stroke d={formatPath(route)} stroke="var(--wire)" strokeDasharray="2 4" />
        ) : (
          <Arrow route={route} term={0} />
        )}
        {phase === 'sending' && <Command {...{ point, command }} />}
        {phase === 'returning' && <Command point={point} command={chooseResponseLabel(call)} />}
      </svg>
    </>
  );
}

/** A value fits into the message. Any other response is spelled out beside the client when it has arrived. */
function chooseResponseLabel({ answer }: ClientCall): string {
  if (answer?.isOk !== true) return '?';
  return answer.text.length <= 3 ? answer.text : '…';
}

function findLastIndex({ servers }: Frame): number {
  return Math.max(...servers.map((each) => findLogEnd(each).index));
}

/** Names the shapes that are in the picture, and the reason of a refusal that no outlined cell explains. */
function Legend({ causes, shows }: { causes: Causes; shows: Section['shows'] }): ReactNode {
  const { flights, answers, comparedCells } = causes;
  const messagesByLabel = new Map<string, Message>();
  for (const { message } of flights) {
    const commitIndex = findCarriedCommitIndex(message, shows);
    const suffix = commitIndex === undefined ? '' : ` with commitIndex ${commitIndex}`;
    messagesByLabel.set(getLegendLabel(message) + suffix, message);
  }
  for (const { reply, objection } of answers) {
    if (objection === undefined) continue;
    messagesByLabel.delete(getLegendLabel(reply));
    messagesByLabel.set(objection, reply);
  }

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
          <InlineSvg term={message.entries[0]?.term ?? message.term}>
            {message.entries.length === 0 && <RpcGlyph {...message} />}
            {message.entries.length > 0 && <Box width={21} height={15} rx={4} fill="var(--tint)" stroke="var(--c)" />}
          </InlineSvg>
          {label}
        </span>
      ))}
    </div>
  );
}
