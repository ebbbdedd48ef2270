/**
 * Draws the plan of a run from its seed: its size, all settings, the kinds of disturbances (swarm testing, Groce and others 2012) and
 * their times. Only the details of a disturbance are drawn later, from a random stream of its own.
 */
import { at } from '../../../lib/assert.ts';
import { Random } from '../../../lib/random.ts';
import type { RaftOptions } from '../../../raft/config.ts';
import { clockSpread } from '../../engine/clock.ts';
import type { Planned } from '../fault-schedule.ts';
import { drawTimeoutOffsets } from '../generate.ts';
import type { SyncSpeed } from './replica.ts';

/** Disturbances that last for the whole run. */
const LASTING_FAULTS = [
  'losing links',
  'doubling links',
  'slow links',
  'slow disks',
  'uneven clocks',
  'lowered hints',
  'late timers',
  'late reports',
] as const;

/** Disturbances that end after a while. */
const PASSING_FAULTS = [
  'crash',
  'crash all',
  'trap',
  'partition',
  'mute',
  'lose',
  'double',
  'delay',
  'hold',
  'replay',
  'slow disk',
  'stuck disk',
  'failing disk',
  'pause',
  'clock',
  'compact',
  'campaign',
  'unreachable',
  'hints',
  'burst',
  'shape',
  'echo',
  'members',
  'transfer',
] as const;

/** In some runs members change all the time, together with a few of these. */
const WITH_TURNOVER = [
  'crash',
  'trap',
  'partition',
  'hold',
  'mute',
  'slow disk',
  'compact',
  'campaign',
  'pause',
] as const;
/** Length of such a run in election timeouts: many short ones find more. */
const TURNOVER_UNITS = 40;

/** Additional disturbances with real logs. */
const WITH_REAL_LOG = [
  'crash',
  'crash',
  'crash all',
  'full disk',
  'full disk',
  'early snapshot',
  'compact',
] as const;

export type DisturbanceKind =
  | (typeof LASTING_FAULTS)[number]
  | (typeof PASSING_FAULTS)[number]
  | (typeof WITH_REAL_LOG)[number]
  | 'turnover';

/** Settings of the cores; others have their defaults. */
export type Tuning = NonNullable<RaftOptions['config']> & {
  readonly electionMs: number;
  readonly heartbeatMs: number;
  readonly leaseDrift: number;
  readonly storageStallMs: number;
};

/** The plan of a run. Times are in milliseconds. */
export interface CorePlan {
  readonly seed: number;
  /** Seeds all random streams of the run. */
  readonly name: string;
  /** Number of nodes. The first `voters` are voters from the beginning; the others wait to be added. */
  readonly nodes: number;
  readonly voters: number;
  readonly raft: Tuning;
  /** See `RaftConfig.timeoutOffset`: one for each node. */
  readonly timeoutOffsets: readonly number[];
  /** Largest deviation of a clock's rate from 1. */
  readonly clockSpread: number;
  /** Entries between two snapshots of a node; Infinity for none. */
  readonly snapshotEntries: number;
  /** Entries before a snapshot's position that stay in the log. */
  readonly snapshotKeeps: number;
  /** How long inputs may be collected for a turn; 0: each input has its own turn. */
  readonly turnMs: number;
  /** Links keep the order of messages. */
  readonly isOrdered: boolean;
  readonly linkMinMs: number;
  readonly linkSpanMs: number;
  readonly sync: SyncSpeed;
  /** The segment size of the real log; undefined: run on the model of the log. */
  readonly segmentBytesMax?: number;
  /** Longest transfer of a snapshot, and the probability that it fails. */
  readonly transferMs: number;
  readonly transferFailure: number;
  readonly clients: number;
  /** Mean pause of a client between two requests. */
  readonly thinkMs: number;
  readonly readShare: number;
  readonly payloadBytesMax: number;
  /** Probability that a new leader gets a request at once. */
  readonly eagerness: number;
  /** Probability that a request goes to any node that acts as leader, even a deposed one, instead of the newest leader. */
  readonly stubbornness: number;
  readonly safetyMs: number;
  readonly disturbances: readonly Planned<DisturbanceKind>[];
}

/** Duration of the first part of a run, with disturbances; healing follows. */
const SAFETY_MS = 28_000;
const DISTURBANCES_MAX = 200;
/** Interval between two shapes in election timeouts: most have ended by then. */
const SHAPE_UNITS = 2.5;

/** The plan of a seed with the real log, with more writes to the disk. */
export function planLog(seed: number): CorePlan {
  const plan = planCore(seed, `log/${seed}`);
  const { name, raft, safetyMs } = plan;
  const random = new Random(`${name}/disks`);
  const disturbances = [...plan.disturbances];
  const gapMs = raft.electionMs * random.pick([1, 3, 6]);
  for (let atMs = raft.electionMs; atMs < safetyMs; atMs += gapMs * 2 * random.ratio())
    disturbances.push({ number: disturbances.length + 1, atMs, kind: random.pick(WITH_REAL_LOG) });
  return {
    ...plan,
    segmentBytesMax: random.pick([60, 200, 1000, 4000]),
    snapshotEntries: random.pick([Infinity, 1, 3, 10, 40]),
    turnMs: random.chance(0.3) ? plan.turnMs : random.ratio() * random.pick([5, 50]),
    disturbances,
  };
}

/** The plan of a seed. @param name seeds all random streams of the run */
export function planCore(seed: number, name = `core/${seed}`): CorePlan {
  const random = new Random(name);
  const turnover = new Random(`${name}/turnover`);
  const hasTurnover = turnover.chance(0.15);
  const many = random.pick([1, 2, 3, 3, 3, 3, 3, 3, 4, 4, 4, 5, 5, 5, 5, 5, 5, 6, 7, 7]);
  // In the first configuration of every log, a founder that started alone is a majority by itself.
  const voters = hasTurnover && turnover.chance(0.6) ? 1 : many;
  const few = random.chance(0.6) ? voters : Math.min(8, voters + random.int(1, 3));
  const nodes = hasTurnover ? Math.min(8, voters + 3) : few;
  const isOrdered = random.chance(0.5);
  const drawn = drawRaft(random, nodes, isOrdered);
  // New members get the log entry by entry, so that they can be stopped at each.
  const raft = hasTurnover
    ? { ...drawn, appendBytesMax: 1, inflightMessagesMax: turnover.pick([1, 1, 8]) }
    : drawn;
  const isFast = random.chance(0.4);
  const linkMinMs = isFast ? 0.1 + random.ratio() : random.ratio() * 5;
  const linkSpanMs = isFast ? random.ratio() * 2 : random.ratio() * random.pick([5, 20, raft.electionMs / 2]);
  return {
    seed,
    name,
    nodes,
    voters,
    raft,
    timeoutOffsets: drawTimeoutOffsets(random, nodes, 0.85),
    clockSpread: clockSpread(raft.leaseDrift),
    snapshotEntries: random.pick([Infinity, Infinity, 1, 3, 10, 40, 150]),
    snapshotKeeps: random.pick([0, 0, 2, 20]),
    turnMs: random.chance(0.7) ? 0 : random.ratio() * random.pick([2, 10]),
    isOrdered,
    linkMinMs,
    linkSpanMs,
    sync: drawSync(random, raft.electionMs),
    transferMs: random.ratio() * random.pick([10, 100, raft.electionMs * 4]),
    transferFailure: random.chance(0.5) ? 0 : random.ratio() * 0.5,
    clients: random.int(1, 5),
    thinkMs: random.pick([100, 300, 300, 700, 700, 1800]),
    readShare: random.pick([0.1, 0.3, 0.3, 0.6]),
    payloadBytesMax: random.pick([4, 20, 20, 300]),
    eagerness: random.chance(0.5) ? 0 : random.ratio(),
    stubbornness: random.ratio(),
    safetyMs: hasTurnover ? TURNOVER_UNITS * raft.electionMs : SAFETY_MS,
    disturbances: hasTurnover
      ? drawTurnover(turnover, raft.electionMs)
      : drawDisturbances(random.fork('disturbances'), raft.electionMs, nodes > 1),
  };
}

function drawRaft(random: Random, nodes: number, isOrdered: boolean): Tuning {
  // Many nodes with short heartbeats take long and find no more bugs.
  const shortestMs = 14 * nodes;
  const electionMs = Math.max(shortestMs, random.int(200, 900) * random.pick([0.5, 1, 1, 1, 2]));
  const ratio = random.chance(0.1) ? random.pick([2, 2.1, 30]) : 2.5 + random.ratio() * 4;
  const isNarrow = random.chance(0.6);
  const leaseReads = random.chance(0.4);
  const appendBytesMax = isNarrow ? random.pick([1, 1, 60, 200, 1000]) : 1_048_576;
  return {
    electionMs,
    heartbeatMs: Math.min(electionMs / 2, Math.max(shortestMs / 2, electionMs / ratio)),
    appendBytesMax,
    // If messages are reordered, a large window of small appends is sent again and again.
    inflightMessagesMax: isNarrow ? random.pick(isOrdered ? [1, 2, 4, 256] : [1, 2, 4, 8]) : 256,
    inflightBytesMax: isNarrow ? random.pick([1, 100, 1000, 8_388_608]) : 8_388_608,
    uncommittedBytesMax: random.chance(0.2) ? random.pick([1, 100, 500]) : 67_108_864,
    leaseReads,
    leaseDrift: random.pick([0.1, 0.1, 0.3, 0.5]),
    quiesceAfterMs: leaseReads || random.chance(0.8) ? 0 : electionMs * (0.2 + 3 * random.ratio()),
    storageStallMs: electionMs * random.pick([0.3, 2, 2, 2, 100]),
  };
}

function drawSync(random: Random, electionMs: number): SyncSpeed {
  if (random.chance(0.35)) return { minMs: 0, spanMs: 0 };
  return { minMs: random.ratio() * 2, spanMs: random.ratio() * random.pick([1, 5, 20, electionMs / 4]) };
}

/** Draws which kinds occur, their probabilities and times. */
function drawDisturbances(
  random: Random,
  electionMs: number,
  hasMembers: boolean,
): readonly Planned<DisturbanceKind>[] {
  const planned: Planned<DisturbanceKind>[] = [];
  const isShapesOnly = random.chance(0.4);
  for (const kind of LASTING_FAULTS) {
    if (random.chance(isShapesOnly ? 0.15 : 0.35))
      planned.push({ number: planned.length + 1, atMs: 0, kind });
  }
  if (isShapesOnly) return [...planned, ...drawShapes(random, electionMs, planned.length)];
  const weights = PASSING_FAULTS.map((kind) =>
    random.chance(kind === 'shape' ? 0.25 : 0.5) || (kind === 'members' && !hasMembers)
      ? 0
      : (kind === 'shape' ? 3 : 1) * (0.1 + random.ratio()),
  );
  const total = weights.reduce((sum, weight) => sum + weight, 0);
  const gapMs = electionMs * random.pick([0.7, 1.5, 3, 6]);
  if (total === 0) return planned;
  let atMs = electionMs * (1 + 3 * random.ratio());
  while (atMs < SAFETY_MS && planned.length < DISTURBANCES_MAX) {
    let left = random.ratio() * total;
    let i = 0;
    for (; i < weights.length - 1; i++) {
      left -= at(weights, i);
      if (left < 0) break;
    }
    planned.push({ number: planned.length + 1, atMs, kind: at(PASSING_FAULTS, i) });
    atMs += gapMs * 2 * random.ratio();
  }
  return planned;
}

/** Plans only shapes, one after the other. */
function drawShapes(random: Random, electionMs: number, before: number): readonly Planned<DisturbanceKind>[] {
  const planned: Planned<DisturbanceKind>[] = [];
  let atMs = electionMs * (1 + 3 * random.ratio());
  while (atMs < SAFETY_MS && planned.length < DISTURBANCES_MAX) {
    planned.push({ number: before + planned.length + 1, atMs, kind: 'shape' });
    atMs += electionMs * SHAPE_UNITS * (1 + random.ratio());
  }
  return planned;
}

function drawTurnover(random: Random, electionMs: number): readonly Planned<DisturbanceKind>[] {
  const planned: Planned<DisturbanceKind>[] = [];
  const gapMs = electionMs * random.pick([0.3, 1, 2]);
  let atMs = 2 * electionMs;
  while (atMs < TURNOVER_UNITS * electionMs) {
    const kind = random.chance(0.4) ? random.pick(WITH_TURNOVER) : 'turnover';
    planned.push({ number: planned.length + 1, atMs, kind });
    atMs += gapMs * 3 * random.ratio() ** 2;
  }
  return planned;
}
