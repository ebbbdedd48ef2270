/**
 * Why the core did what an `Event` reports. A cause holds only facts, and node/event-text.ts puts them into words. No
 * decision depends on an event, so a first reading can skip this file.
 */

import type { Entry, LogIndex, NodeId, Term } from './entry.ts';

type Position = Pick<Entry, 'index' | 'term'>;

/** Why a replica changed its role (Figure 4) or its term. */
export type RoleCause =
  /**
   * `silentMs` is the time since this follower last heard from a leader. It is undefined if it never did, and if the
   * timeout was forced, because that time is then no election timeout.
   */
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
  | { readonly kind: 'slowDisk'; readonly problem: DiskProblem }
  /**
   * Other members reject the leader, because it has lost its data or is no longer a member. `why` is the host's
   * explanation.
   */
  | { readonly kind: 'refused'; readonly why: string };

/**
 * A leader may be alive (thesis §4.2.3). This node heard from it `elapsedMs` ago. If `isAfterRestart`, the node started
 * that long ago, and may have heard from a leader just before.
 */
export interface LeaderAlive {
  readonly kind: 'leaderAlive';
  readonly elapsedMs: number;
  readonly isAfterRestart: boolean;
}

/** This node abstains, because its disk has lost the log up to `lostLog`. Its log now ends at `lastIndex`. */
export interface LostEntries {
  readonly kind: 'lostEntries';
  readonly lostLog: Position;
  readonly lastIndex: LogIndex;
}

/** Why a vote or a pre-vote is rejected. */
export type VoteRejectionCause =
  | { readonly kind: 'alreadyVoted'; readonly vote: NodeId }
  /** The candidate's log is not up-to-date (§5.4.1). */
  | { readonly kind: 'logBehind'; readonly candidateLast: Position; readonly ownLast: Position }
  /** A pre-vote names a term that has already begun. */
  | { readonly kind: 'staleTerm'; readonly ownTerm: Term }
  | LeaderAlive
  | LostEntries;

/** Why a message is ignored. */
export type DropCause =
  | { readonly kind: 'misaddressed' | 'notMember' }
  | { readonly kind: 'wrongRole'; readonly role: 'follower' | 'candidate' }
  /** The message is from an earlier term. */
  | { readonly kind: 'staleRequest' | 'staleReply' }
  /** A candidate has received a vote while it asks for pre-votes, or the reverse. */
  | { readonly kind: 'earlierElection' }
  /** A candidate for `term` has received a vote for another term. */
  | { readonly kind: 'otherTerm'; readonly term: Term }
  /** An append is malformed. */
  | { readonly kind: 'notConsecutive' | 'malformedConfig' }
  /** A reply names a heartbeat round or entries that the leader has not sent. */
  | { readonly kind: 'unsentRound' | 'unsentEntries' }
  | { readonly kind: 'outdatedRejection'; readonly rejectedIndex: LogIndex }
  /** A loss notice names entries that the follower has received again since. */
  | { readonly kind: 'alreadyRestored' }
  | LeaderAlive
  | LostEntries;

/** Why a configuration took effect, was committed, or was rolled back (§6). */
export type ConfigCause =
  /** The leader has appended the configuration, on request or as the next step of a change. */
  | { readonly kind: 'requested' | 'jointCommitted' }
  | { readonly kind: 'caughtUp'; readonly learner: NodeId }
  /** The leader has committed the configuration. */
  | { readonly kind: 'storedByMajority' }
  /** A follower has appended the configuration, or has truncated a later one at `index`. */
  | { readonly kind: 'received'; readonly from: NodeId }
  | { readonly kind: 'truncated'; readonly index: LogIndex }
  /** A follower has learned that the configuration is committed. */
  | { readonly kind: 'leaderCommit'; readonly isMember: boolean };

/** Why a transfer of leadership has begun or was aborted. */
export type TransferCause =
  /** `match` is the match index of the target, and `lastIndex` the end of the leader's log. */
  | { readonly kind: 'requested'; readonly match: LogIndex; readonly lastIndex: LogIndex }
  | { readonly kind: 'notVoter' }
  | { readonly kind: 'timeout'; readonly timeoutMs: number };

/** What proves that the log of a leader and the log of this node have diverged. */
export type Divergence =
  /** The leader's `entry` differs from a committed entry. `ownTerm` is undefined if that entry is compacted. */
  | { readonly kind: 'committedConflict'; readonly entry: Position; readonly ownTerm: Term | undefined }
  /** This node leads `term` too, or it is the only voter and has not voted in `term`. */
  | { readonly kind: 'twoLeaders' | 'notElected'; readonly term: Term };

/**
 * What has taken this node's disk too long.
 *
 * - `slowWrite`: a write that has now finished.
 * - `unfinishedWrite`: a leader's write that is still pending.
 * - `blockedCampaign`: a pending write, which keeps this node from campaigning.
 * - `exhaustion`: a leader's wait for a resource, while a majority of other nodes can write.
 */
export interface DiskProblem {
  readonly kind: 'slowWrite' | 'unfinishedWrite' | 'blockedCampaign' | 'exhaustion';
  readonly elapsedMs: number;
}
