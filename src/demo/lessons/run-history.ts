/**
 * Extracts the events and message deliveries from a trace. Times are frame indexes, because a trace need not have a real clock.
 */
import type { LogEntry, Message, ServerState, Trace } from '../../sim/time-travel/trace.ts';

/** A message that arrived, with the frames in which it was sent and received. */
export interface Delivery {
  readonly message: Message;
  readonly sentAt: number;
  readonly receivedAt: number;
}

/** The state of one server in the frame with the index `at`. */
export interface ServerAtFrame {
  readonly at: number;
  readonly server: ServerState;
}

type RoleChange = 'campaigned' | 'elected' | 'crashed' | 'restarted';

/** A change of one server. The state in the first frame counts as a change from nothing. */
export interface RunEvent extends ServerAtFrame {
  readonly kind: RoleChange | 'appended' | 'removed' | 'committed' | 'applied';
  readonly entry?: LogEntry;
}

/** The events and deliveries of a trace, oldest first. */
export interface History {
  readonly trace: Trace;
  readonly events: readonly RunEvent[];
  readonly deliveries: readonly Delivery[];
}

/** Compares each frame of a trace with the one before it. */
export function readHistory(trace: Trace): History {
  const events: RunEvent[] = [];
  const deliveries: Delivery[] = [];
  const sendFrames = new Map<number, number>();
  for (const [at, { servers, sent, received }] of trace.entries()) {
    for (const { id } of sent) sendFrames.set(id, at);
    for (const message of received) {
      // A duplicate that the network created was never sent, so it gets the send time of its original.
      const sentAt = sendFrames.get(message.id) ?? findSendFrame(trace, message, at);
      if (sentAt >= 0) deliveries.push({ message, sentAt, receivedAt: at });
    }
    for (const server of servers) {
      const before = findServer(trace, at - 1, server.id);
      if (server !== before) events.push(...listChanges(before, server, at));
    }
  }
  return { trace, events, deliveries };
}

function findSendFrame(trace: Trace, { from, to, name, term }: Message, receivedAt: number): number {
  const isOriginal = (other: Message): boolean =>
    other.from === from && other.to === to && other.name === name && other.term === term;
  return trace.findLastIndex(({ sent }, at) => at <= receivedAt && sent.some(isOriginal));
}

function listChanges(before: ServerState | undefined, server: ServerState, at: number): readonly RunEvent[] {
  const events: RunEvent[] = [];
  const add = (kind: RunEvent['kind'], entries: readonly LogEntry[]): void => {
    for (const entry of entries) events.push({ kind, at, server, entry });
  };
  const listEntriesBetween = (from: number, to: number): readonly LogEntry[] =>
    from < to ? server.log.filter(({ index }) => index > from && index <= to) : [];
  const isNewRole = server.role !== before?.role || server.currentTerm !== before.currentTerm;
  const [isDown, wasDown] = [server.status === 'crashed', before?.status === 'crashed'];
  if (isDown !== wasDown) events.push({ kind: isDown ? 'crashed' : 'restarted', at, server });
  if (isNewRole && server.role === 'candidate') events.push({ kind: 'campaigned', at, server });
  if (isNewRole && isLeading(server)) events.push({ kind: 'elected', at, server });
  if (server.log !== before?.log) {
    const snapshotIndex = server.snapshot?.lastIncludedIndex ?? 0;
    add(
      'removed',
      before?.log.filter((entry) => entry.index > snapshotIndex && !hasEntry(server, entry)) ?? [],
    );
    add(
      'appended',
      server.log.filter((entry) => !hasEntry(before, entry)),
    );
  }
  add('committed', listEntriesBetween(before?.commitIndex ?? 0, server.commitIndex));
  add('applied', listEntriesBetween(before?.lastApplied ?? 0, server.lastApplied));
  return events;
}

/** Returns the state of a server in a frame. */
export function findServer(trace: Trace, at: number, id: number): ServerState | undefined {
  return trace[at]?.servers.find((server) => server.id === id);
}

/** Returns the entry at an index, unless the log ends before it or a snapshot has replaced it. */
export function findEntry(server: ServerState | undefined, index: number): LogEntry | undefined {
  return server?.log[index - (server.log[0]?.index ?? 1)];
}

/** Compares the commands too, because index and term identify an entry only while Raft's rules hold. */
export function isSameEntry(a: LogEntry | undefined, b: LogEntry | undefined): boolean {
  return a !== undefined && a.index === b?.index && a.term === b.term && a.command === b.command;
}

/** Whether the entry is in the server's log. */
export function hasEntry(server: ServerState | undefined, entry: LogEntry): boolean {
  return isSameEntry(entry, findEntry(server, entry.index));
}

/** Whether the server believes that it is the leader. */
export function isLeading(server: ServerState): boolean {
  return server.role === 'leader' && server.status !== 'crashed';
}

/** Returns the events of one kind that concern an entry. */
export function listEvents(
  { events }: History,
  kind: RunEvent['kind'],
  entry: LogEntry,
): readonly RunEvent[] {
  return events.filter((event) => event.kind === kind && isSameEntry(entry, event.entry));
}

/** Returns the election that a server won in its current term. */
export function findElection({ events }: History, { id, currentTerm }: ServerState): RunEvent | undefined {
  return events.find(
    ({ kind, server }) => kind === 'elected' && server.id === id && server.currentTerm === currentTerm,
  );
}

/** Returns the successful replies that the server of an event had received by then, in its current term. */
export function listReplies(
  { deliveries }: History,
  rpc: Message['rpc'],
  { at, server }: ServerAtFrame,
): readonly Delivery[] {
  return deliveries.filter(
    ({ message, receivedAt }) =>
      message.rpc === rpc &&
      message.kind === 'accepted' &&
      message.to === server.id &&
      message.term === server.currentTerm &&
      receivedAt <= at,
  );
}

/** Returns a reply, preceded by the last request that its sender had received from its receiver. */
export function pairWithRequest({ deliveries }: History, reply: Delivery): readonly Delivery[] {
  const { rpc, from, to } = reply.message;
  const request = deliveries.findLast(
    ({ message, receivedAt }) =>
      message.kind === 'request' &&
      message.rpc === rpc &&
      message.from === to &&
      message.to === from &&
      receivedAt <= reply.sentAt,
  );
  return request === undefined ? [reply] : [request, reply];
}

/** Returns the AppendEntries requests that the server of an event received in that step or, if there are none, the heartbeats. */
export function listCauses({ deliveries }: History, { at, server }: ServerAtFrame): readonly Delivery[] {
  const requests = deliveries.filter(
    ({ message, receivedAt }) => receivedAt === at && message.to === server.id && message.kind === 'request',
  );
  const appends = requests.filter(({ message }) => message.rpc === 'AppendEntries');
  return appends.length > 0 ? appends : requests.filter(({ message }) => message.rpc === 'heartbeat');
}
