/**
 * Converts a failing run of the lab to a trace that the web page can draw. The trace contains only the parts of the
 * nodes' state that the lab can observe.
 */

import { isObject, parseJson } from '../../lib/validate.ts';
import type { Frame, Message, PendingMessage, ServerState, Trace } from '../../sim/trace/trace.ts';
import type { EmbeddedFailure, NodeState, SentMessage } from '../protocol.ts';
import { formatValue } from './report-text.ts';

/**
 * The web page needs a time for each frame, but the nodes share no clock, so the steps are placed this far apart. The
 * initial state is at time 0, and the first step at `STEP_MS`.
 */
export const STEP_MS = 20;
/** The page cannot draw more pending messages than this. */
const PENDING_MESSAGES_MAX = 40;

/**
 * Returns the position of the last frame, counted in steps. The final state gets an extra frame if it differs from the
 * state after the last step. That happens if the page omits later steps, or if nodes go down after the last step.
 */
export function findLastPosition({ steps, stepCount, end }: EmbeddedFailure): number {
  const goesDownLater = steps.at(-1)?.atMs === undefined && end.some(({ isDown }) => isDown);
  return steps.length + Number(stepCount > steps.length || goesDownLater);
}

/**
 * Returns a frame for the start and for each step. A restart is preceded by an extra frame in which the node is down.
 */
export function createTrace(failure: EmbeddedFailure): Trace {
  const { start, steps, end } = failure;
  const lastPosition = findLastPosition(failure);
  const servers = new Map([...end, ...start].map(({ node, state }) => [node, createServerState(node, state)]));
  const messages = new Map<number, Message>();
  const frames: Frame[] = [];
  let pendingMessages: readonly PendingMessage[] = [];

  const deliveryTimesMs = new Map(
    steps.flatMap(({ input }, i) => (input.kind === 'message' ? [[input.id, (i + 1) * STEP_MS]] : [])),
  );
  const addFrame = (atMs: number, outbox: readonly SentMessage[] = [], received?: Message): void => {
    const sent = outbox.map((each) => ({
      ...toTraceMessage(each, servers.get(each.from)?.currentTerm ?? 0),
      sentMs: atMs - STEP_MS / 2,
      dueMs: deliveryTimesMs.get(each.id),
    }));
    for (const message of sent) messages.set(message.id, message);
    // A message that is never delivered is drawn only in the step that sends it.
    pendingMessages = [
      ...pendingMessages.filter(({ message }) => (message.dueMs ?? 0) > atMs),
      ...sent.map((message) => ({ message, status: 'inFlight' as const, selector: undefined })),
    ].slice(-PENDING_MESSAGES_MAX);

    const sortedServers = [...servers.values()].toSorted((a, b) => a.id - b.id);
    const otherFields = { links: [], events: [], received: received === undefined ? [] : [received] };
    frames.push({ atMs, servers: sortedServers, pending: pendingMessages, sent, ...otherFields });
  };

  addFrame(
    0,
    start.flatMap(({ sent }) => sent),
  );
  for (const [i, { node, input, state, sent, atMs: virtualTimeMs }] of steps.entries()) {
    const atMs = (i + 1) * STEP_MS;
    // The fault-free phase begins with the first step that has an `atMs`. Nodes that are down at the end are shown as
    // down from that step on.
    if (virtualTimeMs !== undefined && steps[i - 1]?.atMs === undefined) {
      for (const each of end) if (each.isDown) servers.set(each.node, createServerState(each.node, each.state, true));
    }

    if (input.kind === 'restart') {
      servers.set(node, createServerState(node, state, true));
      addFrame(atMs - STEP_MS / 2);
    }
    servers.set(node, createServerState(node, state));
    addFrame(atMs, sent, input.kind === 'message' ? messages.get(input.id) : undefined);
  }

  if (lastPosition > steps.length) {
    for (const { node, state, isDown } of end) servers.set(node, createServerState(node, state, isDown));
    addFrame(lastPosition * STEP_MS);
  }
  return frames;
}

function createServerState(id: number, state: NodeState, isDown = false): ServerState {
  const { role, currentTerm, votedFor, log, commitIndex, snapshot, matchIndex = {} } = state;
  const progress = Object.entries(role === 'leader' && !isDown ? matchIndex : {})
    .map(([peer, index]) => ({ id: Number(peer), nextIndex: undefined, matchIndex: index }))
    .filter((peer) => peer.id !== id);

  return {
    id,
    status: isDown ? 'crashed' : 'running',
    role,
    membership: 'voter',
    currentTerm,
    votedFor: votedFor ?? undefined,
    log: log
      .map(({ term, command }, i) => ({ index: i + 1, term, command: command ?? 'no-op' }))
      .slice(snapshot?.index),
    snapshot: snapshot && {
      lastIncludedIndex: snapshot.index,
      lastIncludedTerm: snapshot.term ?? log[snapshot.index - 1]?.term ?? 0,
    },
    commitIndex,
    progress,
    // The lab does not read the following from a node, and the page does not show them.
    votes: [],
    lastApplied: 0,
    electionTimer: undefined,
    faults: [],
  };
}

/**
 * Converts a message, keeping the student's own type name and fields. The page needs `rpc` and `kind` to draw a
 * message. They have to be guessed, because the student may use any message format.
 */
function toTraceMessage(message: SentMessage, senderTerm: number): Omit<Message, 'sentMs' | 'dueMs'> {
  const { id, from, to, type, json } = message;
  const parsed = parseJson(json);
  const body = isObject(parsed) ? parsed : { message: json };
  const fields = Object.entries(body)
    .filter(([name]) => name !== 'type')
    .map(([name, value]) => ({ name, value: formatValue(value, 1) }));
  const term = typeof body['term'] === 'number' ? body['term'] : senderTerm;

  return {
    id,
    from,
    to,
    name: type,
    term,
    fields,
    entries: [],
    note: undefined,
    ...guessRpcAndKind(type, body),
  };
}

function guessRpcAndKind(type: string, body: Readonly<Record<string, unknown>>): Pick<Message, 'rpc' | 'kind'> {
  const isAccepted = Object.entries(body).find(([name]) => /grant|success|^ok$/i.test(name))?.[1];
  const replyKind = isAccepted === true ? 'accepted' : 'rejected';
  const kind = typeof isAccepted === 'boolean' ? replyKind : 'request';
  if (kind === 'request' && /reply|resp|result|ack/i.test(type)) return { rpc: 'other', kind };
  if (/vote/i.test(type)) return { rpc: /^pre/i.test(type) ? 'PreVote' : 'RequestVote', kind };
  if (/snapshot/i.test(type)) return { rpc: 'InstallSnapshot', kind };
  return { rpc: /append/i.test(type) ? 'AppendEntries' : 'other', kind };
}
