/**
 * Loads many keys into three nodes that run on worker threads. Then it times the restart of the whole cluster, of one node, and
 * of a follower that has missed so many entries that it needs a snapshot.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { join } from 'node:path';
import type { ClusterHandle, ClusterOptions } from '../../src/cluster/api.ts';
import type { ClusterClient } from '../../src/client/api.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import type { EngineKind } from '../../src/storage/version-engine.ts';
import { computeMemoryLimitMiB, measureDirectoryBytes } from './load-engine.ts';
import { KeyValueGenerator } from './load-keys.ts';
import { type MemoryReport, ResidentMemorySampler } from './resident-memory.ts';

export interface ClusterLoadOptions {
  readonly engine: EngineKind;
  readonly keys: number;
  readonly valueBytes: number;
  readonly inFlight: number;
  /** The election timeout should be long on a shared machine, where a thread may not run for a while. */
  readonly electionMs: number;
  /** This must be small enough that a follower which was down needs a snapshot. */
  readonly snapshotEntries: number;
  /**
   * The offered load, in puts per second, while a follower catches up. With 0, each client sends its next put as soon as it gets
   * a response.
   */
  readonly offeredPutsPerSecond: number;
  readonly directory: string;
}

export interface ClusterLoadResult extends MemoryReport {
  readonly putsPerSecond: number;
  readonly elections: number;
  readonly diskMiB: number;
  /** The time from starting the threads until the last key has been read through a new leader. */
  readonly restartMs: number;
  /** The recovery events that the nodes reported. */
  readonly recoveryEvents: readonly string[];
  /** The limit for the resident memory of the process. */
  readonly memoryLimitMiB: number;
}

export interface RestartResult extends MemoryReport {
  readonly dataMiB: number;
  readonly putsPerSecond: number;
  /** The time from restarting a follower until the follower is running. */
  readonly followerStartupMs: number;
  /** The time from restarting a follower until the follower has applied all committed entries. */
  readonly followerUpToDateMs: number;
  /**
   * The time that a follower needs to apply all entries that were committed before its restart, after it was down while every key
   * was written again.
   */
  readonly catchUpSeconds: number;
  /** The snapshot events of the catch-up. The list is empty if the follower caught up from the log. */
  readonly snapshotEvents: readonly string[];
  /** The rate before the catch-up, while two nodes run and the third is down. */
  readonly putsPerSecondBefore: number;
  readonly putsPerSecondDuring: number;
  /** The rate after the catch-up. All three nodes are running again, so the machine has more work than before the catch-up. */
  readonly putsPerSecondAfter: number;
  /** The rate during the catch-up, divided by the rate before it. */
  readonly duringToBeforeRatio: number;
  /** The rate during the catch-up, divided by the rate after it. This isolates the cost of the catch-up itself. */
  readonly duringToAfterRatio: number;
  readonly elections: number;
}

type ClusterSettings = ClusterOptions & { readonly dataDir: string };

const NODES = 3;
/** The memory of a node's thread apart from its engine: the heap, the frames in flight, and the newest log entries. */
const THREAD_MIB = 120;
const POLL_MS = 20;
const CATCH_UP_MS_MAX = 600_000;
/** The duration of the rate measurement before the catch-up. */
const MEASURE_BEFORE_MS = 30_000;
const WARM_UP_MS = 2_000;
/**
 * The rate after the catch-up is measured for as long as the catch-up took, up to this limit, so that compactions affect both
 * rates alike.
 */
const MEASURE_AFTER_MS_MAX = 180_000;

/**
 * When the writers fall behind the rate limit, they send the overdue puts at once. Puts that are overdue by more than this are
 * not made up for.
 */
const BACKLOG_MS_MAX = 1000;

/**
 * Puts keys in a closed loop. Each of the `inFlight` writers sends its next put when the previous one has a response. If a rate
 * limit is set, the writer also waits until the next put is due.
 */
class Writers {
  readonly #client: ClusterClient;
  readonly #keys: KeyValueGenerator;
  readonly #inFlight: number;
  #nextIndex = 0;
  #acknowledgedCount = 0;
  #endIndex = 0;
  #putsPerSecondMax = Infinity;
  /** The time at which the next put is due. */
  #nextPutMs = 0;

  constructor(client: ClusterClient, keys: KeyValueGenerator, inFlight: number) {
    this.#client = client;
    this.#keys = keys;
    this.#inFlight = inFlight;
  }

  get acknowledgedCount(): number {
    return this.#acknowledgedCount;
  }

  /** Continues until `end` keys have been written in total. After the last key, it begins again with the first. */
  async writeUntil(end: number): Promise<void> {
    this.#endIndex = end;
    await Promise.all(Array.from({ length: this.#inFlight }, () => this.#write()));
  }

  /** Limits the rate to `perSecond` puts from now on. */
  limitRate(perSecond: number): void {
    this.#putsPerSecondMax = perSecond;
    this.#nextPutMs = performance.now();
  }

  /** Ends {@link writeUntil} once the puts in flight have completed. */
  stop(): void {
    this.#endIndex = 0;
  }

  async #write(): Promise<void> {
    while (this.#nextIndex < this.#endIndex) {
      const i = this.#nextIndex++ % this.#keys.count;
      if (this.#putsPerSecondMax < Infinity) await this.#waitUntilDue();
      await this.#client.set(this.#keys.key(i), this.#keys.value(i));
      this.#acknowledgedCount += 1;
    }
  }

  async #waitUntilDue(): Promise<void> {
    const nowMs = performance.now();
    this.#nextPutMs = Math.max(this.#nextPutMs, nowMs - BACKLOG_MS_MAX) + 1000 / this.#putsPerSecondMax;
    if (this.#nextPutMs > nowMs) await sleep(this.#nextPutMs - nowMs);
  }
}

/** Returns the memory limit for a process with three nodes that hold this much data. */
export function computeClusterMemoryLimitMiB(engine: EngineKind, dataBytes: number, keys: number): number {
  return NODES * (THREAD_MIB + computeMemoryLimitMiB(engine, dataBytes, keys));
}

/** Puts all keys, stops the cluster, and starts it again. `log` is called with a progress line every ten seconds. */
export async function loadCluster(
  options: ClusterLoadOptions,
  log: (line: string) => void,
): Promise<ClusterLoadResult> {
  const keys = new KeyValueGenerator(options.keys, options.valueBytes);
  const settings = createSettings(options);
  const sampler = new ResidentMemorySampler(log);
  const { cluster, client } = await startCluster(settings);
  const { term } = cluster.view();
  const writers = new Writers(client, keys, options.inFlight);
  const startedMs = performance.now();
  sampler.start(() => `${writers.acknowledgedCount} keys, ${computeRate(writers.acknowledgedCount, startedMs)}/s`);
  await writers.writeUntil(keys.count);
  const putsPerSecond = computeRate(writers.acknowledgedCount, startedMs);
  const elections = cluster.view().term - term;
  await client.close();
  await cluster.stop();
  const diskMiB = Math.round(measureDirectoryBytes(settings.dataDir) / 2 ** 20);
  const restartedMs = performance.now();
  const restarted = await startCluster(settings);
  const lastValue = await restarted.client.get(keys.key(keys.count - 1));
  const restartMs = Math.round(performance.now() - restartedMs);
  sampler.sample(() => 'serving again');
  sampler.stop();
  const isCorrect = lastValue !== undefined && Buffer.compare(lastValue, keys.value(keys.count - 1)) === 0;
  await restarted.client.close();
  await restarted.cluster.stop();
  if (!isCorrect) throw new Error('The last key does not have the value that was put');
  return {
    putsPerSecond,
    ...sampler.report,
    memoryLimitMiB: computeClusterMemoryLimitMiB(options.engine, keys.count * keys.entryBytes, keys.count),
    elections,
    diskMiB,
    restartMs,
    recoveryEvents: restarted.listEvents('recover'),
  };
}

/**
 * Puts all keys and times the restart of a follower. Then it stops the follower, puts all keys again, and times how long the
 * follower needs to catch up under load.
 */
export async function timeRestarts(options: ClusterLoadOptions, log: (line: string) => void): Promise<RestartResult> {
  const keys = new KeyValueGenerator(options.keys, options.valueBytes);
  const settings = createSettings(options);
  const { cluster, client, listEvents } = await startCluster(settings);
  const sampler = new ResidentMemorySampler(log);
  const writers = new Writers(client, keys, options.inFlight);
  const startedMs = performance.now();
  sampler.start(() => `${writers.acknowledgedCount} keys, ${computeRate(writers.acknowledgedCount, startedMs)}/s`);
  await writers.writeUntil(keys.count);
  const putsPerSecond = computeRate(writers.acknowledgedCount, startedMs);
  const leader = await cluster.leader();
  const follower = (leader.id % NODES) + 1;
  const { term } = cluster.view();

  log('one node restarts');
  await cluster.node(follower).crash();
  const restartedMs = performance.now();
  const commitIndex = getCommitIndex(cluster);
  await cluster.node(follower).restart();
  const followerStartupMs = Math.round(performance.now() - restartedMs);
  await waitUntilApplied(cluster, follower, commitIndex);
  const followerUpToDateMs = Math.round(performance.now() - restartedMs);

  log('one node is down during a second round of puts');
  await cluster.node(follower).crash();
  await writers.writeUntil(2 * keys.count);
  if (options.offeredPutsPerSecond > 0) writers.limitRate(options.offeredPutsPerSecond);
  const load = writers.writeUntil(Infinity);
  await sleep(WARM_UP_MS);
  const putsPerSecondBefore = await measureRate(writers, () => sleep(MEASURE_BEFORE_MS));
  log('the node restarts');
  const stopLogging = cluster.onEvent(({ kind, node, text }) => {
    if (kind === 'snapshot' && text.includes('sends')) log(`n${node} ${text}`);
  });
  const catchUpStartMs = performance.now();
  const putsPerSecondDuring = await measureRate(writers, async () => {
    const targetIndex = getCommitIndex(cluster);
    await cluster.node(follower).restart();
    await waitUntilApplied(cluster, follower, targetIndex);
  });
  const catchUpMs = performance.now() - catchUpStartMs;
  stopLogging();
  log('the node has caught up');
  await sleep(WARM_UP_MS);
  const afterMs = Math.min(catchUpMs, MEASURE_AFTER_MS_MAX);
  const putsPerSecondAfter = await measureRate(writers, () => sleep(afterMs));
  writers.stop();
  await load;
  sampler.stop();
  const elections = cluster.view().term - term;
  await client.close();
  await cluster.stop();
  return {
    dataMiB: Math.round((keys.count * keys.entryBytes) / 2 ** 20),
    putsPerSecond,
    ...sampler.report,
    followerStartupMs,
    followerUpToDateMs,
    catchUpSeconds: Number((catchUpMs / 1000).toFixed(1)),
    snapshotEvents: listEvents('snapshot').filter((text) => text.includes('sends') || text.includes('install')),
    putsPerSecondBefore,
    putsPerSecondDuring,
    putsPerSecondAfter,
    duringToBeforeRatio: Number((putsPerSecondDuring / putsPerSecondBefore).toFixed(2)),
    duringToAfterRatio: Number((putsPerSecondDuring / putsPerSecondAfter).toFixed(2)),
    elections,
  };
}

function createSettings(options: ClusterLoadOptions): ClusterSettings {
  const { engine, electionMs, snapshotEntries, directory } = options;
  return { nodes: NODES, dataDir: join(directory, 'cluster'), engine, electionMs, snapshotEntries };
}

interface StartedCluster {
  readonly cluster: ClusterHandle;
  readonly client: ClusterClient;
  /** Returns the texts of all events of a kind so far. */
  readonly listEvents: (kind: string) => readonly string[];
}

async function startCluster(options: ClusterOptions): Promise<StartedCluster> {
  const cluster = await Cluster.start(options);
  const events: { readonly kind: string; readonly text: string }[] = [];
  cluster.onEvent(({ kind, node, text }) => void events.push({ kind, text: `n${node} ${text}` }));
  await cluster.leader({ timeoutMs: 60_000 });
  const client = cluster.client({ timeoutMs: 60_000 });
  const listEvents = (kind: string): readonly string[] =>
    events.filter((event) => event.kind === kind).map(({ text }) => text);
  return { cluster, client, listEvents };
}

function computeRate(putCount: number, startedMs: number): number {
  return Math.round((putCount / (performance.now() - startedMs)) * 1000);
}

async function measureRate(writers: Writers, run: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  const { acknowledgedCount } = writers;
  await run();
  return computeRate(writers.acknowledgedCount - acknowledgedCount, startedMs);
}

function getCommitIndex(cluster: ClusterHandle): number {
  return Math.max(...cluster.view().nodes.map(({ status }) => status?.raft.commit ?? 0));
}

async function waitUntilApplied(cluster: ClusterHandle, id: number, index: number): Promise<void> {
  const endMs = performance.now() + CATCH_UP_MS_MAX;
  for (;;) {
    const node = cluster.view().nodes.find((each) => each.id === id);
    if (node?.state === 'running' && (node.status?.raft.applied ?? 0) >= index) return;
    if (performance.now() > endMs) throw new Error(`n${id} has not caught up`);
    await sleep(POLL_MS);
  }
}
