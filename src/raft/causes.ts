/** The causes of the transitions between roles (Figure 4), as data and as text. */
import { unreachable } from '../lib/assert.ts';
import type { NodeId, Term } from './entry.ts';

/** Why a replica changed its role or its term. */
export type RoleCause =
  /** `silentMs` is the time since this follower last heard from a leader, or undefined if it never did. */
  | { readonly kind: 'electionTimeout'; readonly silentMs: number | undefined }
  /** In an early election, the leader `from` has refused a connection, or this node has granted `from` its pre-vote. */
  | { readonly kind: 'leaderRefused' | 'gaveWay'; readonly from: NodeId }
  /** The host asked for an election, as the first member of a new cluster does. */
  | { readonly kind: 'requested' }
  /** The leader `from` chose this node as its successor (thesis §3.10). */
  | { readonly kind: 'transfer'; readonly from: NodeId }
  /**
   * `voterCounts` has one element, the number of voters. In a joint configuration it has two: the numbers of old and of
   * new voters.
   */
  | {
      readonly kind: 'preVoteWon' | 'electionWon';
      readonly term: Term;
      readonly votes: readonly NodeId[];
      readonly voterCounts: readonly number[];
    }
  /** `splitVote` means that the election timed out, and `electionLost` that a majority rejected the candidate. */
  | { readonly kind: 'splitVote' | 'electionLost'; readonly term: Term }
  /**
   * A message from the node `from` had a higher term (§5.1), or showed that this sender is the leader of the term
   * (§5.2).
   */
  | { readonly kind: 'higherTerm' | 'leaderFound'; readonly from: NodeId; readonly term: Term }
  /** Check-quorum: the leader has not heard from a majority for `silentMs` (thesis §6.2). */
  | { readonly kind: 'lostQuorum'; readonly silentMs: number }
  /** The leader has committed its own removal (§6). */
  | { readonly kind: 'removed' }
  | { readonly kind: 'diskFailed' }
  /**
   * `slowDisk` means that the leader's writes take too long. `refused` means that other members reject the leader,
   * because it has lost its data or is no longer a member. `why` is the explanation that users see.
   */
  | { readonly kind: 'slowDisk' | 'refused'; readonly why: string };

/** Describes a cause for traces and logs. */
export function explainCause(cause: RoleCause): string {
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
    case 'refused':
      return cause.why;
    default:
      return unreachable(cause);
  }
}
