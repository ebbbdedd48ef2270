/**
 * The three ways to run the cluster under test: in one child process, in one child process per node, or in threads of
 * this process.
 */

import type { ClusterClient } from '../../src/client/api.ts';
import type { ClusterHandle } from '../../src/cluster/api.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import { at, defined, unreachable } from '../../src/lib/assert.ts';
import { Random } from '../../src/lib/random.ts';
import { CliProcess } from '../cli/processes.ts';
import { connectWithRetries } from '../support/connect.ts';
import { findFreePorts } from '../support/ports.ts';
import { runRandomFaultScenario } from './nemesis.ts';
import { NodeProcesses } from './nodes.ts';
import { type FaultCounts, FaultCounter, type InterruptibleSleep, type TortureTarget } from './target.ts';

const HOST = '127.0.0.1';
const FREEZE_MS_MAX = 1500;
const DOWNTIME_MS_MAX = 1000;
/** Most faults last under two seconds. With the default election timeout, few of them would depose a leader. */
const FAST_ELECTIONS = ['--election-ms', '250'];
const EVENTS_MAX = 200;

/**
 * `single-process` runs `oxide-kv serve` in one child process. `process-per-node` runs one `oxide-kv node` child
 * process per node. `threads` runs the nodes in threads of this process.
 */
export type TargetMode = 'single-process' | 'process-per-node' | 'threads';

export interface TargetOptions {
  readonly nodeCount: number;
  /** The parent of the data directories. */
  readonly directory: string;
  /** The seed for the random behavior of the network links. Faults use a separate random stream. */
  readonly seed: number;
  /** The number of writes between two snapshots of a node. `oxide-kv serve` ignores it. */
  readonly snapshotEntries: number;
}

export function createTarget(mode: TargetMode, options: TargetOptions): TortureTarget {
  switch (mode) {
    case 'single-process':
      return new SingleProcessTarget(options);
    case 'process-per-node':
      return new ProcessPerNodeTarget(options);
    case 'threads':
      return new ThreadsTarget(options);
    default:
      return unreachable(mode);
  }
}

/** Runs `oxide-kv serve`, and kills the whole process. */
class SingleProcessTarget implements TortureTarget {
  readonly unexpectedExits: string[] = [];
  readonly #options: TargetOptions;
  readonly #faultCounter = new FaultCounter();
  #basePort = 0;
  #child: CliProcess | undefined;

  constructor(options: TargetOptions) {
    this.#options = options;
  }

  get faultCounts(): FaultCounts {
    return this.#faultCounter.counts;
  }

  async start(): Promise<void> {
    this.#basePort = await findFreePorts(this.#options.nodeCount);
    await this.#spawn();
  }

  createClient(timeoutMs: number, firstNode = 0): Promise<ClusterClient> {
    return connectWithRetries(rotate(this.#getEndpoints(), firstNode), { timeoutMs });
  }

  async injectFault(): Promise<string> {
    await defined(this.#child, 'the running process').stop('SIGKILL');
    this.#faultCounter.add('kills');
    await this.#spawn();
    this.#faultCounter.add('restarts');
    return 'kill -9 of the whole cluster';
  }

  connectToNode(node: number, timeoutMs: number): Promise<ClusterClient> {
    return connectWithRetries([at(this.#getEndpoints(), node)], { timeoutMs });
  }

  getRecentEvents(): readonly string[] {
    return this.#child?.lines ?? [];
  }

  async stop(): Promise<void> {
    await this.#child?.stop();
  }

  async #spawn(): Promise<void> {
    const { nodeCount, directory } = this.#options;
    const args = ['serve', '--json', '--events', '--data', `${directory}/data`, ...FAST_ELECTIONS];
    args.push('--nodes', String(nodeCount), '--client-port', String(this.#basePort));
    this.#child = new CliProcess(args, {
      onUnexpectedExit: (reason) => this.unexpectedExits.push(`"serve" ${reason}`),
    });
    await this.#child.waitForOutput(/\n/);
  }

  #getEndpoints(): readonly string[] {
    return Array.from({ length: this.#options.nodeCount }, (_, i) => `${HOST}:${this.#basePort + i}`);
  }
}

/** Runs one `oxide-kv node` per node, and injects the faults of nemesis.ts. */
class ProcessPerNodeTarget implements TortureTarget {
  readonly #options: TargetOptions;
  #nodes: NodeProcesses | undefined;

  constructor(options: TargetOptions) {
    this.#options = options;
  }

  get faultCounts(): FaultCounts {
    return this.#getNodes().faultCounts;
  }

  get unexpectedExits(): readonly string[] {
    return this.#getNodes().unexpectedExits;
  }

  async start(): Promise<void> {
    const random = new Random(`${this.#options.seed}/links`);
    this.#nodes = await NodeProcesses.start({ ...this.#options, random, args: FAST_ELECTIONS });
  }

  createClient(timeoutMs: number, firstNode = 0): Promise<ClusterClient> {
    return connectWithRetries(rotate(this.#getNodes().endpoints, firstNode), { timeoutMs });
  }

  async injectFault(random: Random, pause: InterruptibleSleep): Promise<string> {
    const description = await runRandomFaultScenario(this.#getNodes(), random, pause);
    await this.#getNodes().repairAll();
    return description;
  }

  connectToNode(node: number, timeoutMs: number): Promise<ClusterClient> {
    return connectWithRetries([at(this.#getNodes().endpoints, node)], { timeoutMs });
  }

  getRecentEvents(): readonly string[] {
    return this.#getNodes().outputLines;
  }

  async stop(): Promise<void> {
    await this.#nodes?.close();
  }

  #getNodes(): NodeProcesses {
    return defined(this.#nodes, 'the running nodes');
  }
}

/** Starts a `Cluster` in this process, and terminates or freezes the threads of its nodes. */
class ThreadsTarget implements TortureTarget {
  readonly unexpectedExits: string[] = [];
  readonly #options: TargetOptions;
  readonly #faultCounter = new FaultCounter();
  readonly #events: string[] = [];
  #cluster: ClusterHandle | undefined;

  constructor(options: TargetOptions) {
    this.#options = options;
  }

  get faultCounts(): FaultCounts {
    return this.#faultCounter.counts;
  }

  async start(): Promise<void> {
    const { nodeCount, directory, seed, snapshotEntries } = this.#options;
    const cluster = await Cluster.start({ nodes: nodeCount, dataDir: `${directory}/data`, seed, snapshotEntries });
    this.#cluster = cluster;
    cluster.onEvent(({ atMs, node, level, text }) => {
      if (level > 1) return;
      this.#events.push(`${Math.round(atMs)} ms n${node} ${text}`);
      if (this.#events.length > EVENTS_MAX) this.#events.shift();
    });
    await cluster.leader();
  }

  async createClient(timeoutMs: number): Promise<ClusterClient> {
    return this.#getCluster().client({ timeoutMs });
  }

  async injectFault(random: Random, pause: InterruptibleSleep): Promise<string> {
    const { nodes } = this.#getCluster();
    for (const { id, state } of nodes) {
      if (state !== 'running') this.unexpectedExits.push(`thread ${id} is ${state} although no fault was injected`);
    }
    const firstVictim = random.int(0, nodes.length - 1);
    if (random.chance(0.25)) {
      const frozenMs = random.int(50, FREEZE_MS_MAX);
      at(nodes, firstVictim).freeze();
      this.#faultCounter.add('suspensions');
      await pause(frozenMs);
      at(nodes, firstVictim).thaw();
      return `freeze of one thread for ${frozenMs} ms`;
    }
    const killCount = random.chance(0.3) ? nodes.length : random.int(1, Math.max(1, nodes.length - 1));
    const victims = Array.from({ length: killCount }, (_, i) => at(nodes, (firstVictim + i) % nodes.length));
    await Promise.all(victims.map((node) => node.crash()));
    this.#faultCounter.add('kills', killCount);
    // Half of the restarts happen at once.
    await pause(random.int(0, DOWNTIME_MS_MAX) * random.int(0, 1));
    await Promise.all(victims.map((node) => node.restart()));
    this.#faultCounter.add('restarts', killCount);
    return `crash of ${killCount} of ${nodes.length} threads`;
  }

  async connectToNode(node: number, timeoutMs: number): Promise<ClusterClient> {
    const cluster = this.#getCluster();
    return cluster.client({ timeoutMs, node: at(cluster.nodes, node).id });
  }

  getRecentEvents(): readonly string[] {
    return this.#events;
  }

  async stop(): Promise<void> {
    await this.#cluster?.stop();
  }

  #getCluster(): ClusterHandle {
    return defined(this.#cluster, 'the running cluster');
  }
}

function rotate(endpoints: readonly string[], firstIndex: number): readonly string[] {
  const start = firstIndex % endpoints.length;
  return [...endpoints.slice(start), ...endpoints.slice(0, start)];
}
