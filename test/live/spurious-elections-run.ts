/**
 * Counts elections where there should be none: while the cluster is idle, at full load, and while followers are frozen.
 */

import { mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterHandle } from '../../src/cluster/api.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import { defined } from '../../src/lib/assert.ts';
import { Ledger } from './ledger.ts';
import { Writers, checkLedger } from './writers.ts';

export interface ElectionCountOptions {
  /** The total duration of the three phases. */
  readonly seconds: number;
  readonly nodes: number;
  /** The number of writes in flight during the second phase. */
  readonly inflight: number;
  readonly seed: number;
}

/** The measurements of one phase. */
export interface PhaseResult {
  readonly name: string;
  readonly seconds: number;
  /** The number of new terms. It must be 0. */
  readonly elections: number;
  /**
   * The number of times that a follower started a pre-vote. A failed pre-vote is harmless, but shows that a follower
   * timed out.
   */
  readonly preVotes: number;
  /** The number of writes that were acknowledged. */
  readonly acknowledged: number;
  /** The longest stall of this process's event loop, which shows how overloaded the machine was. */
  readonly stallMsMax: number;
  /** The longest duration of a small write and sync outside the cluster, which shows how busy the disk was. */
  readonly syncMsMax: number;
}

export interface ElectionCountResult {
  readonly phases: readonly PhaseResult[];
  readonly violations: readonly string[];
}

const FREEZE_MS = 1000;
const PROBE_INTERVAL_MS = 10;
/** The number of writes in flight during the phase in which followers freeze. */
const LIGHT_LOAD_WRITES = 16;

/**
 * Runs all three phases. `log` receives a line after each phase, and the events of a phase with elections or pre-votes.
 */
export async function countElections(
  options: ElectionCountOptions,
  log: (line: string) => void,
): Promise<ElectionCountResult> {
  const cluster = await Cluster.start({ nodes: options.nodes, seed: options.seed });
  const ledger = new Ledger();
  const phases: PhaseResult[] = [];
  const violations: string[] = [];
  const runPhase = async (name: string, inflight: number, shouldFreeze: boolean): Promise<void> => {
    const writers =
      inflight === 0
        ? undefined
        : new Writers({
            ledger,
            clients: [cluster.client()],
            seed: `${options.seed}/${name}`,
            concurrency: inflight,
          });
    const phase = await measurePhase({ cluster, ledger, name, seconds: options.seconds / 3, shouldFreeze }, log);
    await writers?.stop();
    violations.push(...(writers?.violations ?? []));
    phases.push(phase);
  };
  try {
    await cluster.leader();
    await runPhase('idle', 0, false);
    await runPhase('full load', options.inflight, false);
    await runPhase('freezing followers', LIGHT_LOAD_WRITES, true);
    violations.push(...(await checkLedger(cluster.client(), ledger)));
    return { phases, violations };
  } finally {
    await cluster.stop();
  }
}

async function measurePhase(
  phase: {
    readonly cluster: ClusterHandle;
    readonly ledger: Ledger;
    readonly name: string;
    readonly seconds: number;
    readonly shouldFreeze: boolean;
  },
  log: (line: string) => void,
): Promise<PhaseResult> {
  const { cluster, ledger, name, seconds } = phase;
  const initial = { term: cluster.view().term, acknowledged: ledger.totals.acknowledged };
  const phaseStartMs = cluster.view().atMs;
  const events: string[] = [];
  let preVotes = 0;
  const stopListening = cluster.onEvent(({ atMs, node, level, kind, text }) => {
    if (atMs < phaseStartMs || level > 1) return;
    if (kind === 'role' && text.includes('follower ⇒ pre-vote')) preVotes += 1;
    events.push(`${Math.round(atMs)} ms n${node} ${text}`);
  });
  const stopMeasuringStalls = measureEventLoopStalls();
  const stopMeasuringSyncs = await measureDiskSyncs();
  const deadlineMs = performance.now() + seconds * 1000;
  for (let round = 0; performance.now() < deadlineMs; round++) {
    await (phase.shouldFreeze ? freezeFollower(cluster, round) : sleep(200));
  }
  stopListening();
  const result: PhaseResult = {
    name,
    seconds: Math.round(seconds),
    elections: cluster.view().term - initial.term,
    preVotes,
    acknowledged: ledger.totals.acknowledged - initial.acknowledged,
    stallMsMax: stopMeasuringStalls(),
    syncMsMax: await stopMeasuringSyncs(),
  };
  log(
    `${name}: ${result.elections} elections, ${preVotes} pre-votes in ${result.seconds} s, ` +
      `${result.acknowledged} writes acknowledged, longest stall of this thread ${result.stallMsMax} ms, ` +
      `longest sync ${result.syncMsMax} ms`,
  );
  if (result.elections > 0 || preVotes > 0) for (const line of events) log(`  ${line}`);
  return result;
}

/** Freezes the next follower for a second, and gives it a second to recover. */
async function freezeFollower(cluster: ClusterHandle, round: number): Promise<void> {
  const leader = await cluster.leader();
  const followers = cluster.nodes.filter((node) => node !== leader);
  const follower = defined(followers[round % followers.length], 'a follower');
  follower.freeze();
  await sleep(FREEZE_MS);
  follower.thaw();
  await sleep(FREEZE_MS);
}

/** Measures event loop stalls. The returned function stops measuring and gives the longest stall. */
function measureEventLoopStalls(): () => number {
  let lastMs = performance.now();
  let longestMs = 0;
  const timer = setInterval(() => {
    const nowMs = performance.now();
    longestMs = Math.max(longestMs, nowMs - lastMs - PROBE_INTERVAL_MS);
    lastMs = nowMs;
  }, PROBE_INTERVAL_MS);
  return () => {
    clearInterval(timer);
    return Math.round(longestMs);
  };
}

/** Syncs a small file in a loop. The returned function stops the loop and returns the duration of the slowest sync. */
async function measureDiskSyncs(): Promise<() => Promise<number>> {
  const dir = await mkdtemp(join(tmpdir(), 'oxide-kv-sync-'));
  const file = await open(join(dir, 'probe'), 'w');
  let longestMs = 0;
  const stopController = new AbortController();
  const probeLoop = (async () => {
    while (!stopController.signal.aborted) {
      const startMs = performance.now();
      await file.write('x');
      await file.datasync();
      longestMs = Math.max(longestMs, performance.now() - startMs);
      await sleep(PROBE_INTERVAL_MS);
    }
  })();
  return async () => {
    stopController.abort();
    await probeLoop;
    await file.close();
    await rm(dir, { recursive: true });
    return Math.round(longestMs);
  };
}
