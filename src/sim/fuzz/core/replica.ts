/** A replica of a simulated run: a real core while it runs, its disk and clock, and its state as observed in its output. */
import { defined } from '../../../lib/assert.ts';
import type { Entry, LogIndex, NodeId, Term } from '../../../raft/entry.ts';
import { type Config, listMembers } from '../../../raft/membership.ts';
import type { Event, Input, RaftStatus, Role } from '../../../raft/messages.ts';
import type { Raft } from '../../../raft/raft.ts';
import { NodeClock } from '../../../lib/node-clock.ts';
import { ModelDisk } from './disk.ts';
import { ModelLog, type ModelSnapshot } from './model-log.ts';

/** A sync takes `minMs` plus up to `spanMs`. If both are 0, it completes within the turn. */
export interface SyncSpeed {
  minMs: number;
  spanMs: number;
}

type ConfigEvent = Extract<Event, { kind: 'config' }>;

interface PendingApply {
  readonly seq: number;
  readonly entries: readonly Entry[];
  readonly snapshot: ModelSnapshot | undefined;
}

export class Replica {
  readonly id: NodeId;
  /** How often the node has started. */
  bootId = 0;
  raft: Raft | undefined;
  /** A copy of the core's log, rebuilt from its writes. */
  memory: ModelLog;
  disk: ModelDisk;
  readonly clock: NodeClock = new NodeClock();

  /** Role, term and commit index, according to the core's output. */
  role: Role = 'follower';
  term: Term = 0;
  commit: LogIndex = 0;
  /** The state machine: the last applied index, and the hash of the log up to there. */
  applied: LogIndex = 0;
  stateHash = 0;
  /** The newest configuration, according to the core's events. */
  effectiveConfig: Config;
  /** The configuration in effect at `applied`. */
  config: Config;
  /** The snapshots and entries that wait to be applied until the write `seq` is durable. */
  waiting: PendingApply[] = [];
  /** The last write that was reported to the core as durable. */
  persistedSeq = 0;
  readonly pendingRequests: Set<number> = new Set();

  /** Whether the state of the core may have changed without producing output. */
  mayHaveChanged = false;
  /** Input for the next turn. */
  inbox: Input[] = [];
  isTurnDue = false;
  isPaused = false;
  /** Whether the node's timer is stopped. The node still handles input. */
  isFrozen = false;
  /** The time at which the node's timer is due, on the simulation's clock rather than the node's. */
  tickAtMs: number = Infinity;
  /** The delay of the next timer, as a fraction of the maximum delay. */
  lateness = 0;
  isSyncing = false;
  /** Whether the node's syncs hang. */
  isStuck = false;
  failsNextSync = false;
  hasFailed = false;
  /** Whether the disk is full, so that writes have to wait. */
  isDiskFull = false;
  sync: SyncSpeed = { minMs: 0, spanMs: 0 };

  /** @param config the initial configuration of the cluster */
  constructor(id: NodeId, config: Config) {
    this.id = id;
    this.config = config;
    this.effectiveConfig = config;
    this.memory = new ModelLog(config);
    this.disk = new ModelDisk(config);
  }

  /**
   * Handles a `config` event.
   *
   * @param installed the last index of a snapshot that the same output installs. Configurations up to that index are obsolete.
   */
  configChanged({ phase, index, config }: ConfigEvent, installed: LogIndex | undefined): void {
    if (phase !== 'committed' && (installed === undefined || index > installed))
      this.effectiveConfig = config;
  }

  /** Crashes the replica, which loses its volatile state. */
  die(): void {
    this.raft = undefined;
    this.role = 'follower';
    this.inbox = [];
    this.waiting = [];
    this.persistedSeq = 0;
    this.isTurnDue = false;
    this.isPaused = false;
    this.isFrozen = false;
    this.isSyncing = false;
    this.failsNextSync = false;
    this.isDiskFull = false;
    this.tickAtMs = Infinity;
  }

  get status(): RaftStatus | undefined {
    return this.raft?.status;
  }

  get core(): Raft {
    return defined(this.raft, 'a running core');
  }
}

/**
 * Whether the first node rejects the handshake of the second. A member with a new disk is rejected until one of the two has the
 * entry that added it again.
 */
export function shouldReject(
  { memory: { config } }: Replica,
  { id, disk, memory: peerLog }: Replica,
): boolean {
  const since = config.since.get(id) ?? 0;
  return (
    listMembers(config).includes(id) && since < disk.since && (peerLog.config.since.get(id) ?? 0) <= since
  );
}
