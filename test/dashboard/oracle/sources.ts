/**
 * Finds out the state of a real cluster without the dashboard and without the cluster's view. It asks each node over
 * its client port, as `nc` would, and reads the data directory of each node that does not respond. The supervisor
 * provides only the ids and addresses of the nodes.
 */

import { existsSync } from 'node:fs';
import { createConnection, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { Findings } from '../../../src/cli/offline/findings.ts';
import { inspectLog } from '../../../src/cli/offline/inspect-log.ts';
import { openKeyValues } from '../../../src/cli/offline/key-values.ts';
import type { ClusterNode } from '../../../src/cluster/api.ts';
import type { Cluster } from '../../../src/cluster/cluster.ts';
import { decodeConfig } from '../../../src/raft/membership.ts';
import { NodeFileSystem } from '../../../src/storage/fs.ts';

/** The response to `"Status"` in the JSON-lines protocol. */
export interface PortStatus {
  readonly raft: {
    readonly role: 'leader' | 'follower' | 'candidate' | 'pre_candidate';
    readonly term: number;
    readonly vote: number;
    readonly leader: number;
    readonly commit: number;
    readonly applied: number;
    readonly first: number;
    readonly last: { readonly index: number; readonly term: number };
    readonly config_index: number;
    readonly peers: readonly { readonly id: number; readonly match: number }[];
  };
  readonly members: readonly { readonly id: number; readonly role: string }[];
  readonly term_starts: readonly { readonly index: number; readonly term: number }[];
  readonly silent_peers: readonly number[];
  readonly client: string;
  readonly storage: string;
  readonly problems: readonly string[];
}

export type KeyValues = ReadonlyMap<string, { readonly value: string; readonly revision: number }>;

/** The contents of a data directory. All numbers are 0 if the directory is empty. */
export interface StoredState {
  readonly term: number;
  readonly lastIndex: number;
  readonly revision: number;
  readonly keyValues: KeyValues;
}

export interface NodeObservation {
  readonly id: number;
  /**
   * A `closed` port refuses connections. A `silent` port accepts a request and does not respond, as that of a frozen
   * node does.
   */
  readonly port: 'responding' | 'silent' | 'closed';
  readonly status: PortStatus | undefined;
  /** The result of a serializable scan, or undefined if the node does not serve one. */
  readonly keyValues: KeyValues | undefined;
  /** Reads the data directory. It returns undefined if the directory cannot be read. */
  readonly readDirectory: () => StoredState | undefined;
}

export interface Configuration {
  readonly index: number;
  /** The voters of both sides of a joint configuration. */
  readonly voters: readonly number[];
  readonly learners: readonly number[];
  /** The voters, or in a joint configuration those of C-old and those of C-new. */
  readonly quorums: readonly (readonly number[])[];
}

export interface Observation {
  readonly nodes: readonly NodeObservation[];
  /** The newest configuration that a node has known to be committed. */
  readonly committed: Configuration | undefined;
}

interface Reply<Data> {
  readonly data?: Data;
}

type ScanRows = readonly { readonly key: string; readonly value: string; readonly revision: number }[];

/** A JSON-lines connection with one request in flight, so that requests do not pile up at a frozen node. */
class Probe {
  #socket: Socket | undefined;
  #sentAtMs = 0;
  #pendingReply: Promise<string> | undefined;
  #resolve: (line: string) => void = () => undefined;

  /**
   * Resolves with the line of the reply, or with `closed` or `silent`. If the previous request is still in flight, this
   * waits for its reply instead of sending another.
   */
  async send(address: string, request: unknown, timeoutMs: number): Promise<string> {
    if (address === '') return 'closed';
    this.#pendingReply ??= new Promise<string>((resolve) => {
      this.#resolve = resolve;
      this.#sentAtMs = performance.now();
      this.#socket ??= this.#connect(address);
      this.#socket.write(`${JSON.stringify(request)}\n`);
    }).finally(() => (this.#pendingReply = undefined));
    // The timeout runs from the moment of sending. Otherwise a frozen node would delay, and so outdate, every
    // observation.
    const remainingMs = Math.max(0, this.#sentAtMs + timeoutMs - performance.now());
    return await Promise.race([this.#pendingReply, sleep(remainingMs, 'silent', { ref: false })]);
  }

  close(): void {
    this.#socket?.destroy();
  }

  #connect(address: string): Socket {
    const { hostname, port } = new URL(`tcp://${address}`);
    const socket = createConnection({ host: hostname, port: Number(port) });
    // The `close` event follows each error.
    socket.on('error', () => undefined);
    socket.on('close', () => {
      this.#socket = undefined;
      this.#resolve('closed');
    });
    createInterface(socket)
      .on('line', (line) => this.#resolve(line))
      .on('error', () => undefined);
    return socket;
  }
}

export class Sources {
  readonly #cluster: Pick<Cluster, 'nodes' | 'dataDir'>;
  readonly #probes = new Map<string, Probe>();
  /** The newest configuration that each node has known to be committed. A node forgets it only if it is wiped. */
  readonly #committedConfigurations = new Map<number, Configuration>();

  constructor(cluster: Pick<Cluster, 'nodes' | 'dataDir'>) {
    this.#cluster = cluster;
  }

  /** @param timeoutMs how long a node may take to respond before it counts as silent */
  async observe(timeoutMs: number): Promise<Observation> {
    const nodes = await Promise.all(this.#cluster.nodes.map((node) => this.#observeNode(node, timeoutMs)));
    const [committed] = [...this.#committedConfigurations.values()].toSorted((a, b) => b.index - a.index);
    return { nodes, committed };
  }

  /** Writes a key as another program would. The write may fail, or take effect at any later time. */
  async write(address: string, key: string, value: string): Promise<void> {
    await this.#getProbe(`write ${value}`).send(address, { Set: { key, value } }, 1000);
  }

  close(): void {
    for (const probe of this.#probes.values()) probe.close();
  }

  #getProbe(name: string): Probe {
    const probe = this.#probes.get(name) ?? new Probe();
    this.#probes.set(name, probe);
    return probe;
  }

  async #observeNode({ id, client }: ClusterNode, timeoutMs: number): Promise<NodeObservation> {
    const directory = `${this.#cluster.dataDir}/node-${id}`;
    const [statusReply, scanReply] = await Promise.all([
      this.#getProbe(`status ${id}`).send(client, 'Status', timeoutMs),
      this.#getProbe(`scan ${id}`).send(client, { Scan: { prefix: '', serializable: true } }, timeoutMs),
    ]);
    const { data: status }: Reply<PortStatus> = JSON.parse(statusReply.startsWith('{') ? statusReply : '{}');
    const { data: rows }: Reply<ScanRows> = JSON.parse(scanReply.startsWith('{') ? scanReply : '{}');
    const keyValues = rows && new Map(rows.map(({ key, value, revision }) => [key, { value, revision }]));
    let stored: StoredState | undefined;
    const readDirectory = (): StoredState | undefined => (stored ??= readStoredState(directory));
    if (!existsSync(`${directory}/node.json`)) this.#committedConfigurations.delete(id);
    const configuration = status && findCommittedConfiguration(status, directory);
    if (configuration !== undefined && configuration.index >= (this.#committedConfigurations.get(id)?.index ?? 0)) {
      this.#committedConfigurations.set(id, configuration);
    }
    return {
      id,
      port: statusReply === 'closed' || statusReply === 'silent' ? statusReply : 'responding',
      status,
      keyValues,
      readDirectory,
    };
  }
}

/** A status lists the members of the newest configuration in the node's log. */
export function readNewestConfiguration({ raft, members }: PortStatus): Configuration {
  const listIds = (...roles: string[]): number[] =>
    members.filter(({ role }) => roles.includes(role)).map(({ id }) => id);
  const isJoint = listIds('joining', 'leaving').length > 0;
  return {
    index: raft.config_index,
    voters: listIds('voter', 'joining', 'leaving'),
    learners: listIds('learner', 'promoting'),
    quorums: isJoint ? [listIds('voter', 'leaving'), listIds('voter', 'joining')] : [listIds('voter')],
  };
}

/** If the newest configuration is not committed, the committed one is looked up in the log. */
function findCommittedConfiguration(status: PortStatus, directory: string): Configuration | undefined {
  const { raft, members } = status;
  if (members.length === 0) return undefined;
  if (raft.config_index <= raft.commit) return readNewestConfiguration(status);
  const entry = readLog(directory).entries.findLast(({ kind, index }) => kind === 'config' && index <= raft.commit);
  const config = entry && decodeConfig(entry.payload);
  if (entry === undefined || config === undefined) return undefined;
  const voters = [...new Set([...config.voters, ...config.outgoing])];
  const quorums = [config.outgoing, config.voters].filter((ids) => ids.length > 0);
  return { index: entry.index, voters, learners: config.learners, quorums };
}

function readLog(directory: string) {
  const inspection = inspectLog(new NodeFileSystem(), directory, new Findings());
  for (;;) {
    const step = inspection.next();
    if (step.done === true) return step.value.replay;
  }
}

/**
 * Returns undefined if the directory cannot be read, which happens while a node that is starting replaces its files.
 */
function readStoredState(directory: string): StoredState | undefined {
  if (!existsSync(`${directory}/node.json`)) return { term: 0, lastIndex: 0, revision: 0, keyValues: new Map() };
  try {
    const store = openKeyValues({ path: directory, prefix: '' });
    const keyValues = new Map(Array.from(store.keyValues, ({ key, value, revision }) => [key, { value, revision }]));
    if (store.problems.size > 0) return undefined;
    return { term: readLog(directory).hardState.term, lastIndex: store.index, revision: store.revision, keyValues };
  } catch {
    return undefined;
  }
}
