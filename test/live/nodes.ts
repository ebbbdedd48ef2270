/**
 * A cluster with one `oxide-kv node` process per node, whose peer connections go through proxies. Each method injects
 * or repairs one kind of fault.
 */

import { join } from 'node:path';
import { connect } from '../../src/client/connect.ts';
import { at } from '../../src/lib/assert.ts';
import type { Random } from '../../src/lib/random.ts';
import { CliProcess } from '../cli/processes.ts';
import { findFreePorts } from '../support/ports.ts';
import { type Link, ProxyMesh } from './links.ts';
import type { LinkState } from './proxy.ts';
import { type FaultCounts, FaultCounter } from './target.ts';

const HOST = '127.0.0.1';
const CLUSTER_NAME = 'torture';
const STATUS_TIMEOUT_MS = 500;
/** A process that has not exited after this time is killed. */
const EXIT_TIMEOUT_MS = 5000;
/** The number of output lines that are kept from a node's earlier processes. */
const PREVIOUS_OUTPUT_LINES_MAX = 100;

interface NodeProcessesOptions {
  readonly nodeCount: number;
  readonly directory: string;
  readonly snapshotEntries: number;
  readonly random: Random;
  /** Additional arguments of `oxide-kv node`. */
  readonly args?: readonly string[];
  /** Additional environment variables of the processes. */
  readonly env?: Record<string, string>;
}

/** Nodes are numbered from 0. */
export class NodeProcesses {
  readonly count: number;
  /** The exit reasons of processes that ended unexpectedly. The list must stay empty. */
  readonly unexpectedExits: string[] = [];
  readonly #directory: string;
  readonly #snapshotEntries: number;
  readonly #args: readonly string[];
  readonly #env: Record<string, string>;
  readonly #basePort: number;
  readonly #mesh: ProxyMesh;
  /** The current process of each node, or undefined while the node is down. */
  readonly #processes: (CliProcess | undefined)[] = [];
  readonly #suspendedNodes: Set<number> = new Set();
  readonly #faultCounter = new FaultCounter();
  /** For each node, the last lines that its earlier processes printed. */
  readonly #previousOutputLines: (readonly string[])[] = [];

  private constructor(options: NodeProcessesOptions, basePort: number, mesh: ProxyMesh) {
    this.count = options.nodeCount;
    this.#directory = options.directory;
    this.#snapshotEntries = options.snapshotEntries;
    this.#args = options.args ?? [];
    this.#env = options.env ?? {};
    this.#basePort = basePort;
    this.#mesh = mesh;
  }

  /** Starts all nodes, and resolves when they listen. `options.directory` is the parent of their data directories. */
  static async start(options: NodeProcessesOptions): Promise<NodeProcesses> {
    const basePort = await findFreePorts(options.nodeCount * 2);
    const ports = Array.from({ length: options.nodeCount }, (_, i) => basePort + i);
    const mesh = await ProxyMesh.listen(ports, options.random);
    const nodes = new NodeProcesses(options, basePort, mesh);
    for (let i = 0; i < nodes.count; i++) nodes.#spawn(i);
    await nodes.repairAll();
    return nodes;
  }

  get faultCounts(): FaultCounts {
    return this.#faultCounter.counts;
  }

  /** The addresses to which clients connect. */
  get endpoints(): readonly string[] {
    return Array.from({ length: this.count }, (_, i) => `${HOST}:${this.#basePort + this.count + i}`);
  }

  /** The most recent events that the nodes have printed. */
  get outputLines(): readonly string[] {
    return Array.from({ length: this.count }, (_, i) => {
      const lines = [...(this.#previousOutputLines[i] ?? []), ...(this.#processes[i]?.lines ?? [])];
      return lines.map((line) => `node ${i + 1}: ${line}`);
    }).flat();
  }

  /** Sends SIGKILL, and resolves once the process has exited. */
  async kill(node: number): Promise<void> {
    const child = this.#processes[node];
    if (child === undefined) return;
    this.#faultCounter.add('kills');
    await this.#endProcess(node, child, 'SIGKILL');
  }

  /** Sends SIGTERM, and resolves once the process has exited. */
  async terminate(node: number): Promise<void> {
    const child = this.#processes[node];
    if (child === undefined) return;
    this.#faultCounter.add('gracefulShutdowns');
    await this.#endProcess(node, child, 'SIGTERM');
  }

  /** Starts a node whose process has exited. Does not wait until the node listens. */
  start(node: number): void {
    if (this.#processes[node] !== undefined) return;
    this.#faultCounter.add('restarts');
    this.#spawn(node);
  }

  /** Suspends the process with SIGSTOP. */
  suspend(node: number): void {
    this.#faultCounter.add('suspensions');
    this.#suspendedNodes.add(node);
    this.#processes[node]?.child.kill('SIGSTOP');
  }

  resume(node: number): void {
    if (this.#suspendedNodes.delete(node)) this.#processes[node]?.child.kill('SIGCONT');
  }

  cut(links: readonly Link[], state: Exclude<LinkState, { readonly kind: 'open' }>): void {
    this.#faultCounter.add('partitions');
    this.#mesh.setState(links, state);
  }

  delay(links: readonly Link[], delayMs: number): void {
    this.#faultCounter.add('linkDelaysAndResets');
    this.#mesh.setState(links, { kind: 'open', delayMs });
  }

  /** Resets the connections of a link in the middle of a frame. */
  resetMidFrame(link: Link): void {
    this.#faultCounter.add('linkDelaysAndResets');
    this.#mesh.resetMidFrame(link);
  }

  healLinks(): void {
    this.#mesh.heal();
  }

  /** Heals every link, and resumes or restarts every node. Resolves when all nodes listen. */
  async repairAll(): Promise<void> {
    this.healLinks();
    for (let i = 0; i < this.count; i++) {
      this.resume(i);
      this.start(i);
    }
    // A node prints its first line once it listens.
    await Promise.all(this.#processes.map(async (child) => await child?.waitForOutput(/\n/)));
  }

  /**
   * Asks all nodes for their status, and returns the leader with the highest term. Returns undefined if no node is
   * leader.
   */
  async findLeader(): Promise<number | undefined> {
    const statuses = await Promise.all(this.endpoints.map(readStatus));
    const leaders = statuses.filter((status) => status?.role === 'leader');
    const latestLeader = leaders.toSorted((a, b) => (b?.term ?? 0) - (a?.term ?? 0))[0];
    return latestLeader === undefined ? undefined : statuses.indexOf(latestLeader);
  }

  /** Stops all processes and proxies. */
  async close(): Promise<void> {
    await this.#mesh.close();
    await Promise.all(
      this.#processes.map(async (child, i) => {
        if (child === undefined) return;
        const timer = setTimeout(() => void child.stop('SIGKILL'), EXIT_TIMEOUT_MS);
        await this.#endProcess(i, child, 'SIGTERM');
        clearTimeout(timer);
      }),
    );
  }

  async #endProcess(node: number, child: CliProcess, signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    this.#suspendedNodes.delete(node);
    await child.stop(signal);
    if (this.#processes[node] !== child) return;
    this.#previousOutputLines[node] = [...(this.#previousOutputLines[node] ?? []), ...child.lines, signal].slice(
      -PREVIOUS_OUTPUT_LINES_MAX,
    );
    this.#processes[node] = undefined;
  }

  #spawn(node: number): void {
    const peerAddress = `${HOST}:${this.#basePort + node}`;
    const peers = Array.from({ length: this.count }, (_, i) => i)
      .filter((peer) => peer !== node)
      .map((peer) => `${peer + 1}=${HOST}:${this.#mesh.getPort({ from: node, to: peer })}`);
    const args = ['node', '--cluster', CLUSTER_NAME, '--id', String(node + 1), '--addr', peerAddress];
    args.push('--client-addr', at(this.endpoints, node), '--data', join(this.#directory, String(node + 1)));
    args.push('--snapshot-entries', String(this.#snapshotEntries), ...this.#args);
    if (peers.length > 0) args.push('--peers', ...peers);
    this.#processes[node] = new CliProcess(args, {
      env: this.#env,
      onUnexpectedExit: (reason) => this.unexpectedExits.push(`node ${node + 1} ${reason}`),
    });
  }
}

/** Reads a node's Raft role and term. Returns undefined if the node does not respond. */
async function readStatus(endpoint: string): Promise<{ readonly role: string; readonly term: number } | undefined> {
  try {
    const client = await connect([endpoint], { timeoutMs: STATUS_TIMEOUT_MS });
    try {
      const { raft } = await client.status();
      if (typeof raft !== 'object' || raft === null || !('role' in raft) || !('term' in raft)) return undefined;
      return { role: String(raft.role), term: Number(raft.term) };
    } finally {
      await client.close();
    }
  } catch {
    return undefined;
  }
}
