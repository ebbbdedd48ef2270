/**
 * Grows a cluster under load, shrinks it again, replaces every node including the leader, and transfers leadership. It
 * measures the longest time without an acknowledged write around each change, and checks for lost writes at the end.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterHandle } from '../../src/cluster/api.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import { Ledger } from './ledger.ts';
import { type Percentiles, computePercentiles } from './report.ts';
import { Writers, checkLedger } from './writers.ts';

export interface MembersOptions {
  /** The number of times that the whole sequence of changes runs. */
  readonly rounds: number;
  /** The initial number of nodes. The cluster grows by two. */
  readonly nodes: number;
  /** The number of writes in flight at any time. */
  readonly inflight: number;
  /** The number of entries between two snapshots. With a small number, new nodes start from a snapshot. */
  readonly snapshotEntries: number;
  readonly seed: number;
}

export interface MeasuredChange {
  /** A description of the change, such as `add a node`. */
  readonly description: string;
  /** The duration of the call that makes the change. */
  readonly durationMs: number;
  /**
   * The longest time without an acknowledged write, measured from `PAUSE_MS` before the change until `PAUSE_MS` after
   * it.
   */
  readonly gapMs: number;
}

export interface MembersResult {
  readonly changes: readonly MeasuredChange[];
  /** The percentiles of `MeasuredChange.gapMs` over all changes. */
  readonly gapMs: Percentiles;
  readonly durationMs: Percentiles;
  /** The minimum election timeout, which a gap should not exceed. */
  readonly electionMs: number;
  /** Descriptions of the writes that were lost or applied twice. The list must be empty. */
  readonly violations: readonly string[];
  /** The number of acknowledged writes. */
  readonly acknowledged: number;
  /** The number of writes whose outcome is unknown. */
  readonly unknown: number;
  /** The final members, which include none of the initial ones. */
  readonly finalMembers: readonly number[];
}

const ELECTION_MS = 250;
/** The pause before and after each change. It is included in the measurement of gaps. */
const PAUSE_MS = 400;

/** Runs all rounds. `log` receives a line after each change. */
export async function measureMemberChanges(
  options: MembersOptions,
  log: (line: string) => void,
): Promise<MembersResult> {
  const { nodes, seed, snapshotEntries, inflight } = options;
  const cluster = await Cluster.start({ nodes, seed, snapshotEntries, electionMs: ELECTION_MS });
  const ledger = new Ledger();
  const gapTimer = new GapTimer();
  try {
    await cluster.leader();
    const clients = [cluster.client(), cluster.client()];
    const writers = new Writers({
      ledger,
      clients,
      seed: String(seed),
      concurrency: Math.ceil(inflight / clients.length),
      onAcknowledged: () => gapTimer.recordWrite(),
    });
    await writers.waitForAcknowledgement();
    const changes: MeasuredChange[] = [];
    for (let round = 0; round < options.rounds; round++) {
      for (const step of generateSteps(cluster)) {
        const change = await measureChange(step, gapTimer);
        changes.push(change);
        log(`${change.description}: ${Math.round(change.durationMs)} ms, longest gap ${Math.round(change.gapMs)} ms`);
      }
    }
    await writers.stop();
    const reader = cluster.client();
    const violations = [...writers.violations, ...(await checkLedger(reader, ledger))];
    return {
      changes,
      gapMs: computePercentiles(changes.map((change) => change.gapMs)),
      durationMs: computePercentiles(changes.map((change) => change.durationMs)),
      electionMs: ELECTION_MS,
      violations,
      acknowledged: ledger.totals.acknowledged,
      unknown: ledger.totals.unknown,
      finalMembers: cluster.nodes.map((node) => node.id),
    };
  } finally {
    await cluster.stop();
  }
}

interface Step {
  readonly description: string;
  readonly run: () => Promise<unknown>;
}

/** Yields the changes of one round. Each step is chosen after the previous one has run. */
function* generateSteps(cluster: ClusterHandle): IterableIterator<Step> {
  const initialMembers = cluster.nodes.map((node) => node.id);
  for (let i = 0; i < 2; i++) yield { description: 'add a node', run: () => cluster.addNode() };
  yield { description: 'remove the leader', run: () => removeLeader(cluster) };
  const follower = cluster.nodes.findLast((node) => node.id !== cluster.view().leader);
  const id = follower?.id ?? 0;
  yield { description: `remove n${id}, a follower`, run: () => cluster.removeNode(id, { keepData: false }) };
  for (const memberId of initialMembers) {
    if (!cluster.nodes.some((node) => node.id === memberId)) continue;
    const role = cluster.view().leader === memberId ? 'the leader' : 'a follower';
    yield {
      description: `replace n${memberId}, ${role}`,
      run: () => cluster.replaceNode(memberId, { keepData: false }),
    };
  }
  for (const node of cluster.nodes) {
    if (node.id !== cluster.view().leader) {
      yield { description: `transfer leadership to n${node.id}`, run: () => cluster.transferLeader(node.id) };
    }
  }
}

async function removeLeader(cluster: ClusterHandle): Promise<void> {
  const leader = await cluster.leader();
  await cluster.removeNode(leader.id, { keepData: false });
}

async function measureChange(step: Step, gapTimer: GapTimer): Promise<MeasuredChange> {
  gapTimer.begin();
  await sleep(PAUSE_MS);
  const startedMs = performance.now();
  await step.run();
  const durationMs = performance.now() - startedMs;
  await sleep(PAUSE_MS);
  return { description: step.description, durationMs, gapMs: gapTimer.end() };
}

/** Measures the longest time between two acknowledged writes. */
class GapTimer {
  #lastWriteMs = 0;
  #longestMs = 0;

  recordWrite(): void {
    this.#updateLongest();
    this.#lastWriteMs = performance.now();
  }

  begin(): void {
    this.#lastWriteMs = performance.now();
    this.#longestMs = 0;
  }

  /** Returns the longest gap since {@link begin}, including the current one. */
  end(): number {
    this.#updateLongest();
    return this.#longestMs;
  }

  #updateLongest(): void {
    this.#longestMs = Math.max(this.#longestMs, performance.now() - this.#lastWriteMs);
  }
}
