/**
 * The rules of Raft. Each is a small pure function whose comment cites where the rule comes from. The core calls them
 * through one `Rules` object, so that tests and lessons can break a single rule and show what it is for. Production
 * uses only {@link RULES}. An input that a rule ignores is there for its mutant, which makes the mistake of using it.
 *
 * The paper's basic rules come first, and a first reading can stop after them. README.md shows them at work.
 *
 * Section numbers refer to the paper (Ongaro and Ousterhout, extended version, 2014), and "thesis" to Ongaro's
 * dissertation (2014).
 */

import type { LogIndex, NodeId, Term } from './entry.ts';
import type { Config, Quorums } from './membership.ts';
import type { LeaderRound, LogMark, LogPosition, LostLog, Round } from './messages.ts';
import { isMajority, computeQuorumValue, computeVoteResult } from './quorum.ts';

/** Figure 2 and §5. With these rules alone, a fixed cluster elects leaders and replicates its log safely. */
const BASIC_RULES = {
  /**
   * A node has one vote per term. It votes for the first candidate that asks, and repeats that vote if asked again
   * (§5.2).
   */
  canGrantVote: (vote: NodeId, candidate: NodeId): boolean => vote === 0 || vote === candidate,

  /**
   * A voter rejects a candidate whose log is less up-to-date. The later last term wins, then the longer log (§5.4.1).
   */
  isUpToDate: (candidate: LogPosition, own: LogPosition): boolean =>
    candidate.term > own.term || (candidate.term === own.term && candidate.index >= own.index),

  /** A candidate wins with votes from a majority, and each voter is counted once (§5.2). */
  electionResult: computeVoteResult,

  /** A reply counts only in the term of its request (§5.1). */
  isCurrentReply: (replyTerm: Term, currentTerm: Term): boolean => replyTerm === currentTerm,

  /** The vote outlasts a restart, so that no node votes twice in a term (§5.2, Figure 2). */
  voteAfterRestart: (vote: NodeId): NodeId => vote,

  /**
   * A reply is sent only when the write on which it depends is durable (Figure 2, "persistent state"; thesis §3.8).
   * Both arguments are sequence numbers of disk writes.
   */
  canSendReply: (neededSeq: number, persistedSeq: number): boolean => neededSeq <= persistedSeq,

  /**
   * A follower appends only after an entry that both logs have, which is the consistency check of §5.3. `ownTerm` is
   * undefined if the follower has no entry at that index.
   */
  matchesPrevious: (ownTerm: Term | undefined, previousTerm: Term): boolean => ownTerm === previousTerm,

  /** A follower truncates its log only at a conflict, never because a delayed append is shorter (§5.3, Figure 2). */
  mustTruncate: (own: LogPosition, incomingTerm: Term): boolean => own.term !== incomingTerm,

  /**
   * Returns the index up to which an append proves that the follower's log matches the leader's. This is the append's
   * last entry, even if the follower's log is longer (Figure 2).
   */
  verifiedIndex: (append: { prevIndex: LogIndex; entryCount: number; ownLastIndex: LogIndex }): LogIndex =>
    append.prevIndex + append.entryCount,

  /**
   * A follower adopts the leader's commit index only up to the last entry that is known to match the leader's log
   * (Figure 2).
   */
  followerCommit: (leaderCommit: LogIndex, verifiedIndex: LogIndex, _ownLastIndex: LogIndex): LogIndex =>
    Math.min(leaderCommit, verifiedIndex),

  /**
   * A heartbeat does not compare logs, so it commits only the entries that the follower has itself verified against the
   * leader of `term`. The leader's match index is not enough: if the follower's disk loses the write that replaced
   * conflicting entries, the conflicting entries are back in its log.
   */
  heartbeatCommit: (leaderCommit: LogIndex, verified: LogMark, term: Term): LogIndex =>
    verified.acceptedTerm === term ? Math.min(leaderCommit, verified.index) : 0,

  /** A follower's match index never decreases, in whatever order replies arrive (§5.3). */
  matchAfterAck: (match: LogIndex, acknowledged: LogIndex): LogIndex => Math.max(match, acknowledged),

  /** Returns the leader's own match index. Only the entries that are durable on its disk count (thesis §10.2.1). */
  leaderMatchIndex: (durable: LogIndex, _last: LogIndex): LogIndex => durable,

  /** An entry is replicated once a majority stores it. Returns the last such index (§5.3). */
  replicatedIndex: (quorums: Quorums, getMatch: (voter: NodeId) => LogIndex): LogIndex =>
    computeQuorumValue(quorums, getMatch),

  /**
   * Only entries of the leader's own term are committed by counting copies. Older entries are committed indirectly,
   * together with those entries (§5.4.2, Figure 8).
   */
  canCommitByCounting: (entryTerm: Term, currentTerm: Term): boolean => entryTerm === currentTerm,

  /**
   * After a restart only the snapshot counts as applied, since later entries may be uncommitted (Figure 2, "volatile
   * state").
   */
  appliedAfterRestart: (snapshotIndex: LogIndex, _lastIndex: LogIndex): LogIndex => snapshotIndex,
};

/** Membership changes, snapshots and reads (§6 to §8), and the thesis's additions to elections. */
const EXTENDED_RULES = {
  /**
   * A majority of the voters must agree; in a joint configuration, majorities of both the old and the new voters (§6).
   * Learners never count.
   */
  quorums: ({ voters, outgoing }: Config): Quorums => (outgoing.length === 0 ? [voters] : [outgoing, voters]),

  /**
   * A leader makes one membership change at a time, and none before an entry of its own term is committed (§6; Ongaro,
   * raft-dev, July 2015).
   */
  canChangeConfig: (state: { commit: LogIndex; noopIndex: LogIndex; configIndex: LogIndex }): boolean =>
    state.commit >= state.noopIndex && state.commit >= state.configIndex,

  /** A snapshot is ignored unless it ends after the commit index (§7). */
  shouldInstallSnapshot: (snapshotIndex: LogIndex, commit: LogIndex): boolean => snapshotIndex > commit,

  /** Entries after an installed snapshot stay only if the log has the snapshot's last entry (§7). */
  shouldKeepLogAfterSnapshot: (ownTerm: Term | undefined, snapshotTerm: Term): boolean => ownTerm === snapshotTerm,

  /**
   * A read must see everything committed before it, so the read index is at least that of this term's no-op. Until the
   * no-op is committed, a leader does not know what earlier terms committed (§8).
   */
  readIndex: (commit: LogIndex, noopIndex: LogIndex): LogIndex => Math.max(commit, noopIndex),

  /**
   * Returns the heartbeat round that a majority must acknowledge before a read is served. The round must begin after
   * the read arrived, whether at the leader or at a follower (thesis §6.4).
   */
  readRound: (lastSent: Round, _origin: 'leader' | 'follower'): Round => lastSent + 1,

  /** A round is confirmed once a majority has acknowledged it. Returns the newest such round (thesis §6.4). */
  confirmedRound: (quorums: Quorums, getAckedRound: (voter: NodeId) => Round): Round =>
    computeQuorumValue(quorums, getAckedRound),

  /**
   * A voter that has heard from a leader within an election timeout does not help to depose it (thesis §4.2.3, §9.6).
   */
  hasLiveLeader: (state: { nowMs: number; leaderContactMs: number; electionMs: number }): boolean =>
    state.nowMs - state.leaderContactMs < state.electionMs,

  /**
   * A leader that has not reached a majority for an election timeout steps down (thesis §6.2). The timeout counts from
   * when the last confirmed round was sent.
   */
  hasLostQuorum: (state: { nowMs: number; quorumContactMs: number; electionMs: number }): boolean =>
    state.nowMs - state.quorumContactMs >= state.electionMs,

  /**
   * During a leadership transfer, a voter may vote for the target although it still hears from the leader. Two
   * conditions apply (thesis §3.10, §6.4.1):
   *
   * 1. The election is for the term right after the leader's.
   * 2. The voter has not received a heartbeat round that began after the transfer. Such a round means that the transfer
   *    was aborted, and the leader may have based a lease on that round (raft-rs #234 lacks this check).
   *
   * @param state `term` is the term of the election
   */
  canBypassLease: (state: { term: Term; transfer: LeaderRound; lastHeardRound: LeaderRound }): boolean =>
    state.term === state.transfer.term + 1 &&
    (state.lastHeardRound.term < state.transfer.term ||
      (state.lastHeardRound.term === state.transfer.term && state.lastHeardRound.round <= state.transfer.round)),

  /**
   * Returns when a voter last heard from a live leader. The voter must not vote for an election timeout after that
   * time, even if its role or term changes, since the leader's lease may rely on this promise (thesis §6.4.1).
   * `contactInCurrentRoleMs` is the last contact in the current role, and `contactInAnyRoleMs` the last in any role.
   */
  lastLeaderContactMs: (state: { contactInCurrentRoleMs: number; contactInAnyRoleMs: number }): number =>
    Math.max(state.contactInCurrentRoleMs, state.contactInAnyRoleMs),

  /**
   * A follower may forget a leader that refuses connections, and vote at once, unless it has made a promise for lease
   * reads.
   *
   * A refusal proves nothing: a firewall or a full backlog also refuses connections to a leader that still serves
   * clients. Without leases, a false report costs at most an election, because neither commits nor ReadIndex depend on
   * when a node votes. A lease depends on exactly that (thesis §6.4.1). If a majority voted early, a new leader could
   * commit a write while the old leader still serves reads without it.
   */
  canForgetLeader: (state: { leaseReads: boolean }): boolean => !state.leaseReads,

  /** A lease is based only on rounds that began after the last transfer of leadership. */
  canBaseLeaseOnRound: (round: Round, transferRound: Round): boolean => round > transferRound,

  /**
   * Returns when a lease expires. Each voter withholds its vote for an election timeout by its own clock, starting when
   * it received the heartbeat round. So the leader counts from when it sent the round, and allows for clock drift
   * (thesis §6.4.1).
   *
   * @param state `confirmedMs` is when a majority had replied, and `drift` is `RaftSettings.leaseDrift`
   */
  leaseExpiry: (state: { sentMs: number; confirmedMs: number; electionMs: number; drift: number }): number =>
    state.sentMs + state.electionMs * (1 - state.drift),

  /**
   * Returns when a restarted node may vote. It waits an election timeout, because it may have heard from a leader just
   * before the restart, and that leader's lease may still be valid. A node that has never run before need not wait. Nor
   * need the only voter of a committed configuration, because any other leader stepped down when it committed that
   * configuration.
   */
  noVoteUntilAfterRestart: (state: {
    isFirstStart: boolean;
    isOnlyVoter: boolean;
    nowMs: number;
    electionMs: number;
  }): number => (state.isFirstStart || state.isOnlyVoter ? -Infinity : state.nowMs + state.electionMs),
};

/** Disks that are slow, full or have lost entries. The paper assumes that they never are. */
const DISK_FAULT_RULES = {
  /**
   * A leader with a slow disk steps down, although the other nodes' disks would be enough to commit (hashicorp/raft
   * #503).
   */
  isDiskTooSlow: (writeMs: number, storageStallMs: number): boolean => writeMs > storageStallMs,

  /**
   * A leader that has run out of a resource steps down only if a majority of other nodes can write. An election needs
   * writes, and without a leader there would be no reads either.
   */
  canOthersFormWriteQuorum: (quorums: Quorums, canWrite: (other: NodeId) => boolean): boolean =>
    isMajority(quorums, canWrite),

  /**
   * Returns the match index of a follower that reports lost entries. `hint` is the last entry that the follower still
   * has. The lost entries may have overwritten entries of an earlier leader, and the loss brings those older entries
   * back. So the follower's log counts only if the leader has the same entry at `hint` (Log Matching, §5.3).
   *
   * @param ownTerm the term of the leader's entry at `hint.index`, or undefined if that entry is compacted. In that
   *   case `hint` is accepted unchecked: a match index below the leader's snapshot commits nothing, and the follower is
   *   sent the snapshot anyway.
   */
  matchAfterLoss: (match: LogIndex, hint: LogPosition, ownTerm: Term | undefined): LogIndex =>
    ownTerm === undefined || ownTerm === hint.term ? Math.min(match, hint.index) : 0,

  /**
   * A node abstains if its disk has lost entries that it may have acknowledged: it does not campaign, and votes only as
   * `canVoteAfterLoss` allows. With its shorter log, the node could help to elect a leader that lacks committed entries
   * (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018).
   *
   * The node stops abstaining once its log is as up to date as the lost log (§5.4.1). If both logs end in the same
   * term, the leader of that term has resent all lost entries. If the new log ends in a later term, that term's leader
   * has every lost entry that was ever committed (Leader Completeness, §5.4.3).
   */
  mustAbstain: (lost: LostLog, last: LogPosition): boolean =>
    last.term < lost.term || (last.term === lost.term && last.index < lost.index),

  /**
   * An abstaining node may vote, or grant a pre-vote, for a candidate whose log is at least as up to date as the lost
   * log. Otherwise two damaged nodes of three would wait forever for a leader, although the third has every entry.
   *
   * This is safe because a vote depends on only three things on the voter's disk: its term, its vote, and the position
   * at which its log ends (§5.2, §5.4.1). It depends neither on the entries nor on the configurations among them,
   * because the candidate counts the votes (§6). The term and the vote survive the loss, or else the node does not
   * start (node/log/log-damage.ts). `lost` is at or after the end of every lost log that is not restored yet, and
   * `isUpToDate` still applies to the present log. So the node grants only votes that it could have granted without the
   * loss, and the proof of §5.4.3 holds unchanged.
   *
   * If the extent of the loss is unknown, its index is Infinity, and only a log that ends in a later term qualifies.
   */
  canVoteAfterLoss: ({ index, term, lastTerm = term }: LostLog, candidate: LogPosition): boolean =>
    BASIC_RULES.isUpToDate(candidate, { index, term: lastTerm }),

  /**
   * Returns the log that a newly added node must assume to have lost. A node that is added with an empty log may be a
   * former member that has lost its disk, and with it the votes and acknowledgements that it gave under the same id.
   * The old part of the log contains configurations that rely on those votes and acknowledgements. So the node abstains
   * as if it had lost the log up to `joinPosition`. This is safe for two reasons.
   *
   * First, `joinPosition` is at or after the former member's removal. A member is added again only after its removal is
   * committed, and a leader first probes a new member at the entry right before the addition, or at a later entry. So
   * every log that is as up to date as `joinPosition` has the removal (Leader Completeness, §5.4.3), and this node
   * campaigns with or votes for no other log. In the configuration of such a log, this node's id stands for the new
   * member.
   *
   * Second, leaders and candidates from before the removal take the id for the former member, so they reject this
   * node's handshake (node/peers/check-hello.ts). One delayed append from such a leader may still arrive, but that
   * leader cannot go on to send entries. To disregard such an append, `joinPosition` is the latest position received
   * before the first entry.
   *
   * @param joinPosition the latest position that the node has received while its log was empty: either the entry before
   *   an append, or the end of a snapshot. Until the node has received a position, this is a position beyond every log.
   */
  assumedLostLogOnJoin: (joinPosition: LogPosition): LostLog => joinPosition,
};

/** A set of rules: {@link RULES}, or a copy in which a mutant has replaced one. */
export type Rules = typeof BASIC_RULES & typeof EXTENDED_RULES & typeof DISK_FAULT_RULES;

/** The correct rules. */
export const RULES: Rules = { ...BASIC_RULES, ...EXTENDED_RULES, ...DISK_FAULT_RULES };
