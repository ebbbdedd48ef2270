/** Repeatedly crashes the leader under load, and measures the time until a client's next acknowledged write. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterHandle } from '../../src/cluster/api.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import { Ledger } from './ledger.ts';
import { type Percentiles, computePercentiles } from './report.ts';
import { Writers, checkLedger } from './writers.ts';

export interface FailoverOptions {
  readonly rounds: number;
  readonly nodes: number;
  /** The number of writes in flight at any time. */
  readonly inflight: number;
  readonly seed: number;
}

export interface FailoverResult {
  readonly rounds: number;
  /** The time from the call of `crash()` to the next acknowledged write. */
  readonly failoverMs: Percentiles;
  /**
   * The part of `failoverMs` that is spent waiting for the leader's thread to exit. It is reported separately because
   * it measures `Worker.terminate()`, not Raft.
   */
  readonly terminateMs: Percentiles;
  /** Descriptions of the writes that were lost or applied twice. The list must be empty. */
  readonly violations: readonly string[];
  /** The number of acknowledged writes. */
  readonly acknowledged: number;
}

/** The pause between two rounds, so that a round does not measure the effects of the previous one. */
const SETTLE_MS = 500;
/** A node that is at most this many entries behind the leader counts as caught up. */
const LAG_ENTRIES_MAX = 1000;
const CATCH_UP_MS_MAX = 20_000;
const SLOW_FAILOVER_MS = 1000;
const EVENTS_MAX = 40;

/** Runs all rounds. `log` receives a line after each round, and the events of slow rounds. */
export async function measureFailover(options: FailoverOptions, log: (line: string) => void): Promise<FailoverResult> {
  const cluster = await Cluster.start({ nodes: options.nodes, seed: options.seed });
  const ledger = new Ledger();
  const failoverTimesMs: number[] = [];
  const terminateTimesMs: number[] = [];
  const getRecentEvents = trackRecentEvents(cluster);
  try {
    await cluster.leader();
    const clients = [cluster.client()];
    const writers = new Writers({ ledger, clients, seed: String(options.seed), concurrency: options.inflight });
    for (let round = 1; round <= options.rounds; round++) {
      const { failoverMs, terminateMs } = await crashLeader(cluster, writers);
      failoverTimesMs.push(failoverMs);
      terminateTimesMs.push(terminateMs);
      log(
        `round ${round}: ${Math.round(failoverMs)} ms, including ${Math.round(terminateMs)} ms for the thread to exit`,
      );
      if (failoverMs > SLOW_FAILOVER_MS) for (const line of getRecentEvents()) log(`  ${line}`);
    }
    await writers.stop();
    const reader = cluster.client();
    const violations = [...writers.violations, ...(await checkLedger(reader, ledger))];
    return {
      rounds: options.rounds,
      failoverMs: computePercentiles(failoverTimesMs),
      terminateMs: computePercentiles(terminateTimesMs),
      violations,
      acknowledged: ledger.totals.acknowledged,
    };
  } finally {
    await cluster.stop();
  }
}

async function crashLeader(
  cluster: ClusterHandle,
  writers: Writers,
): Promise<{ readonly failoverMs: number; readonly terminateMs: number }> {
  await writers.waitForAcknowledgement();
  await sleep(SETTLE_MS);
  const leader = await cluster.leader();
  const startedMs = performance.now();
  await leader.crash();
  const terminateMs = performance.now() - startedMs;
  // The crashed node can no longer respond, so the next acknowledgment comes from a new leader.
  await writers.waitForAcknowledgement();
  const failoverMs = performance.now() - startedMs;
  await leader.restart();
  await waitForCatchUp(cluster, leader.id);
  return { failoverMs, terminateMs };
}

/** Resolves when the node has caught up with the leader. */
async function waitForCatchUp(cluster: ClusterHandle, id: number): Promise<void> {
  const deadlineMs = performance.now() + CATCH_UP_MS_MAX;
  for (;;) {
    const { nodes, leader } = cluster.view();
    const nodeRaft = nodes[id - 1]?.status?.raft;
    const leaderRaft = nodes[leader - 1]?.status?.raft;
    // The view shows the status from before the crash until the restarted node reports a new one. The old status can be
    // recognized by its older term.
    const isStatusCurrent = nodeRaft !== undefined && nodeRaft.term === leaderRaft?.term;
    if (isStatusCurrent && nodeRaft.applied > leaderRaft.applied - LAG_ENTRIES_MAX) return;
    if (performance.now() > deadlineMs) throw new Error(`Node ${id} has not caught up within ${CATCH_UP_MS_MAX} ms`);
    await sleep(50);
  }
}

/**
 * Records the latest elections, crashes and restarts (event levels 0 and 1). Returns a function that lists them as
 * lines.
 */
function trackRecentEvents(cluster: ClusterHandle): () => readonly string[] {
  let lines: string[] = [];
  cluster.onEvent(({ atMs, node, level, text }) => {
    if (level <= 1) lines = [...lines, `${Math.round(atMs)} ms n${node} ${text}`].slice(-EVENTS_MAX);
  });
  return () => lines;
}
