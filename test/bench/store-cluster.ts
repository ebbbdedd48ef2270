/** Runs three processes of etcd or of Oxide-KV on loopback, with their default settings. */

import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { at } from '../../src/lib/assert.ts';
import { Empty, RangeRequest, StatusResponse } from '../../src/net/grpc/etcd-messages.ts';
import type { EngineKind } from '../../src/storage/version-engine.ts';
import { Connection, type GrpcRequest, createRequest } from './grpc.ts';

/** `checkout` is the root of a built clone. */
export type Store =
  | { readonly kind: 'etcd' }
  | { readonly kind: 'oxide-kv'; readonly engine: EngineKind; readonly checkout: string };

export const NODE_IDS = [1, 2, 3] as const;
/** The number of consecutive ports that a cluster uses. */
export const PORT_COUNT = 2 * NODE_IDS.length;
export const STATUS = createRequest('Maintenance/Status', Empty, {});
const ANY_READ = createRequest('KV/Range', RangeRequest, { key: 'any' });
/** Linux reports CPU times in /proc in ticks of 1/100 s (`USER_HZ`). */
const MS_PER_TICK = 10;
/** A cluster is quiet once its nodes together use at most this much CPU time during a sample. */
const QUIET_CPU_MS = 30;
const QUIET_SAMPLE_MS = 80;
const QUIET_WAIT_MS_MAX = 60_000;
const STDERR_CHARS_MAX = 2000;

export function findExecutable(checkout: string): string {
  return join(checkout, 'dist', 'bin', 'oxide-kv.js');
}

/** Returns the CPU time of a process, or that of its children that have ended. */
function parseCpuMs(stat: string, owner: 'self' | 'children' = 'self'): number {
  // The command name is in parentheses and may contain spaces. The 12th to 15th fields after it are `utime`, `stime`,
  // `cutime` and `cstime`.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  const first = owner === 'self' ? 11 : 13;
  return (Number(fields[first]) + Number(fields[first + 1])) * MS_PER_TICK;
}

export function readChildrenCpuMs(): number {
  return parseCpuMs(readFileSync('/proc/self/stat', 'utf8'), 'children');
}

export class StoreCluster {
  readonly #store: Store;
  readonly #directory: string;
  readonly #firstPort: number;
  readonly #processes = new Map<number, ChildProcess>();
  readonly #connections = new Set<Connection>();
  /** Describes a node that ended without being killed by this class. */
  #crash: string | undefined;

  constructor(store: Store, directory: string, firstPort: number) {
    this.#store = store;
    this.#directory = directory;
    this.#firstPort = firstPort;
  }

  /** Starts the nodes that do not run. */
  start(): void {
    this.#crash = undefined;
    for (const id of NODE_IDS) if (!this.#processes.has(id)) this.#spawn(id);
  }

  /** Sends SIGKILL at once, and resolves when the processes have ended. */
  async kill(ids: readonly number[] = NODE_IDS): Promise<void> {
    const children = ids.flatMap((id) => this.#processes.get(id) ?? []);
    for (const id of ids) this.#processes.delete(id);
    await Promise.all(children.filter((child) => child.kill('SIGKILL')).map((child) => once(child, 'exit')));
  }

  /** Stops or continues a process. Its connections stay open, so its peers notice only its silence. */
  signal(id: number, signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#processes.get(id)?.kill(signal);
  }

  getClientPort(id: number): number {
    return this.#firstPort + NODE_IDS.length + id - 1;
  }

  connect(id: number): Connection {
    const connection = new Connection(this.getClientPort(id));
    this.#connections.add(connection);
    return connection;
  }

  /** Reads a key with the store's own command line, and returns the output. */
  runGetCommand(key: string): string {
    const endpoint = `127.0.0.1:${this.getClientPort(1)}`;
    const options = { encoding: 'utf8' } as const;
    return this.#store.kind === 'etcd'
      ? execFileSync('etcdctl', ['get', key, '--endpoints', endpoint], options)
      : execFileSync(process.execPath, [findExecutable(this.#store.checkout), 'get', key, '-e', endpoint], options);
  }

  /** Closes all connections, which ends all work that uses them. */
  disconnect(): void {
    for (const connection of this.#connections) connection.close();
    this.#connections.clear();
  }

  /**
   * Repeats a request until a node answers it. An attempt does not wait for earlier ones, because a store may keep a
   * request that it cannot serve for seconds. The pauses grow, and delay the result by at most 10 ms or 3 %.
   */
  async waitUntilServed(id: number, request: GrpcRequest = ANY_READ): Promise<void> {
    const connection = this.connect(id);
    const startMs = performance.now();
    const attempts: Promise<unknown>[] = [];
    for (;;) {
      if (this.#crash !== undefined) throw new Error(this.#crash);
      if (connection.isClosed) throw new Error(`node ${id} did not answer`);
      attempts.push(connection.call(request));
      const pause = sleep(Math.max(10, 0.03 * (performance.now() - startMs)), false);
      const answer = Promise.any(attempts).then(
        () => true,
        () => pause,
      );
      if (await Promise.race([answer, pause])) return connection.close();
    }
  }

  /** Waits until every node serves linearizable reads, and returns the id of the leader. */
  async findLeader(): Promise<number> {
    for (;;) {
      for (const id of NODE_IDS) await this.waitUntilServed(id);
      for (const id of NODE_IDS) {
        const connection = this.connect(id);
        const { leader, header } = StatusResponse.decode(await connection.call(STATUS));
        connection.close();
        if (leader === header?.member_id) return id;
      }
    }
  }

  /** Waits for the end of background work, such as a snapshot. Returns the `performance.now()` of that end. */
  async waitUntilQuiet(): Promise<number> {
    const deadlineMs = performance.now() + QUIET_WAIT_MS_MAX;
    for (let startMs = performance.now(); startMs < deadlineMs; startMs = performance.now()) {
      const startCpuMs = this.readCpuMs();
      await sleep(QUIET_SAMPLE_MS);
      if (this.readCpuMs() - startCpuMs <= QUIET_CPU_MS) return startMs;
    }
    throw new Error('the nodes stay busy without requests');
  }

  /** Returns the CPU time that all threads of these nodes have used so far. */
  readCpuMs(ids: readonly number[] = NODE_IDS): number {
    return ids.reduce((sum, id) => sum + parseCpuMs(this.#readProcFile(id, 'stat')), 0);
  }

  /** Returns the thread that has used the most CPU time so far. After a load, that is the thread that runs the node. */
  findBusiestThread(id: number): string {
    const threads = readdirSync(this.#getProcPath(id, 'task'));
    return at(
      threads.toSorted((a, b) => this.readThreadCpuMs(id, b) - this.readThreadCpuMs(id, a)),
      0,
    );
  }

  readThreadCpuMs(id: number, thread: string): number {
    return parseCpuMs(this.#readProcFile(id, `task/${thread}/stat`));
  }

  /** Returns the mean resident memory of the nodes. It includes mapped files, such as etcd's database. */
  readResidentMiB(): number {
    const sizesKiB = NODE_IDS.map((id) => Number(/VmRSS:\s+(\d+)/.exec(this.#readProcFile(id, 'status'))?.[1]));
    return sizesKiB.reduce((sum, size) => sum + size) / sizesKiB.length / 1024;
  }

  #readProcFile(id: number, name: string): string {
    return readFileSync(this.#getProcPath(id, name), 'utf8');
  }

  #getProcPath(id: number, name: string): string {
    const pid = this.#processes.get(id)?.pid;
    if (pid === undefined) throw new Error(this.#crash ?? `node ${id} does not run`);
    return `/proc/${pid}/${name}`;
  }

  #spawn(id: number): void {
    const program = this.#store.kind === 'etcd' ? 'etcd' : process.execPath;
    const child = spawn(program, this.#listArguments(id), { stdio: ['ignore', 'ignore', 'pipe'] });
    this.#processes.set(id, child);
    let stderr = '';
    child.stderr.on('data', (chunk: Buffer) => (stderr = (stderr + chunk.toString()).slice(-STDERR_CHARS_MAX)));
    child.on('error', (error) => (stderr = error.message));
    child.on('close', (code, signal) => {
      if (this.#processes.get(id) !== child) return;
      this.#processes.delete(id);
      this.#crash = `node ${id} ended with ${signal ?? `code ${code}`}: ${stderr.trim()}`;
    });
  }

  #listArguments(id: number): string[] {
    const formatPeer = (peerId: number): string => `127.0.0.1:${this.#firstPort + peerId - 1}`;
    const client = `127.0.0.1:${this.getClientPort(id)}`;
    const data = join(this.#directory, `node-${id}`);
    if (this.#store.kind === 'oxide-kv') {
      return [
        findExecutable(this.#store.checkout),
        'node',
        `--addr=${formatPeer(id)}`,
        `--client-addr=${client}`,
        `--peers=${NODE_IDS.map(formatPeer).join()}`,
        `--data=${data}`,
        `--engine=${this.#store.engine}`,
      ];
    }
    return [
      `--name=n${id}`,
      `--data-dir=${data}`,
      '--logger=zap',
      '--log-level=error',
      `--listen-client-urls=http://${client}`,
      `--advertise-client-urls=http://${client}`,
      `--listen-peer-urls=http://${formatPeer(id)}`,
      `--initial-advertise-peer-urls=http://${formatPeer(id)}`,
      `--initial-cluster=${NODE_IDS.map((peerId) => `n${peerId}=http://${formatPeer(peerId)}`).join()}`,
    ];
  }
}
