/**
 * Extracts the events and message deliveries from a trace. Times are frame indexes, because a trace need not have a
 * real clock.
 */

import type { Frame, LogEntry, Message, ServerState, Trace } from '../../sim/trace/trace.ts';

/** A message that arrived, with the indexes of the frames in which it was sent and received. */
export interface Delivery {
  readonly message: Message;
  readonly sentFrame: number;
  readonly receivedFrame: number;
}

/** The state of one server in one frame. */
export interface ServerAtFrame {
  readonly frameIndex: number;
  readonly server: ServerState;
}

type RoleOrStatusChange = 'campaigned' | 'elected' | 'crashed' | 'wiped' | 'restarted';

/**
 * A change in the state of one server. The first frame is compared with an empty state, so its contents count as
 * changes too.
 */
export interface RunEvent extends ServerAtFrame {
  readonly kind: RoleOrStatusChange | 'appended' | 'removed' | 'committed' | 'applied';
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
  const sentFrameById = new Map<number, number>();
  for (const [frameIndex, { servers, sent, received }] of trace.entries()) {
    for (const { id } of sent) sentFrameById.set(id, frameIndex);
    for (const message of received) {
      // A duplicate that the network created is in no frame's `sent` list, so it gets the send frame of the original
      // message.
      const sentFrame = sentFrameById.get(message.id) ?? findSendFrame(trace, message, frameIndex);
      if (sentFrame >= 0) deliveries.push({ message, sentFrame, receivedFrame: frameIndex });
    }
    for (const server of servers) {
      const before = findServer(trace, frameIndex - 1, server.id);
      if (server === before || isBeingRemoved(trace, frameIndex, server.id)) continue;
      events.push(...listChanges(before, server, frameIndex));
    }
  }
  return { trace, events, deliveries };
}

function findSendFrame(trace: Trace, { from, to, name, term }: Message, receivedFrame: number): number {
  const isOriginal = (other: Message): boolean =>
    other.from === from && other.to === to && other.name === name && other.term === term;
  return trace.findLastIndex(({ sent }, frameIndex) => frameIndex <= receivedFrame && sent.some(isOriginal));
}

function listChanges(before: ServerState | undefined, server: ServerState, frameIndex: number): readonly RunEvent[] {
  const events: RunEvent[] = [];
  const addEvents = (kind: RunEvent['kind'], entries: readonly LogEntry[]): void => {
    for (const entry of entries) events.push({ kind, frameIndex, server, entry });
  };
  const listEntriesBetween = (from: number, to: number): readonly LogEntry[] =>
    from < to ? server.log.filter(({ index }) => index > from && index <= to) : [];

  const isNewRole = server.role !== before?.role || server.currentTerm !== before.currentTerm;
  const isDown = server.status === 'crashed';
  const wasDown = before?.status === 'crashed';
  if (server.isWiped === true && before?.isWiped !== true) events.push({ kind: 'wiped', frameIndex, server });
  else if (isDown !== wasDown) events.push({ kind: isDown ? 'crashed' : 'restarted', frameIndex, server });
  if (isNewRole && server.role === 'candidate') events.push({ kind: 'campaigned', frameIndex, server });
  if (isNewRole && isLeading(server)) events.push({ kind: 'elected', frameIndex, server });

  if (server.log !== before?.log) {
    const snapshotIndex = server.snapshot?.lastIncludedIndex ?? 0;
    addEvents('removed', before?.log.filter((entry) => entry.index > snapshotIndex && !hasEntry(server, entry)) ?? []);
    addEvents(
      'appended',
      server.log.filter((entry) => !hasEntry(before, entry)),
    );
  }
  addEvents('committed', listEntriesBetween(before?.commitIndex ?? 0, server.commitIndex));
  addEvents('applied', listEntriesBetween(before?.lastApplied ?? 0, server.lastApplied));
  return events;
}

/** Returns the state of a server in a frame. */
export function findServer(trace: Trace, frameIndex: number, id: number): ServerState | undefined {
  return trace[frameIndex]?.servers.find((server) => server.id === id);
}

/** Whether a server is switched off in this frame because it leaves the cluster. That looks like a crash, but is none. */
export function isBeingRemoved(trace: Trace, frameIndex: number, id: number): boolean {
  const isLastAtThisTime = trace[frameIndex + 1]?.atMs !== trace[frameIndex]?.atMs;
  return !isLastAtThisTime && findServer(trace, frameIndex + 1, id) === undefined;
}

/** Returns the entry at an index, unless the log ends before it or a snapshot has replaced it. */
export function findEntry(server: ServerState | undefined, index: number): LogEntry | undefined {
  return server?.log[index - (server.log[0]?.index ?? 1)];
}

/**
 * Whether two entries are equal. The commands are compared too, because index and term identify an entry only while
 * Raft's rules hold.
 */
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

/** Returns the leader of the highest term. A leader of an earlier term may not know yet that it was replaced. */
export function findLeader({ servers }: Frame): ServerState | undefined {
  return servers.filter(isLeading).toSorted((a, b) => b.currentTerm - a.currentTerm)[0];
}

/** Returns the index and term at which the log ends, which may be the end of the snapshot. */
export function findLogEnd(server: ServerState | undefined): Pick<LogEntry, 'index' | 'term'> {
  const { lastIncludedIndex: index = 0, lastIncludedTerm: term = 0 } = server?.snapshot ?? {};
  return server?.log.at(-1) ?? { index, term };
}

/** Returns the events of one kind that concern an entry. */
export function listEvents({ events }: History, kind: RunEvent['kind'], entry: LogEntry): readonly RunEvent[] {
  return events.filter((event) => event.kind === kind && isSameEntry(entry, event.entry));
}

/** Returns the event in which a server was elected leader of its current term, if there is one. */
export function findElection({ events }: History, { id, currentTerm }: ServerState): RunEvent | undefined {
  return events.find(
    ({ kind, server }) => kind === 'elected' && server.id === id && server.currentTerm === currentTerm,
  );
}

/** Returns the successful replies that the server had received in its current term, up to the given frame. */
export function listReplies(
  { deliveries }: History,
  rpc: Message['rpc'],
  { frameIndex, server }: ServerAtFrame,
): readonly Delivery[] {
  return deliveries.filter(
    ({ message, receivedFrame }) =>
      message.rpc === rpc &&
      message.kind === 'accepted' &&
      message.to === server.id &&
      message.term === server.currentTerm &&
      receivedFrame <= frameIndex,
  );
}

/**
 * Returns the request that a reply responds to, if the trace has it, followed by the reply. The request is taken to be
 * the last one of the same RPC that the replying server had received from that peer.
 */
export function pairWithRequest({ deliveries }: History, reply: Delivery): readonly Delivery[] {
  const { rpc, from, to } = reply.message;
  const request = deliveries.findLast(
    ({ message, receivedFrame }) =>
      message.kind === 'request' &&
      message.rpc === rpc &&
      message.from === to &&
      message.to === from &&
      receivedFrame <= reply.sentFrame,
  );
  return request === undefined ? [reply] : [request, reply];
}

/**
 * Returns the requests that probably caused a server's change in a frame. These are the AppendEntries requests that it
 * received in that frame or, if there are none, the heartbeats.
 */
export function listTriggeringRequests(
  { deliveries }: History,
  { frameIndex, server }: ServerAtFrame,
): readonly Delivery[] {
  const requests = deliveries.filter(
    ({ message, receivedFrame }) =>
      receivedFrame === frameIndex && message.to === server.id && message.kind === 'request',
  );
  const appends = requests.filter(({ message }) => message.rpc === 'AppendEntries');
  return appends.length > 0 ? appends : requests.filter(({ message }) => message.rpc === 'heartbeat');
}
