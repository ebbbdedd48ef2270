/** Turns the changes between the answers of the members into events. */

import { unreachable } from '../../lib/assert.ts';
import { sanitize } from '../../lib/text.ts';
import type { EventLine } from '../state/dashboard-state.ts';
import type { EventText } from '../state/event-text.ts';
import { type Member, OTHER_CLUSTER_FAILURE } from './members.ts';
import type { RemoteStatus } from './status.ts';

/** A new leader has had no reply from any follower yet, so its silent peers are reported only after this time. */
const NEW_LEADER_MS = 600;
/** This leaves room for a problem with its remedy. */
const CHARACTERS_MAX = 1000;

/** A statement about a node. It is reported when its `key` was absent from the previous observation. */
interface Fact extends EventText {
  readonly key: string;
}

/** What has been reported about a member. */
interface Reported {
  readonly keys: ReadonlySet<string>;
  readonly silentPeers: readonly number[];
  readonly leadership: { readonly term: number; readonly sinceMs: number } | undefined;
}

export class EventDetector {
  #membersText = '';
  #reportedById: ReadonlyMap<number, Reported> = new Map();

  /** Returns what has changed since the previous call. The texts are safe to print. */
  observe(members: readonly Member[], atMs: number): readonly EventLine[] {
    const events: EventLine[] = [];
    const names = members.map(({ id, role }) => (role === 'voter' ? `n${id}` : `n${id} (${role})`));
    const membersText = formatText(`members: ${names.join(' ')}`);
    if (membersText !== this.#membersText) events.push({ atMs, node: 0, text: membersText, tone: 'plain' });
    this.#membersText = membersText;

    const reportedById = new Map<number, Reported>();
    for (const member of members) {
      const before = this.#reportedById.get(member.id);
      const { facts, reported } = listFacts(member, before, atMs);
      reportedById.set(member.id, reported);
      for (const { key, text, ...style } of facts) {
        if (before?.keys.has(key) !== true) events.push({ ...style, atMs, node: member.id, text: formatText(text) });
      }
    }
    this.#reportedById = reportedById;
    return events;
  }
}

function formatText(text: string): string {
  return sanitize(text.length > CHARACTERS_MAX ? `${text.slice(0, CHARACTERS_MAX)}…` : text);
}

function listFacts(
  { status, failure }: Member,
  before: Reported | undefined,
  atMs: number,
): { readonly facts: readonly Fact[]; readonly reported: Reported } {
  if (status === undefined) {
    // A change of the reason is news only if another cluster has taken the address.
    const failureKey = failure === OTHER_CLUSTER_FAILURE ? failure : 'failure';
    const facts: Fact[] =
      failure === undefined ? [] : [{ key: failureKey, text: `no answer: ${failure}`, tone: 'bad' }];
    return { facts, reported: { keys: new Set(facts.map(({ key }) => key)), silentPeers: [], leadership: undefined } };
  }

  const { role, term, peers } = status.raft;
  const earlierLeadership = before?.leadership?.term === term ? before.leadership : undefined;
  const leadership = role === 'leader' ? (earlierLeadership ?? { term, sinceMs: atMs }) : undefined;
  const isEstablished = leadership !== undefined && atMs - leadership.sinceMs >= NEW_LEADER_MS;
  const silentPeers = isEstablished ? status.silentPeers : [];
  const wasSilent = (id: number): boolean => isEstablished && before?.silentPeers.includes(id) === true;
  const returnedPeers = peers.filter(({ id }) => wasSilent(id) && !silentPeers.includes(id));

  const statements: readonly EventText[] = [
    describeRole(status),
    ...silentPeers.map((id): EventText => ({ text: `gets no replies from n${id}`, tone: 'warning' })),
    ...returnedPeers.map(({ id }): EventText => ({ text: `now gets replies from n${id}`, tone: 'good' })),
  ];
  const facts = [...statements.map((each) => ({ ...each, key: each.text })), ...status.problems.map(describeProblem)];
  return { facts, reported: { keys: new Set(facts.map(({ key }) => key)), silentPeers, leadership } };
}

function describeRole({ raft: { role, term, leader } }: RemoteStatus): EventText {
  switch (role) {
    case 'leader':
      return { text: `leads in term ${term}`, tone: 'good' };
    case 'candidate':
      return { text: `is a candidate in term ${term}`, tone: 'warning' };
    case 'preCandidate':
    case 'follower':
      return leader === 0
        ? { text: `knows no leader in term ${term}`, tone: 'warning' }
        : { text: `follows n${leader} in term ${term}`, tone: 'plain' };
    default:
      return unreachable(role);
  }
}

/** A problem stays the same one while its durations and sizes change. It is routine, because the footer shows it. */
function describeProblem(problem: string): Fact {
  const key = `problem ${problem.replaceAll(/\b\d[\d.,]*/g, '')}`;
  return { key, text: `reports: ${problem}`, tone: 'warning', isRoutine: true };
}
