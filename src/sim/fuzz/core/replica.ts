/**
 * A replica in a simulated run. It consists of a real Raft core (while the replica is up), a disk, a clock, and the
 * state that the simulation has derived from the core's output.
 */

import { defined } from '../../../lib/assert.ts';
import { NodeClock } from '../../../lib/node-clock.ts';
import type { Entry, LogIndex, NodeId, Term } from '../../../raft/entry.ts';
import { type Config, listMembers } from '../../../raft/membership.ts';
import type { Event, Input, Role } from '../../../raft/messages.ts';
import type { Raft } from '../../../raft/raft.ts';
import { ModelDisk } from './disk.ts';
import { ModelLog, type ModelSnapshot } from './model-log.ts';

/** A sync takes `latencyMsMin` plus a random time of up to `jitterMs`. If both are 0, syncs complete immediately. */
export interface SyncSpeed {
  latencyMsMin: number;
  jitterMs: number;
}

type ConfigEvent = Extract<Event, { kind: 'config' }>;

interface PendingApply {
  readonly seq: number;
  readonly entries: readonly Entry[];
  readonly snapshot: ModelSnapshot | undefined;
}

export class Replica {
  readonly id: NodeId;
  /** The number of times that the node has started. */
  bootId = 0;
  /** The Raft core, or undefined while the node is down. */
  raft: Raft | undefined;
  /** A copy of the core's log, rebuilt from its writes. */
  memoryLog: ModelLog;
  disk: ModelDisk;
  readonly clock: NodeClock = new NodeClock();

  /** Role, term and commit index, according to the core's output. */
  role: Role = 'follower';
  term: Term = 0;
  commitIndex: LogIndex = 0;
  /** The state machine is modeled by the last applied index and the hash of the log up to that index. */
  appliedIndex: LogIndex = 0;
  stateHash = 0;
  /** The newest configuration, according to the core's events. */
  effectiveConfig: Config;
  /** The configuration in effect at `appliedIndex`. */
  appliedConfig: Config;
  /**
   * Snapshots and entries that are waiting to be applied. Each item waits until the disk write with the item's `seq` is
   * durable.
   */
  pendingApplies: PendingApply[] = [];
  /** The sequence number of the last write that was reported to the core as durable. */
  persistedSeq = 0;
  readonly pendingRequestIds: Set<number> = new Set();

  /**
   * Whether the core's state may have changed although the core produced no output, as when a leader updates a match
   * index.
   */
  mayHaveChangedSilently = false;
  /** The inputs for the next turn. In a turn, the core handles a batch of inputs and produces its output. */
  inbox: Input[] = [];
  isTurnScheduled = false;
  isPaused = false;
  /** Whether the node's timer is stopped. The node still handles input. */
  isTimerFrozen = false;
  /** The time at which the node's timer is due, on the simulation's clock rather than the node's. */
  tickAtMs: number = Infinity;
  /** How late the next timer fires, as a fraction of the maximum lateness. */
  timerLatenessFraction = 0;
  isSyncing = false;
  /** Whether the node's syncs hang. */
  isDiskStalled = false;
  shouldFailNextSync = false;
  hasDiskFailed = false;
  /** Whether the disk is full, so that writes have to wait. */
  isDiskFull = false;
  syncSpeed: SyncSpeed = { latencyMsMin: 0, jitterMs: 0 };

  /** @param config the initial configuration of the cluster */
  constructor(id: NodeId, config: Config) {
    this.id = id;
    this.appliedConfig = config;
    this.effectiveConfig = config;
    this.memoryLog = new ModelLog(config);
    this.disk = new ModelDisk(config);
  }

  /**
   * Updates `effectiveConfig` from a `config` event of the core.
   *
   * @param snapshotIndex the last index of a snapshot that the same output installs. Configurations up to that index
   *   are obsolete.
   */
  handleConfigEvent({ phase, index, config }: ConfigEvent, snapshotIndex: LogIndex | undefined): void {
    if (phase !== 'committed' && (snapshotIndex === undefined || index > snapshotIndex)) this.effectiveConfig = config;
  }

  /** Discards the replica's volatile state. */
  crash(): void {
    this.raft = undefined;
    this.role = 'follower';
    this.inbox = [];
    this.pendingApplies = [];
    this.persistedSeq = 0;
    this.isTurnScheduled = false;
    this.isPaused = false;
    this.isTimerFrozen = false;
    this.isSyncing = false;
    this.shouldFailNextSync = false;
    this.isDiskFull = false;
    this.tickAtMs = Infinity;
  }

  /** The same as `raft`, but throws if the node is down. */
  get core(): Raft {
    return defined(this.raft, 'a running core');
  }
}

/**
 * Returns whether `receiver` rejects the handshake of `peer`. It rejects a peer that was removed and re-added with an
 * empty disk, until one of the two has the log entry that re-adds the peer.
 */
export function rejectsHandshake(receiver: Replica, peer: Replica): boolean {
  // `config.addedAtIndex` maps each member to the index of the log entry that added it.
  const getAddedAtIndex = ({ memoryLog }: Replica): number => memoryLog.config.addedAtIndex.get(peer.id) ?? 0;
  return (
    listMembers(receiver.memoryLog.config).includes(peer.id) &&
    getAddedAtIndex(receiver) < peer.disk.createdAtIndex &&
    getAddedAtIndex(peer) <= getAddedAtIndex(receiver)
  );
}
