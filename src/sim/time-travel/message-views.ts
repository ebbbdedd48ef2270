/** Describes messages between nodes for the screen, briefly and in detail, with the names of the Raft paper. */
import { unreachable } from '../../lib/assert.ts';
import type { Envelope, EnvelopeOf } from '../../net/protocol.ts';
import { summaryOf } from '../../node/status.ts';
import type { InFlightMessage } from '../engine/in-flight-message.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import { envelopeWord, ordinal } from '../engine/selectors.ts';
import type { LogCell } from '../../cluster/view.ts';
import type { FieldView, MessageGroup, MessageView, TimeView } from './view.ts';

/** Messages in a view, at most. */
const MESSAGES_MAX = 50;
const ENTRIES_MAX = 8;
/** Messages beside Raft that no request depends on. */
const HOUSEKEEPING: ReadonlySet<string> = new Set<Envelope['kind']>(['hello', 'audit']);
/** Clearer names for some other messages beside Raft. */
const BESIDE_RAFT: { readonly [Kind in Envelope['kind']]?: string } = {
  forward: 'request',
  forwarded: 'answer',
  snapshotPart: 'snapshot',
  snapshotAck: 'snapshot taken',
  snapshotEnd: 'snapshot taken',
};

type Message = EnvelopeOf<'raft'>['message'];
type Reading = Pick<MessageView, 'what' | 'name' | 'fields'>;

/** Groups messages of one kind, first by sender, then by receiver: n1, n2 and n4 send `yes` to n5. */
export function groupMessages(messages: readonly InFlightMessage[]): readonly MessageGroup[] {
  const single = messages
    .filter(isOfInterest)
    .map(({ from, to, envelope }) => ({ from: [from], to: [to], what: readingOf(envelope).what }));
  const bySender = merged(single, ({ from, what }) => `${from.join(' ')} ${what}`);
  return merged(bySender, ({ to, what }) => `${to.join(' ')} ${what}`);
}

function merged(
  all: readonly MessageGroup[],
  keyOf: (messages: MessageGroup) => string,
): readonly MessageGroup[] {
  const groups = new Map<string, MessageGroup>();
  for (const messages of all) {
    const key = keyOf(messages);
    const group = groups.get(key) ?? messages;
    const [from, to] = [union(group.from, messages.from), union(group.to, messages.to)];
    groups.set(key, { from, to, what: messages.what });
  }
  return [...groups.values()];
}

function union(a: readonly number[], b: readonly number[]): readonly number[] {
  return [...new Set([...a, ...b])].toSorted((x, y) => x - y);
}

function isOfInterest({ envelope }: InFlightMessage): boolean {
  return !HOUSEKEEPING.has(envelope.kind);
}

/** All messages of a run that are in flight, held back, or were lost a moment ago. */
export function trafficOf({
  inFlight,
  lost,
  messages: { inHand },
}: Pick<Scheduler, 'inFlight' | 'lost' | 'messages'>): Pick<TimeView, 'messageGroups' | 'messages' | 'lost'> {
  const held = groupMessages(inHand).map((each) => ({ ...each, what: `${each.what} (held)` }));
  return {
    messageGroups: [...groupMessages(inFlight), ...held],
    messages: messageViews(inFlight, inHand),
    lost: lost.filter(isOfInterest).map(messageView),
  };
}

/** Single messages in detail. @param inFlight in order of arrival @param inHand held back by the user */
export function messageViews(
  inFlight: readonly InFlightMessage[],
  inHand: readonly InFlightMessage[],
): readonly MessageView[] {
  const alike = new Map<string, number>();
  const shown = [...inFlight, ...inHand].filter(isOfInterest).slice(0, MESSAGES_MAX);
  return shown.map((message) => {
    const { from, to, envelope } = message;
    const name = `${envelopeWord(envelope)} n${from}>n${to}`;
    const place = (alike.get(name) ?? 0) + 1;
    alike.set(name, place);
    const selector = `${place === 1 ? 'next' : ordinal(place)} ${name}`;
    const view = messageView(message);
    return { ...view, atMs: inHand.includes(message) ? undefined : view.atMs, selector };
  });
}

function messageView({ from, to, sentMs, atMs, envelope }: InFlightMessage): Omit<MessageView, 'selector'> {
  return { from, to, sentMs, atMs, entries: entriesOf(envelope), ...readingOf(envelope) };
}

function entriesOf(envelope: Envelope): readonly LogCell[] {
  if (envelope.kind !== 'raft' || envelope.message.kind !== 'append') return [];
  const newest = envelope.message.entries.slice(-ENTRIES_MAX);
  return newest.map((entry) => ({ index: entry.index, term: entry.term, summary: summaryOf(entry) }));
}

function readingOf(envelope: Envelope): Reading {
  if (envelope.kind === 'raft') {
    const { message } = envelope;
    const { what, name, fields } = readingOfRaft(message);
    return { what, name, fields: [['term', String(message.term), 'of the sender'], ...fields] };
  }
  // Only short fields are readable.
  const fields = Object.entries(envelope).flatMap(([name, value]: [string, unknown]): readonly FieldView[] =>
    name !== 'kind' && ['string', 'number', 'boolean'].includes(typeof value)
      ? [[name, String(value), '']]
      : [],
  );
  const { kind } = envelope;
  return { what: BESIDE_RAFT[kind] ?? kind, name: `${kind}, not part of Raft`, fields };
}

function readingOfRaft(message: Message): Reading {
  switch (message.kind) {
    case 'vote':
    case 'voteReply':
      return readingOfVote(message);
    case 'append':
      return readingOfAppend(message);
    case 'appendReply':
      return {
        what: 'stored',
        name: 'Answer to AppendEntries',
        fields: [
          ['success', 'yes', 'it is on the disk'],
          ['matchIndex', String(message.match), 'the logs are the same up to here'],
        ],
      };
    case 'appendReject':
      return {
        what: 'entry missing',
        name: 'Answer to AppendEntries',
        fields: [
          ['success', 'no', `it has no such entry ${message.rejected}`],
          ['hint', String(message.hint.index), 'the leader may retry after this entry'],
        ],
      };
    case 'heartbeat':
      return {
        what: message.kind,
        name: 'AppendEntries without entries: a heartbeat',
        fields: [
          ['leaderId', `n${message.from}`, 'it still leads'],
          ['leaderCommit', String(message.commit), 'safe up to here'],
        ],
      };
    case 'heartbeatReply':
      return { what: 'heard', name: 'Answer to a heartbeat', fields: [] };
    case 'timeoutNow':
      return { what: 'take over', name: 'TimeoutNow: stand for election at once', fields: [] };
    case 'readRequest':
      return {
        what: 'read?',
        name: 'ReadIndex: a follower asks for the read index',
        fields: [],
      };
    case 'readReply':
      return {
        what: `read at ${message.index}`,
        name: 'Answer to ReadIndex',
        fields: [['index', String(message.index), 'the follower reads once it has applied this entry']],
      };
    case 'lossNotice':
      return {
        what: 'you lost entries',
        name: 'The receiver has lost entries that it had',
        fields: [['index', String(message.index), '']],
      };
    default:
      return unreachable(message);
  }
}

function readingOfVote(message: Extract<Message, { readonly kind: 'vote' | 'voteReply' }>): Reading {
  const { pre, from } = message;
  if (message.kind === 'voteReply') {
    const { granted } = message;
    const meaning = pre ? 'it is not binding' : 'one vote in a term';
    return {
      what: granted ? (pre ? 'I would' : 'yes') : 'no',
      name: pre ? 'Answer to a pre-vote' : 'Answer to RequestVote',
      fields: [['voteGranted', granted ? 'yes' : 'no', meaning]],
    };
  }
  return {
    what: pre ? 'would you?' : 'vote?',
    name: pre ? 'Pre-vote: could it win an election?' : 'RequestVote: it stands for election',
    fields: [
      ['candidateId', `n${from}`, 'who wants to lead'],
      ['lastLogIndex', String(message.last.index), 'where its log ends'],
      ['lastLogTerm', String(message.last.term), 'a voter with a newer log refuses'],
    ],
  };
}

function readingOfAppend({
  from,
  prev,
  entries,
  commit,
}: Extract<Message, { readonly kind: 'append' }>): Reading {
  const [first, last] = [prev.index + 1, prev.index + entries.length];
  const [only, ...others] = entries;
  const shown = entries
    .slice(0, ENTRIES_MAX)
    .map((entry) => `${entry.index} [${entry.term}] ${summaryOf(entry)}`);
  if (entries.length > ENTRIES_MAX) shown.push(`and ${entries.length - ENTRIES_MAX} more`);
  return {
    what:
      only === undefined
        ? `have ${prev.index}?`
        : others.length === 0
          ? summaryOf(only)
          : `entries ${first}-${last}`,
    name: 'AppendEntries: the leader sends its log',
    fields: [
      ['leaderId', `n${from}`, 'who leads'],
      ...previous(prev),
      ['entries[]', shown.join(', ') || 'none', 'to append after it'],
      ['leaderCommit', String(commit), 'safe up to here'],
    ],
  };
}

function previous({ index, term }: { readonly index: number; readonly term: number }): readonly FieldView[] {
  return [
    ['prevLogIndex', String(index), 'the entry before these'],
    ['prevLogTerm', String(term), 'the receiver must have that entry'],
  ];
}
