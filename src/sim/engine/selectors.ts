/**
 * Parses node ids, partition groups and message selectors. The demo's command prompt and all scripts share this syntax.
 */

import type { Envelope } from '../../net/protocol.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { Message } from '../../raft/messages.ts';
import type { InFlightMessage } from './in-flight-message.ts';
import type { MessageFilter, MatchSelection } from './message-control.ts';

/** Groups of nodes that cannot reach each other. */
export type PartitionGroups = readonly (readonly NodeId[])[];

/** Selects the messages that are on one of these links and of one of these kinds. An empty list matches everything. */
export interface Selector {
  /** The id 0 matches any node. */
  readonly links: readonly { readonly from: NodeId; readonly to: NodeId }[];
  readonly kinds: readonly string[];
  readonly selection: MatchSelection;
  /** If this is set, only Raft messages of this term match. */
  readonly term?: number;
}

type MessageKindName =
  | Message['kind']
  | Exclude<Envelope['kind'], 'raft' | 'forwardReply'>
  | 'forwarded'
  | 'preVote'
  | 'preVoteReply'
  | 'snapshot'
  | 'report';

const MESSAGE_KIND_NAMES: Readonly<Record<MessageKindName, true>> = {
  vote: true,
  voteReply: true,
  preVote: true,
  preVoteReply: true,
  append: true,
  appendReply: true,
  appendReject: true,
  heartbeat: true,
  heartbeatReply: true,
  lossNotice: true,
  timeoutNow: true,
  readRequest: true,
  readReply: true,
  forward: true,
  forwarded: true,
  snapshot: true,
  snapshotPart: true,
  snapshotAck: true,
  snapshotEnd: true,
  report: true,
  hello: true,
  rejection: true,
  alarm: true,
  corruptionCheck: true,
  scrub: true,
  scrubReply: true,
};

/** Thrown when a script's `expect` command fails, or when its `run until` command times out. */
export class ExpectationFailure extends Error {
  override readonly name = 'ExpectationFailure';
}

/** Returns the name that selectors use for the kind of a Raft message. */
export function getMessageKindName(message: Message): string {
  if (message.kind === 'vote') return message.isPreVote ? 'preVote' : 'vote';
  if (message.kind === 'voteReply') return message.isPreVote ? 'preVoteReply' : 'voteReply';
  return message.kind;
}

/** Like {@link getMessageKindName}, for any message between nodes. */
export function getEnvelopeKindName(envelope: Envelope): string {
  if (envelope.kind === 'forwardReply') return 'forwarded';
  return envelope.kind === 'raft' ? getMessageKindName(envelope.message) : envelope.kind;
}

/**
 * Parses a selector such as `append n1>n2`, `vote 1>`, `next votes from n2` or `2nd append n1>n2 in term 3`. A plural
 * selects all related kinds: `votes` matches `vote`, `preVote`, and the replies to both.
 *
 * @returns undefined if the text contains a token that is not a link, a kind of message, or a position such as `next`
 */
export function parseSelector(text: string): Selector | undefined {
  const links: Selector['links'][number][] = [];
  const kinds: string[] = [];
  let selection: Selector['selection'] = 'all';
  const [, textWithoutTerm = text, term] = /^(.*)\bin term (\d{1,9})$/.exec(text) ?? [];
  const normalizedText = textWithoutTerm.replaceAll(/\bfrom (\S+)/g, '$1>').replaceAll(/\bto (\S+)/g, '>$1');
  for (const token of normalizedText.split(/\s+/).filter((each) => each !== '')) {
    const [sender = '', receiver] = token.split('>');
    const from = sender === '' ? 0 : parseNodeId(sender);
    const to = receiver === '' ? 0 : parseNodeId(receiver ?? '');
    if (token === 'next' || token === 'first') selection = 'next';
    else if (token === 'last') selection = token;
    else if (/^\d{1,4}(st|nd|rd|th)$/.test(token)) selection = Number.parseInt(token, 10);
    else if (from !== undefined && to !== undefined) links.push({ from, to });
    else if (Object.hasOwn(MESSAGE_KIND_NAMES, token.replace(/s$/, ''))) kinds.push(token);
    else return undefined;
  }
  return { links, kinds, selection, ...(term !== undefined && { term: Number(term) }) };
}

/** Formats a number as an ordinal, such as `2nd`. */
export function formatOrdinal(n: number): string {
  const isTeen = n % 100 > 10 && n % 100 < 20;
  return `${n}${isTeen ? 'th' : (['th', 'st', 'nd', 'rd'][n % 10] ?? 'th')}`;
}

/** Formats a selector in the syntax that {@link parseSelector} parses. */
export function formatSelector({ links, kinds, selection, term }: Selector): string {
  const linkTexts = links.map(({ from, to }) => {
    if (to === 0) return `from n${from}`;
    return from === 0 ? `to n${to}` : `n${from}>n${to}`;
  });
  return [
    ...(selection === 'all' ? [] : [typeof selection === 'number' ? formatOrdinal(selection) : selection]),
    ...kinds,
    ...linkTexts,
    ...(term === undefined ? [] : [`in term ${term}`]),
  ].join(' ');
}

/** Whether a selector matches a message with this sender, receiver and kind. The term is not compared. */
export function matchesSelector({ links, kinds }: Selector, from: NodeId, to: NodeId, kind: string): boolean {
  const isOnLink = links.some((link) => (link.from === 0 || link.from === from) && (link.to === 0 || link.to === to));
  const isOfKind = kinds.some(
    (kindName) =>
      kindName === kind || (kindName.endsWith('s') && kind.toLowerCase().includes(kindName.slice(0, -1).toLowerCase())),
  );
  return (links.length === 0 || isOnLink) && (kinds.length === 0 || isOfKind);
}

/**
 * Lists each link between these nodes and each kind of message that a selector matches, with the terms if only some
 * match. So selectors that overlap, or that name no such link, add nothing to the list.
 */
export function listSelectedTraffic(selectors: readonly Selector[], ids: readonly NodeId[]): readonly string[] {
  const links = ids.flatMap((from) => ids.filter((to) => to !== from).map((to) => ({ from, to })));
  return links.flatMap(({ from, to }) =>
    Object.keys(MESSAGE_KIND_NAMES).flatMap((kind) => {
      const terms = new Set(selectors.filter((each) => matchesSelector(each, from, to, kind)).map(({ term }) => term));
      const traffic = `${kind} n${from}>n${to}`;
      return terms.has(undefined) ? [traffic] : [...terms].map((term) => `${traffic} in term ${term}`);
    }),
  );
}

/** Converts a selector to a predicate on messages in flight. */
export function createMessageFilter(selector: Selector): MessageFilter<InFlightMessage> {
  return ({ from, to, envelope }) =>
    matchesSelector(selector, from, to, getEnvelopeKindName(envelope)) &&
    (selector.term === undefined || (envelope.kind === 'raft' && envelope.message.term === selector.term));
}

/** A placeholder for the node that is the leader when a command is executed. */
export const LEADER: NodeId = 0;

/** Parses `n3` or `3`, and returns undefined for anything else. */
export function parseNodeId(text: string): NodeId | undefined {
  const [, digits] = /^n?([1-9]\d{0,3})$/.exec(text) ?? [];
  return digits === undefined ? undefined : Number(digits);
}

/** Parses `n1 n2 | n3`, and returns undefined unless the text is a list of disjoint groups. */
export function parseGroups(text: string): PartitionGroups | undefined {
  const groups = text.split('|').map((group) => group.trim().split(/\s+/).map(parseNodeId));
  const ids = groups.flat();
  if (ids.includes(undefined) || new Set(ids).size < ids.length) return undefined;
  return groups.map((group) => group.filter((each) => each !== undefined));
}
