/** Puts the events of the Raft core into words, for logs, traces and recorded scripts. */
import { unreachable } from '../lib/assert.ts';
import type { Event, Role } from '../raft/messages.ts';

/** The names under which roles are displayed. */
const ROLE_LABELS: Readonly<Record<Role, string>> = {
  follower: 'follower',
  preCandidate: 'pre-vote',
  candidate: 'candidate',
  leader: 'leader',
};

/**
 * Describes an event of the core in a sentence.
 *
 * @param isLeader whether the event happened on a leader
 */
export function describeEvent(event: Event, isLeader: boolean): string {
  switch (event.kind) {
    case 'role':
      return `${ROLE_LABELS[event.from]} ⇒ ${ROLE_LABELS[event.to]} in term ${event.term}: ${event.reason}`;
    case 'term':
      return `moves to term ${event.term}: ${event.reason}`;
    case 'noQuorum':
      return `${formatNodeNames(event.voters)} cannot elect a leader: ${event.reason}`;
    case 'vote': {
      const verb = event.granted ? 'grants' : 'refuses';
      const voteKind = event.isPreVote ? 'pre-vote' : 'vote';
      return `${verb} n${event.candidate} its ${voteKind} for term ${event.term}: ${event.reason}`;
    }
    case 'commit':
      return `commits up to ${event.index}: ${event.reason}`;
    case 'config':
      return `configuration at ${event.index} ${CONFIG_PHASES[event.phase]}: ${event.reason}`;
    case 'transfer':
      return `leadership to n${event.to}: ${event.reason}`;
    case 'stall':
    case 'corruption':
      return event.reason;
    case 'logLoss': {
      const prefix = isLeader ? `finds that n${event.node} ` : '';
      return `${prefix}has lost log entries up to ${event.index} that it had acknowledged: ${event.reason}`;
    }
    case 'logRestored':
      return `may vote again: ${event.reason}`;
    case 'truncate':
      return `truncates its log after ${event.after}: ${event.reason}`;
    case 'reject':
      return `rejects entries of n${event.peer}: ${event.reason}`;
    case 'snapshot':
      return `snapshot at ${event.index} with n${event.peer}: ${event.reason}`;
    case 'drop':
      return `ignores ${event.message.kind} of n${event.message.from}: ${event.reason}`;
    default:
      return unreachable(event);
  }
}

/**
 * Formats a list of voters. An empty list occurs when the node's own vote is not durable yet, and is formatted as "it",
 * meaning the node itself.
 */
function formatNodeNames(ids: readonly number[]): string {
  return ids.length === 0 ? 'it' : ids.map((id) => `n${id}`).join(' ');
}

const CONFIG_PHASES = {
  appended: 'takes effect',
  committed: 'is committed',
  rolledBack: 'is in effect again',
} as const;
