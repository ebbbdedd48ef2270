/** Puts the events of the Raft core into words, for logs, traces and recorded scripts. */

import { at, unreachable } from '../lib/assert.ts';
import type { ConfigCause, DiskProblem, DropCause, LeaderAlive, RoleCause, TransferCause } from '../raft/causes.ts';
import type { LogIndex, Term } from '../raft/entry.ts';
import { type Config, describeConfig } from '../raft/membership.ts';
import type { Event, LogPosition, Message, Role } from '../raft/messages.ts';
import { majority } from '../raft/quorum.ts';

type EventOf<K extends Event['kind']> = Extract<Event, { readonly kind: K }>;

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
      return `${ROLE_LABELS[event.from]} ⇒ ${ROLE_LABELS[event.to]} in term ${event.term}: ${explainRoleChange(event.cause)}`;
    case 'term':
      return `moves to term ${event.term}: ${explainRoleChange(event.cause)}`;
    case 'noQuorum':
      return `${formatNodeNames(event.voters)} cannot elect a leader: ${explainNoQuorum(event)}`;
    case 'vote': {
      const verb = event.rejection === undefined ? 'grants' : 'refuses';
      const voteKind = event.isPreVote ? 'pre-vote' : 'vote';
      return `${verb} n${event.candidate} its ${voteKind} for term ${event.term}: ${explainVote(event)}`;
    }
    case 'commit':
      return `commits up to ${event.index}: ${explainCommit(event)}`;
    case 'config': {
      const reason = explainConfig(event.cause, event.config);
      return `configuration at ${event.index} ${CONFIG_PHASES[event.phase]}: ${reason}`;
    }
    case 'transfer':
      return `leadership to n${event.to}: ${explainTransfer(event.cause)}`;
    case 'stall':
      return explainDiskProblem(event.problem);
    case 'corruption':
      return explainCorruption(event);
    case 'logLoss': {
      const prefix = isLeader ? `finds that n${event.node} ` : '';
      return `${prefix}has lost log entries up to ${event.index} that it had acknowledged: ${explainLogLoss(event)}`;
    }
    case 'logRestored':
      return `may vote again: the lost entries are restored, its log ends at ${event.lastIndex}`;
    case 'truncate': {
      const { after, ownTerm, leaderTerm } = event;
      return `truncates its log after ${after}: ${explainConflict(after + 1, ownTerm, leaderTerm)}`;
    }
    case 'reject':
      return `rejects entries of n${event.peer}: ${explainRejectedAppend(event)}`;
    case 'snapshot':
      return `snapshot at ${event.index} with n${event.peer}: ${explainSnapshot(event)}`;
    case 'drop':
      return `ignores ${event.message.kind} of n${event.message.from}: ${explainDrop(event.cause, event.message)}`;
    default:
      return unreachable(event);
  }
}

function explainRoleChange(cause: RoleCause): string {
  switch (cause.kind) {
    case 'electionTimeout':
      return cause.silentMs === undefined
        ? 'no leader since the timer started'
        : `nothing from a leader for ${cause.silentMs} ms`;
    case 'leaderRefused':
      return `the leader n${cause.from} refuses connections`;
    case 'gaveWay':
      return `n${cause.from} campaigns, too`;
    case 'requested':
      return 'election requested';
    case 'transfer':
      return `n${cause.from} hands over`;
    case 'preVoteWon':
    case 'electionWon': {
      const verb = cause.kind === 'preVoteWon' ? 'would win' : 'won';
      const names = cause.votes.map((id) => `n${id}`).join(' ');
      return `${verb} term ${cause.term} with the votes of ${names} (out of ${cause.voterCounts.join(' and of ')})`;
    }
    case 'splitVote':
      return `no majority in term ${cause.term} (split or unanswered vote)`;
    case 'electionLost':
      return `a majority refused term ${cause.term}`;
    case 'higherTerm':
      return `n${cause.from} is in term ${cause.term}`;
    case 'leaderFound':
      return `n${cause.from} leads term ${cause.term}`;
    case 'lostQuorum':
      return `no answer from a majority for ${cause.silentMs} ms`;
    case 'removed':
      return 'it is no longer a member';
    case 'diskFailed':
      return 'the disk failed: this node no longer votes or acknowledges';
    case 'slowDisk':
      return explainDiskProblem(cause.problem);
    case 'refused':
      return cause.why;
    default:
      return unreachable(cause);
  }
}

function explainVote({ rejection, isPreVote, term }: EventOf<'vote'>): string {
  if (rejection === undefined) {
    return isPreVote ? 'no leader heard, and its log is up-to-date' : `first to ask in term ${term}`;
  }

  switch (rejection.kind) {
    case 'alreadyVoted':
      return `already voted for n${rejection.vote}`;
    case 'logBehind': {
      const { candidateLast, ownLast } = rejection;
      return `the candidate's log is older (${formatPosition(candidateLast)} < ${formatPosition(ownLast)})`;
    }
    case 'staleTerm':
      return `pre-vote for term ${term}, already in ${rejection.ownTerm}`;
    case 'leaderAlive':
      return explainLeaderAlive(rejection);
    case 'lostEntries':
      return explainAbstention(rejection.lostLog, rejection.lastIndex);
    default:
      return unreachable(rejection);
  }
}

function explainLeaderAlive({ elapsedMs, isAfterRestart }: LeaderAlive): string {
  return isAfterRestart
    ? `restarted ${Math.round(elapsedMs)} ms ago and may have promised not to vote before the restart`
    : `heard from the leader ${Math.round(elapsedMs)} ms ago`;
}

function explainNoQuorum({ voters, quorums }: EventOf<'noQuorum'>): string {
  const counts = quorums.map((group) => {
    const count = group.filter((id) => voters.includes(id)).length;
    return `${count} ${count === 1 ? 'vote' : 'votes'}, ${majority(group.length)} needed`;
  });
  return joinCounts(counts);
}

function explainCommit({ holders, quorums }: EventOf<'commit'>): string {
  const counts = quorums.map((group, i) => `${at(holders, i).length} of ${group.length}`);
  return `stored by ${joinCounts(counts)}`;
}

/** There is one count, or else those of the two halves of a joint configuration (§6). */
function joinCounts(counts: readonly string[]): string {
  return counts.length === 1 ? at(counts, 0) : `${at(counts, 0)} in C-old and ${at(counts, 1)} in C-new`;
}

function explainRejectedAppend({ prev, ownTerm, lastIndex }: EventOf<'reject'>): string {
  return ownTerm === undefined
    ? `entry ${prev.index} is missing, the log ends at ${lastIndex}`
    : explainConflict(prev.index, ownTerm, prev.term);
}

function explainConflict(index: LogIndex, ownTerm: Term, leaderTerm: Term): string {
  return `entry ${index} has term ${ownTerm}, the leader's has ${leaderTerm}`;
}

function explainSnapshot(event: EventOf<'snapshot'>): string {
  if (event.phase === 'needed') return `entry ${event.next} is compacted, the log begins after ${event.index}`;
  return event.keepLog
    ? 'the log matches the snapshot and continues after it'
    : 'the log was too far behind and is discarded';
}

function explainConfig(cause: ConfigCause, config: Config): string {
  const members = `the members are ${describeConfig(config)}`;
  switch (cause.kind) {
    case 'requested':
      return `membership change requested; ${members}`;
    case 'jointCommitted':
      return `the joint configuration is committed; ${members}`;
    case 'caughtUp':
      return `n${cause.learner} has caught up; ${members}`;
    case 'storedByMajority':
      return `a majority holds it; ${members}`;
    case 'received':
      return `received from n${cause.from}; ${members}`;
    case 'truncated':
      return `entry ${cause.index} was truncated, so the members revert to ${describeConfig(config)}`;
    case 'leaderCommit':
      return cause.isMember ? members : 'this node is no longer a member';
    default:
      return unreachable(cause);
  }
}

function explainTransfer(cause: TransferCause): string {
  switch (cause.kind) {
    case 'requested':
      return `transfer requested; the target has ${cause.match} of ${cause.lastIndex} entries`;
    case 'notVoter':
      return 'given up because it is no longer a voter';
    case 'timeout':
      return `given up because it did not take over within ${cause.timeoutMs} ms`;
    default:
      return unreachable(cause);
  }
}

function explainDrop(cause: DropCause, message: Message): string {
  switch (cause.kind) {
    case 'misaddressed':
      return 'it is addressed to another node, or claims to come from this node';
    case 'notMember':
      return 'from a node that is not a member';
    case 'wrongRole':
      return `not for a ${cause.role}`;
    case 'staleRequest':
      return `it is from term ${message.term}`;
    case 'staleReply':
      return `reply to term ${message.term}`;
    case 'earlierElection':
      return 'reply to an earlier pre-vote or election';
    case 'otherTerm':
      return `vote for term ${message.term}, but it is now a candidate for term ${cause.term}`;
    case 'notConsecutive':
      return 'the entries have invalid indexes or terms';
    case 'malformedConfig':
      return 'it contains a malformed configuration';
    case 'unsentRound':
      return 'replies to a round that has not begun';
    case 'unsentEntries':
      return 'acknowledges entries that were never sent';
    case 'outdatedRejection':
      return `rejects entry ${cause.rejectedIndex}, and is outdated`;
    case 'alreadyRestored':
      return 'the lost entries are already restored';
    case 'leaderAlive':
      return explainLeaderAlive(cause);
    case 'lostEntries':
      return explainAbstention(cause.lostLog, cause.lastIndex);
    default:
      return unreachable(cause);
  }
}

/** Says what has taken a node's disk too long. */
export function explainDiskProblem({ kind, elapsedMs }: DiskProblem): string {
  const duration = `${Math.round(elapsedMs)} ms`;
  switch (kind) {
    case 'slowWrite':
      return `its disk took ${duration} for a write`;
    case 'unfinishedWrite':
      return `its disk has not finished a write for ${duration}`;
    case 'blockedCampaign':
      return `a write has been waiting for ${duration}, so it does not campaign`;
    case 'exhaustion':
      return `it has not been able to write for ${duration}, and a majority of the other nodes can write`;
    default:
      return unreachable(kind);
  }
}

/** Says why a node abstains from elections. Its log ends at `lastIndex`. */
export function explainAbstention(lostLog: LogPosition, lastIndex: LogIndex): string {
  if (lostLog.term === Infinity) {
    return 'it is waiting to be added to the cluster, and may be a former member that lost its disk';
  }

  const lostEntriesText = Number.isFinite(lostLog.index)
    ? `entries up to ${lostLog.index}`
    : `entries of terms up to ${lostLog.term}`;
  return `it has lost ${lostEntriesText} that it may have acknowledged, and its log ends at ${lastIndex}`;
}

/** Says how a loss of entries was noticed, and what follows from it. */
export function explainLogLoss({ reportedBy }: EventOf<'logLoss'>): string {
  return reportedBy === undefined
    ? 'it now rejects appends that follow them, so they will be resent'
    : `reported by n${reportedBy}, which will resend them; this node does not campaign until they are restored`;
}

/** Says what proves that a node's log and its leader's have diverged. */
export function explainCorruption({ leader, divergence }: EventOf<'corruption'>): string {
  switch (divergence.kind) {
    case 'committedConflict': {
      const { entry, ownTerm } = divergence;
      const committedEntryText = ownTerm === undefined ? 'a committed entry' : `a committed entry of term ${ownTerm}`;
      return `entry ${entry.index} of term ${entry.term} in the log of n${leader} conflicts with ${committedEntryText} on this node`;
    }
    case 'twoLeaders':
      return `n${leader} leads term ${divergence.term}, and so does this node`;
    case 'notElected':
      return `n${leader} leads term ${divergence.term}, but this node is the only voter in its configuration and did not vote for it`;
    default:
      return unreachable(divergence);
  }
}

function formatPosition({ index, term }: LogPosition): string {
  return `${index}@${term}`;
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
