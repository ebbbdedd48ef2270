/** The initial state of a replica, its settings and their defaults. */

import type { DelayRandomSource, IdRandomSource } from '../lib/random.ts';
import type { Entry, NodeId } from './entry.ts';
import type { Config } from './membership.ts';
import type { HardState, LogPosition, LostLog } from './messages.ts';
import type { Rules } from './rules.ts';

/** The initial state of a replica, as read from its disk. A new replica has zeros and empty lists. */
export interface RaftOptions {
  readonly id: NodeId;
  /** The initial voters of the cluster. The list is empty for a node that waits to be added. */
  readonly voters: readonly NodeId[];
  readonly nowMs: number;
  readonly hardState: HardState;
  /** The last entry that the newest snapshot covers. Index and term are 0 if there is no snapshot. */
  readonly base: LogPosition;
  /** The configuration in effect at `base`, from the snapshot. Without a snapshot, `voters` is used. */
  readonly baseConfig?: Config;
  /** The log entries after `base`. */
  readonly entries: readonly Entry[];
  /**
   * Describes entries that the disk has lost and that this node may have acknowledged. The node abstains from elections
   * until they are restored.
   */
  readonly lostLog?: LostLog | undefined;
  /**
   * The source of random election timeouts. Each node needs its own seed, or two nodes would split the vote forever.
   */
  readonly random: DelayRandomSource;
  /** The source of random ids, such as the first id of a follower's read requests. */
  readonly ids: IdRandomSource;
  readonly settings?: Partial<RaftSettings> | undefined;
  /** Overrides Raft's safety rules (see rules.ts). Only lessons and tests set this. */
  readonly rules?: Rules | undefined;
}

/** Settings of a replica. All nodes of a cluster should have the same timeouts. */
export interface RaftSettings {
  /** Election timeouts are chosen at random from [electionMs, 2 × electionMs) (§5.2). */
  readonly electionMs: number;
  /** The interval between heartbeats. It must be at most half of `electionMs`. */
  readonly heartbeatMs: number;
  /** The maximum size of the entries in one AppendEntries message. A single larger entry is still sent. */
  readonly appendBytesMax: number;
  /** These two limits bound the unacknowledged appends to one follower. */
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
  /**
   * A leader rejects a proposal that would take the size of its uncommitted entries above this limit. If all entries
   * are committed, it accepts a proposal of any size.
   */
  readonly uncommittedBytesMax: number;
  /**
   * Enables lease reads (thesis §6.4.1). All nodes must agree on it, and their clock drift must be within `leaseDrift`.
   */
  readonly leaseReads: boolean;
  /** The fraction by which the fastest clock may run ahead of the slowest, from 0 to below 1. */
  readonly leaseDrift: number;
  /**
   * A leader steps down when a disk write takes longer than this. The default is twice `electionMs`, the longest
   * election timeout. If a write blocks the thread, and thus the heartbeats, for that long, every follower has started
   * an election anyway.
   */
  readonly storageStallMs: number;
  /**
   * Shifts the range of election timeouts by `timeoutOffset` × `electionMs`. The range is `timeoutSpread` ×
   * `electionMs` wide. Lessons give the nodes ranges that do not overlap, so that they time out in a known order.
   */
  readonly timeoutOffset: number;
  readonly timeoutSpread: number;
  /**
   * Scales the election timeouts of a node that has seen neither a leader nor a new term since it started. A long
   * timeout protects a leader, and a cluster that is starting has none. If there is a leader after all, its followers
   * reject the early pre-vote.
   */
  readonly startupTimeoutFactor: number;
  /**
   * Pre-vote (thesis §9.6): a node increments its term only after a majority has confirmed that it could win. Pre-vote,
   * `checkQuorum` and `stickiness` improve availability, and are switched off only to teach the algorithm of the paper.
   * Lease reads need all three.
   */
  readonly preVote: boolean;
  /** Check-quorum (thesis §6.2): a leader steps down when no majority has replied to it for an election timeout. */
  readonly checkQuorum: boolean;
  /**
   * Leader stickiness (§6, thesis §4.2.3): a node ignores RequestVote within an election timeout of hearing from a
   * leader.
   */
  readonly stickiness: boolean;
  /**
   * A leader begins its term with a no-op entry (§8). Only a lesson switches this off, to get the logs of Figure 8.
   * Reads and membership changes then wait until the leader has committed the first command of its term.
   */
  readonly noop: boolean;
  /**
   * A node restarts with its saved commit index. Lessons switch this off, because `commitIndex` is volatile in
   * Figure 2.
   */
  readonly restoresCommit: boolean;
}

/** The settings with which a node holds elections as in Figure 2 of the paper. */
export const WITHOUT_EXTENSIONS = {
  preVote: false,
  checkQuorum: false,
  stickiness: false,
  leaseReads: false,
} as const;

/** Defaults for three to seven nodes on one machine or one local network. */
export const RAFT_SETTINGS: RaftSettings = {
  electionMs: 250,
  heartbeatMs: 50,
  appendBytesMax: 1_048_576,
  inflightMessagesMax: 256,
  inflightBytesMax: 8_388_608,
  uncommittedBytesMax: 67_108_864,
  leaseReads: false,
  leaseDrift: 0.1,
  storageStallMs: 500,
  timeoutOffset: 0,
  timeoutSpread: 1,
  startupTimeoutFactor: 1,
  preVote: true,
  checkQuorum: true,
  stickiness: true,
  noop: true,
  restoresCommit: true,
};

/** The defaults of `oxide-kv node` and `serve`, with which a leader outlasts a slow sync or a pause of its process. */
export const SERVER_TIMING = { electionMs: 1000, heartbeatMs: 100, startupTimeoutFactor: 0.2 } as const;

/**
 * Returns how long a node waits for a response before it sends a forwarded request or a snapshot probe again. The
 * election timeout is the only hint at how slow the network is. A timeout below the default does not shorten the wait,
 * because the response also depends on disks. The wait is at most half of the 10 s after which requests and idle
 * transfers are given up.
 */
export function computeResendMs({ electionMs = 0 }: Partial<RaftSettings> = {}): number {
  return Math.min(2 * Math.max(electionMs, RAFT_SETTINGS.electionMs), 5000);
}

/** Fills in the defaults for the settings that are not overridden. */
export function resolveRaftSettings(overrides: Partial<RaftSettings>): RaftSettings {
  const electionMs = overrides.electionMs ?? RAFT_SETTINGS.electionMs;
  return { ...RAFT_SETTINGS, storageStallMs: 2 * electionMs, ...overrides };
}
