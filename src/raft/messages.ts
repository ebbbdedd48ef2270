/**
 * The messages between peers, and the inputs and outputs of the core. Closed unions: the compiler shows every place that must
 * handle a new variant. Names follow Figure 2 of the paper (Ongaro and Ousterhout 2014).
 */
import type { Entry, LogIndex, NodeId, Term } from './entry.ts';
import type { ChangeProblem, Config, MemberChange } from './membership.ts';
import type { RoleCause } from './role-cause.ts';

/** A position in a log with the term of the entry there. `{ index: 0, term: 0 }` is the empty log. */
export interface LogPosition {
  readonly index: LogIndex;
  readonly term: Term;
}

/**
 * Identifies a prefix of a leader's log: the entries up to `index` in the log of the leader of `accTerm`. That is the last term
 * in which this node accepted entries. Of two marks with the same accTerm the shorter is a prefix of the longer. Without the
 * term, a late report that entry 5 is durable could mean an entry 5 that was replaced since. So reports for an older accTerm are
 * ignored (CockroachDB's `LogMark`, against etcd's ABA race).
 */
export interface LogMark {
  readonly accTerm: Term;
  readonly index: LogIndex;
}

/** Must be durable before any reply that depends on it is sent (Figure 2, "persistent state"). */
export interface HardState {
  readonly term: Term;
  /** The candidate that this node voted for in `term`; 0 for none. */
  readonly vote: NodeId;
  /** The commit index when it was written: a lower bound. */
  readonly commit: LogIndex;
}

/**
 * Entries that the disk has lost, up to `index` (Infinity when unknown). The node may have acknowledged them to leaders of terms
 * up to `term`.
 */
export interface LostLog {
  readonly index: LogIndex;
  readonly term: Term;
}

interface Header {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly term: Term;
}

/** The number of a leader's heartbeat round in its term, from 1: it serves reads, leases and check-quorum. 0 before the first. */
export type Round = number;

/** A heartbeat round of the leader of `term`. */
export interface LeaderRound {
  readonly term: Term;
  readonly round: Round;
}

export type Message = Header &
  /** `transfer`: the round in which the leader sent this candidate `timeoutNow`. */
  (
    | {
        readonly kind: 'vote';
        readonly pre: boolean;
        readonly last: LogPosition;
        readonly transfer?: LeaderRound;
      }
    | { readonly kind: 'voteReply'; readonly pre: boolean; readonly granted: boolean }
    | {
        readonly kind: 'append';
        readonly prev: LogPosition;
        readonly entries: readonly Entry[];
        readonly commit: LogIndex;
        readonly round: Round;
      }
    /**
     * `match`: up to this index the log equals the leader's and is durable. `awaited`: a request at the follower waits for these entries,
     * see the {@link Input} of this name.
     */
    | {
        readonly kind: 'appendReply';
        readonly match: LogIndex;
        readonly round: Round;
        readonly awaited?: true;
      }
    /**
     * `hint`: the position to try next; skips a whole term of conflicts (§5.3, last paragraph). `lost`: the disk has lost
     * acknowledged entries after the hint.
     */
    | {
        readonly kind: 'appendReject';
        readonly rejected: LogIndex;
        readonly hint: LogPosition;
        readonly round: Round;
        readonly lost?: true;
      }
    /**
     * `round` 0: it belongs to no round, only carries the commit index, and is not answered. `quiesce`: the last heartbeat before
     * quiescence; a follower that is up to date stops its timer and does not answer.
     */
    | {
        readonly kind: 'heartbeat';
        readonly commit: LogIndex;
        readonly round: Round;
        readonly quiesce?: true;
      }
    /** `short`: a shortage keeps the follower from writing. */
    | { readonly kind: 'heartbeatReply'; readonly round: Round; readonly short?: true }
    /** To a follower whose disk has lost entries that it had acknowledged, up to `index`. */
    | { readonly kind: 'lossNotice'; readonly index: LogIndex; readonly round: Round }
    /** Leadership transfer: stand for election at once. `round`: the leader's newest (thesis §3.10). */
    | { readonly kind: 'timeoutNow'; readonly round: Round }
    /** A follower requests a read index (thesis §6.4). It never uses an `id` twice. */
    | { readonly kind: 'readRequest'; readonly id: number }
    | { readonly kind: 'readReply'; readonly id: number; readonly index: LogIndex }
  );

/** A leader's snapshot that the follower's host has received and verified. */
export interface SnapshotArrival {
  readonly from: NodeId;
  /** The leader's term when it sent the snapshot. */
  readonly term: Term;
  readonly position: LogPosition;
  /** In effect at `position` (§7: a snapshot carries the latest configuration that it covers). */
  readonly config: Config;
}

/**
 * How a read is confirmed: `index` by a round of heartbeats (ReadIndex); `lease` by the leader's lease if it is valid, otherwise
 * like `index`.
 */
export type ReadMode = 'index' | 'lease';

/** An input of the core. The sequence of inputs and their times is enough to replay a run. */
export type Input =
  /** Time has passed. */
  | { readonly kind: 'tick' }
  | { readonly kind: 'message'; readonly message: Message }
  /** Each proposal has exactly one {@link RequestOutcome}. Payloads are copied. */
  | { readonly kind: 'propose'; readonly proposals: readonly Proposal[] }
  /**
   * Linearizable reads. Each has one outcome, with the index that the host must have applied before it reads. A follower gets the
   * index from its leader. `mode` is `index` by default.
   */
  | { readonly kind: 'read'; readonly ids: readonly number[]; readonly mode?: ReadMode }
  /**
   * Changes the members of the cluster (§6), all at once. The {@link RequestOutcome} is `committed` when the joint configuration has
   * ended.
   */
  | { readonly kind: 'changeMembers'; readonly id: number; readonly changes: readonly MemberChange[] }
  /**
   * Transfers leadership to the voter `to`, 0 for the most up-to-date one. The {@link RequestOutcome} is `transferred` once it
   * leads.
   */
  | { readonly kind: 'transfer'; readonly id: number; readonly to: NodeId }
  /** Stand for election now, for an operator or a lesson. */
  | { readonly kind: 'campaign' }
  /** The election timer fires now, before its deadline. A leader has none, and ignores this. */
  | { readonly kind: 'timeout' }
  /** Every {@link Write} up to `seq` is durable. */
  | { readonly kind: 'persisted'; readonly seq: number }
  /**
   * Whether a shortage (disk space, file descriptors or memory) keeps this node from writing. Writes that wait for the shortage
   * to end do not count as slow, provided that the host reports the end before it reports them as `persisted`.
   */
  | { readonly kind: 'shortage'; readonly isShort: boolean }
  /**
   * Whether a request at this node waits for entries to be applied. Then its leader sends it each new commit index at once, and not
   * only with the next message.
   */
  | { readonly kind: 'awaited'; readonly isAwaited: boolean }
  /**
   * A peer reports that this node was once removed from the cluster. If its log is empty, it has lost its disk: it no longer
   * counts as an initial member, and waits for a leader like a node that is added.
   */
  | { readonly kind: 'removedBefore' }
  /**
   * Other members reject this node: it has lost its data, or is no longer a member. If it leads and its log names it as the only
   * voter, it steps down. With other voters nothing needs to be done: it can lead only if they elect it.
   */
  | { readonly kind: 'refused'; readonly why: string }
  /** A write failed. Final: this core never votes, acknowledges or leads again. */
  | { readonly kind: 'persistFailed' }
  /** Every entry up to `index` is applied. */
  | { readonly kind: 'applied'; readonly index: LogIndex }
  /**
   * The host has done long work that every replica does at the same position of the log. The others may be busy with it until
   * `untilMs`: a leader does not step down because they do not answer.
   */
  | { readonly kind: 'busy'; readonly untilMs: number }
  /** The host has a snapshot up to `index`: the core drops those entries. */
  | { readonly kind: 'compact'; readonly index: LogIndex }
  /** The leader of `term` has sent a part of a snapshot. It counts as a heartbeat, since heartbeats may be queued behind it (§7). */
  | { readonly kind: 'snapshotPart'; readonly from: NodeId; readonly term: Term }
  /** A whole snapshot has arrived from the leader. If the core accepts it, the next {@link Write} contains it. */
  | { readonly kind: 'snapshotArrived'; readonly snapshot: SnapshotArrival }
  /** The host has sent a whole snapshot to `peer`, or has given up. */
  | { readonly kind: 'snapshotSent'; readonly peer: NodeId; readonly ok: boolean }
  /** The connection to a peer broke: messages in flight are lost. */
  | { readonly kind: 'unreachable'; readonly peer: NodeId };

export interface Proposal {
  readonly id: number;
  readonly payload: Uint8Array;
  /** The proposal frees disk space, so the leader accepts it even during a shortage. */
  readonly makesRoom?: true;
}

/** State machine and log are replaced by the snapshot that arrived with this position. */
export interface InstalledSnapshot {
  readonly position: LogPosition;
  /** Entries after it stay. */
  readonly keepLog: boolean;
}

/**
 * To be made durable as one unit, in the order of `seq`: first the snapshot, then the hard state, then the log is truncated
 * after `append.after` and the entries are appended. Owned by the host once drained.
 */
export interface Write {
  readonly seq: number;
  /** The log's mark once this write is durable. */
  readonly mark: LogMark;
  readonly snapshot?: InstalledSnapshot | undefined;
  readonly hard?: HardState;
  /** Entries that the disk has lost. Recorded, so that the node still abstains after a restart. */
  readonly lost?: LostLog | undefined;
  /** Entries on disk after `after` are replaced. */
  readonly append?: { readonly after: LogIndex; readonly entries: readonly Entry[] } | undefined;
}

/** The outcome of a request. A refusal means that it certainly had no effect, except `transferAborted` and those with `mayCommit`. */
export type RequestOutcome =
  | { readonly id: number; readonly ok: true; readonly kind: 'committed'; readonly index: LogIndex }
  /**
   * `validUntilMs`: the read rests on a lease. If the host gets the value after that time, it must discard the value and read
   * again with mode `index`.
   */
  | {
      readonly id: number;
      readonly ok: true;
      readonly kind: 'readable';
      readonly index: LogIndex;
      readonly validUntilMs?: number;
    }
  | { readonly id: number; readonly ok: true; readonly kind: 'transferred'; readonly leader: NodeId }
  | { readonly id: number; readonly ok: false; readonly reason: Refusal };

/** Why leadership cannot be transferred to a node. */
export type TransferProblem = 'leads_already' | 'not_voter' | 'not_member' | 'no_other_voter';

export type Refusal =
  | { readonly kind: 'notLeader'; readonly leader: NodeId }
  | { readonly kind: 'overloaded'; readonly uncommittedBytes: number }
  | { readonly kind: 'storageFailed' }
  /** No majority can write, because of shortages. `mayCommit`: the proposal was appended before that was known. */
  | { readonly kind: 'shortage'; readonly mayCommit: boolean }
  /** The configuration at `index` is not committed or still joint, or a learner to be promoted has not received it yet. */
  | { readonly kind: 'configPending'; readonly index: LogIndex }
  /** A new leader may not change members before it has committed an entry of its own term. */
  | { readonly kind: 'noopUncommitted' }
  | { readonly kind: 'invalidChange'; readonly problem: ChangeProblem; readonly node: NodeId }
  /** Leadership is being transferred to `to`: retry soon. */
  | { readonly kind: 'transferring'; readonly to: NodeId }
  | { readonly kind: 'invalidTarget'; readonly problem: TransferProblem; readonly node: NodeId }
  /** `to` did not take over in time, or another node did. A late `timeoutNow` may still make it leader. */
  | { readonly kind: 'transferAborted'; readonly to: NodeId }
  | { readonly kind: 'tooManyReads'; readonly readsMax: number }
  /** Leadership ended before the request did. A proposal may still be committed. */
  | { readonly kind: 'lostLeadership'; readonly mayCommit: boolean };

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader';

/**
 * Why a vote is refused. `logBehind`: the candidate's log is not up-to-date (§5.4.1). `leaderAlive`: the voter has heard from a
 * leader within the election timeout (thesis §4.2.3). `lostEntries`: the voter's disk has lost a part of its log.
 */
export type VoteRejection = 'alreadyVoted' | 'logBehind' | 'leaderAlive' | 'staleTerm' | 'lostEntries';

/** A decision of the core with its reason, for traces, the screen and lessons. `why` is shown to users unchanged. */
export type Event =
  | {
      readonly kind: 'role';
      readonly from: Role;
      readonly to: Role;
      readonly term: Term;
      readonly cause: RoleCause;
      readonly why: string;
    }
  | { readonly kind: 'term'; readonly term: Term; readonly cause: RoleCause; readonly why: string }
  | {
      readonly kind: 'vote';
      readonly candidate: NodeId;
      readonly pre: boolean;
      readonly granted: boolean;
      readonly rejection: VoteRejection | undefined;
      readonly term: Term;
      readonly why: string;
    }
  /** A pre-vote found no majority. `by`: the voters that would vote for this node, itself included. `needed`: the size of each majority. */
  | {
      readonly kind: 'noQuorum';
      readonly by: readonly NodeId[];
      readonly needed: readonly number[];
      readonly why: string;
    }
  | {
      readonly kind: 'commit';
      readonly index: LogIndex;
      readonly by: readonly NodeId[];
      readonly why: string;
    }
  /** A configuration took effect, was committed, or was rolled back because its entry was truncated. */
  | {
      readonly kind: 'config';
      readonly index: LogIndex;
      readonly config: Config;
      readonly phase: 'appended' | 'committed' | 'rolledBack';
      readonly why: string;
    }
  /** A transfer of leadership to `to` has begun or was given up. */
  | {
      readonly kind: 'transfer';
      readonly to: NodeId;
      readonly phase: 'started' | 'aborted';
      readonly why: string;
    }
  /** Heartbeats and election timers stop because the cluster is idle, or start again. */
  | { readonly kind: 'quiesce'; readonly isQuiesced: boolean; readonly why: string }
  /** The disk of `node` has lost entries up to `index` that it had acknowledged. */
  | { readonly kind: 'logLoss'; readonly node: NodeId; readonly index: LogIndex; readonly why: string }
  /**
   * The leader's log contradicts entries that are committed here, or that leader cannot have won its election: acknowledged
   * writes are lost, either here or in the leader's log. This node stops for good, and keeps its data for a repair.
   */
  | { readonly kind: 'corruption'; readonly leader: NodeId; readonly why: string }
  /** This node has restored the part of its log that it had lost, and votes again. */
  | { readonly kind: 'logRestored'; readonly why: string }
  /** The disk is slow: this node lets others stand for election first. */
  | { readonly kind: 'stall'; readonly why: string }
  | { readonly kind: 'truncate'; readonly after: LogIndex; readonly why: string }
  | { readonly kind: 'reject'; readonly peer: NodeId; readonly why: string }
  /** A leader finds that `peer` needs a snapshot, or a follower has installed the snapshot of `peer`. */
  | {
      readonly kind: 'snapshot';
      readonly phase: 'needed' | 'installed';
      readonly peer: NodeId;
      readonly index: LogIndex;
      readonly why: string;
    }
  | { readonly kind: 'drop'; readonly message: Message; readonly why: string };

/** The work for the host. Messages in `send` may be sent at once: the core holds back those that depend on a write. */
export interface Output {
  readonly write?: Write | undefined;
  readonly send: readonly Message[];
  /** Committed entries to apply, in order, after the write is done. */
  readonly apply: readonly Entry[];
  /** Followers whose next entry is compacted: the host sends each its newest snapshot. */
  readonly snapshotTo: readonly NodeId[];
  readonly outcomes: readonly RequestOutcome[];
  readonly events: readonly Event[];
}

/**
 * How a leader replicates to a follower, as in etcd: `probe` looks for the last common entry, one append at a time;
 * `replicate` streams; `snapshot` waits while the follower receives a snapshot.
 */
export type ProgressMode = 'probe' | 'replicate' | 'snapshot';

/** The progress of a follower, for status and the screen. */
export interface PeerProgress {
  readonly id: NodeId;
  readonly mode: ProgressMode;
  readonly match: LogIndex;
  readonly next: LogIndex;
}

/** The core's state, for status and the screen. Times are on the injected clock, in milliseconds. */
export interface RaftStatus {
  readonly id: NodeId;
  readonly role: Role;
  readonly term: Term;
  readonly vote: NodeId;
  readonly leader: NodeId;
  readonly commit: LogIndex;
  readonly applied: LogIndex;
  readonly first: LogIndex;
  readonly last: LogPosition;
  readonly durable: LogIndex;
  /** When the election (follower, candidate) or heartbeat (leader) timer fires. */
  readonly deadlineMs: number;
  readonly peers: readonly PeerProgress[];
  readonly votes: readonly NodeId[];
  /** In effect: the newest in the log, committed or not. */
  readonly config: Config;
  readonly configIndex: LogIndex;
  /** The voter to which this leader transfers leadership; 0 for none. */
  readonly transferTo: NodeId;
  /** End of the leader's lease; 0 without one. */
  readonly leaseUntilMs: number;
  /** Idle: no heartbeats and no election timer. `deadlineMs` is Infinity. */
  readonly isQuiesced: boolean;
}
