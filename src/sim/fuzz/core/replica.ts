/** A replica of a simulated run: a real core while it runs, its disk and clock, and its state as observed in its output. */
import { defined } from '../../../lib/assert.ts';
import type { Entry, LogIndex, NodeId, Term } from '../../../raft/entry.ts';
import { type Config, membersOf } from '../../../raft/membership.ts';
import type { Event, Input, RaftStatus, Role } from '../../../raft/messages.ts';
import type { Raft } from '../../../raft/raft.ts';
import { NodeClock } from '../../../lib/node-clock.ts';
import { ModelDisk } from './disk.ts';
import { ModelLog, type ModelSnapshot } from './model-log.ts';

/** Duration of a disk's syncs: `minMs`, and up to `spanMs` more. Both 0: within the turn. */
export interface SyncSpeed {
  minMs: number;
  spanMs: number;
}

type ConfigEvent = Extract<Event, { kind: 'config' }>;

interface Waiting {
  readonly seq: number;
  readonly entries: readonly Entry[];
  readonly snapshot: ModelSnapshot | undefined;
}

export class Replica {
  readonly id: NodeId;
  /** Number of starts. */
  life = 0;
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
  effective: Config;
  /** The configuration in effect at `applied`. */
  config: Config;
  /** Snapshots and entries to apply once the write with this number is durable. */
  waiting: Waiting[] = [];
  /** The last write that was reported to the core as durable. */
  persistedSeq = 0;
  /** Ids of pending requests. */
  readonly pendingRequests: Set<number> = new Set();

  /** Whether the state of its core may have changed without output. */
  hasNews = false;
  /** Input for the next turn. */
  inbox: Input[] = [];
  isTurnDue = false;
  isPaused = false;
  /** Its timer does not fire, but it handles input. */
  isFrozen = false;
  /** When its timer is due, in true time. */
  tickAtMs: number = Infinity;
  /** Delay of its next timer, as a fraction of the maximum delay. */
  lateness = 0;
  isSyncing = false;
  /** Its syncs do not complete. */
  isStuck = false;
  /** The next sync reports an error. */
  failsNextSync = false;
  hasFailed = false;
  /** Its disk is full, and writes wait. */
  isShort = false;
  sync: SyncSpeed = { minMs: 0, spanMs: 0 };

  /** @param config the initial configuration of the cluster */
  constructor(id: NodeId, config: Config) {
    this.id = id;
    this.config = config;
    this.effective = config;
    this.memory = new ModelLog(config);
    this.disk = new ModelDisk(config);
  }

  /** Handles a `config` event. @param installed end of a snapshot in the same output: earlier configurations are obsolete */
  configChanged({ phase, index, config }: ConfigEvent, installed: LogIndex | undefined): void {
    if (phase !== 'committed' && (installed === undefined || index > installed)) this.effective = config;
  }

  /** Crashes the replica: it loses its memory. */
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
    this.isShort = false;
    this.tickAtMs = Infinity;
  }

  get status(): RaftStatus | undefined {
    return this.raft?.status;
  }

  /** The running core. */
  get core(): Raft {
    return defined(this.raft, 'a running core');
  }
}

/** Models handshakes: a member with a new disk is refused until it has the entry that added it again. */
export function refuses({ memory: { config } }: Replica, { id, disk, memory: own }: Replica): boolean {
  const since = config.since.get(id) ?? 0;
  return membersOf(config).includes(id) && since < disk.since && (own.config.since.get(id) ?? 0) <= since;
}
