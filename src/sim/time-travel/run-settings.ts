/** The settings of a run in virtual time: fast nodes, and a network slow enough to watch. */
import type { RaftConfig } from '../../raft/config.ts';
import { type DiskState, HEALTHY_DISK } from '../engine/host.ts';
import type { LinkQuality } from '../engine/network.ts';
import type { NodeTiming } from '../engine/node-timing.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import type { EngineKind } from '../../storage/version-engine.ts';
import { SLOW_SYNC_MS } from '../../cluster/hardware.ts';
import type { Hardware, LinkView } from '../../cluster/view.ts';
import { type RunSetup, EXTENSIONS } from './api.ts';

type SchedulerOptions = Omit<ConstructorParameters<typeof Scheduler>[0], 'host' | 'observer' | 'trace'>;

export interface RunSettings extends Pick<RunSetup, 'seed' | 'eager' | 'isTraced'> {
  /** See `RunSetup`. */
  readonly broken: string | undefined;
  readonly singleEntries?: true | undefined;
  readonly omitsNoop?: true | undefined;
  readonly extensions?: RunSetup['extensions'];
  readonly nodes: readonly number[];
  /** The initial voters. */
  readonly founders: readonly number[];
  readonly cluster: string;
  readonly engine: EngineKind;
  /** Counts the runs on the same data, from 1. */
  readonly run: number;
  /** See `ClusterOptions`. */
  readonly quiesceAfterMs?: number | undefined;
  /** See `VirtualClusterOptions`. */
  readonly isInstant?: boolean | undefined;
}

/** The minimum election timeout. */
export const ELECTION_MS = 250;

/** Simulated links are slower than real messages between threads. */
const QUALITY: LinkQuality = {
  latencyMsMin: 2,
  jitterMs: 3,
  tail: 0,
  tailFactor: 1,
  loss: 0,
  duplicate: 0,
  replay: 0,
  reorder: 0,
  framesMax: 100_000,
};
const TIMING: NodeTiming = {
  turnMs: 0.1,
  turnJitterMs: 0.1,
  clientMs: 1,
  timersFirst: false,
  dropsOldFrames: true,
};
const INSTANT_TIMING: NodeTiming = { ...TIMING, turnMs: 0, turnJitterMs: 0, clientMs: 0, isInstant: true };

export function createLinkQuality(
  { loss, delayMs }: Pick<LinkView, 'loss' | 'delayMs'>,
  isInstant = false,
): LinkQuality {
  if (isInstant) return { ...QUALITY, loss, latencyMsMin: delayMs, jitterMs: 0 };
  return { ...QUALITY, loss, latencyMsMin: QUALITY.latencyMsMin + delayMs };
}

/** The simulated faults for each disk state that the user can choose. */
export const DISKS: Readonly<Record<Hardware['disk'], DiskState>> = {
  healthy: HEALTHY_DISK,
  slow: { ...HEALTHY_DISK, syncMs: SLOW_SYNC_MS },
  full: { ...HEALTHY_DISK, freeBytes: 0 },
  failing: {
    ...HEALTHY_DISK,
    faults: [{ atCall: 1, kind: 'sync', fault: { kind: 'error', errno: 'EIO' } }],
  },
};

/**
 * The number of writes that nodes keep, which covers a few minutes of load. It is small because all nodes share the memory of one
 * process.
 */
const KEPT_WRITES = 5000;
/**
 * By default etcd never compacts by itself, and tests rely on that. So the test server compacts only to bound its memory. The limit
 * is far below etcd's quota, because one process holds each byte many times: in the store, the log and the snapshot of every node.
 */
const TEST_SERVER_HISTORY = { historyRevisions: Number.MAX_SAFE_INTEGER, historyBytesMax: 64 * 2 ** 20 };
/** An upper bound on how often a node starts in one run. */
const BOOTS_MAX = 1_000_000;
/**
 * The distance between the election timeouts of eager nodes, and the width of the range of each, as fractions of the shortest
 * timeout. The gap between two ranges is longer than a heartbeat interval, so the order holds even if a node misses the last heartbeat.
 */
const EAGER_STEP = 0.3;
const EAGER_SPREAD = 0.05;

/** Gives each eager node a range of election timeouts of its own. The range of all other nodes follows the last of these. */
function orderTimeouts(eager: readonly number[], id: number): Partial<RaftConfig> {
  if (eager.length === 0) return {};
  const rank = eager.indexOf(id) + 1;
  if (rank === 0) return { timeoutOffset: (eager.length + 1) * EAGER_STEP };
  return { timeoutOffset: rank * EAGER_STEP, timeoutSpread: EAGER_SPREAD };
}

/** Derives the seed of all randomness in a run, including that of its disks. */
export function deriveRunSeed(seed: number): string {
  return `demo/${seed}`;
}

/** Builds the options of the scheduler. The same settings always give the same run. */
export function buildSchedulerOptions(settings: RunSettings): SchedulerOptions {
  const {
    seed,
    nodes,
    founders,
    cluster,
    engine,
    run,
    eager,
    broken,
    singleEntries,
    extensions = EXTENSIONS,
    quiesceAfterMs = 0,
    isInstant = false,
  } = settings;
  return {
    nodes,
    plan: {
      voters: founders,
      seed: deriveRunSeed(seed),
      raft: {
        electionMs: ELECTION_MS,
        // 100 ms is etcd's default. While a node is down the others never quiesce, so heartbeats are the whole cost of an idle
        // server or of a jump in time.
        heartbeatMs: isInstant ? 100 : 50,
        quiesceAfterMs,
        noop: settings.omitsNoop !== true,
        preVote: extensions.includes('pre-vote'),
        checkQuorum: extensions.includes('check-quorum'),
        stickiness: extensions.includes('stickiness'),
        // The first entry of a message may exceed the limit, so each message has one.
        ...(singleEntries === true ? { appendBytesMax: 1 } : {}),
      },
      cluster,
      requestTimeoutMs: 10_000,
      snapshotEntries: KEPT_WRITES,
      trailingEntries: 1000,
      segmentBytesMax: 1024 * 1024,
      ...(isInstant ? TEST_SERVER_HISTORY : { historyRevisions: KEPT_WRITES }),
      reserveBytes: 0,
      storage: { kind: engine },
      broken,
    },
    tuneNode: (id) => orderTimeouts(eager, id),
    pace: isInstant ? INSTANT_TIMING : TIMING,
    quality: createLinkQuality({ loss: 0, delayMs: 0 }, isInstant),
    earlierBoots: (run - 1) * BOOTS_MAX,
  };
}

type SelectableSettings = Pick<
  RunSettings,
  'seed' | 'eager' | 'broken' | 'singleEntries' | 'omitsNoop' | 'extensions'
>;

/** Copies only those settings that a lesson or a shared run may choose. */
export function pickSelectableSettings(
  from: Pick<SelectableSettings, 'seed'> & Partial<SelectableSettings>,
): SelectableSettings {
  const { seed, eager = [], broken, singleEntries, omitsNoop, extensions } = from;
  return { seed, eager, broken, singleEntries, omitsNoop, extensions };
}
