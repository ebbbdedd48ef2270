/** Puts one load on one cluster, turn by turn, and measures it. */

import { at } from '../../src/lib/assert.ts';
import { Random } from '../../src/lib/random.ts';
import { LoadClient } from './load-client.ts';
import { NODE_IDS, type StoreCluster } from './store-cluster.ts';

export interface Load {
  /** The number of operations in a turn. */
  readonly count: number;
  /** The number of operations in flight. */
  readonly clients: number;
  /** The clients share this many connections. Default: 1. */
  readonly connections?: number;
  /** Whether the connections go to all nodes. Otherwise they go to the leader. */
  readonly isSpread?: boolean;
  /** Prepares a new connection, which is not measured. */
  readonly open?: (client: LoadClient) => Promise<unknown>;
  /** Does one operation, and rejects if the store did not do what it was asked. */
  readonly run: (client: LoadClient, operation: Operation) => Promise<unknown>;
}

interface Operation {
  /** It counts on through all turns. */
  readonly index: number;
  /** Every store gets the same numbers. */
  readonly random: Random;
  /** There is one for each connection. */
  readonly allClients: readonly LoadClient[];
}

interface TurnResult {
  readonly perSecond: number;
  readonly latenciesMs: readonly number[];
  /** The CPU time of all three nodes for one operation. */
  readonly cpuMicros: number;
}

/** Calls `run` `count` times, with `inFlight` calls pending. A call gets the number of its client. */
export async function repeat(
  count: number,
  inFlight: number,
  run: (client: number) => Promise<unknown>,
): Promise<void> {
  let startedCount = 0;
  const runClient = async (client: number): Promise<void> => {
    while (startedCount < count) {
      startedCount += 1;
      await run(client);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, (_, client) => runClient(client)));
}

/** Its connections stay open for as long as the leader stays the same, as those of real clients do. */
export class LoadRunner {
  readonly #cluster: StoreCluster;
  readonly #load: Load;
  readonly #random = new Random('load');
  #clients: readonly LoadClient[] = [];
  #leader: number | undefined;
  #nextIndex = 0;

  constructor(cluster: StoreCluster, load: Load) {
    this.#cluster = cluster;
    this.#load = load;
  }

  /** A turn ends when the nodes are quiet again, so its figures include the snapshots and merges that it has begun. */
  async measureTurn(): Promise<TurnResult> {
    const cluster = this.#cluster;
    const { count, clients, run } = this.#load;
    const leader = await cluster.findLeader();
    if (leader !== this.#leader) await this.#connect(leader);

    const allClients = this.#clients;
    const latenciesMs: number[] = [];
    const startCpuMs = cluster.readCpuMs();
    const startMs = performance.now();
    await repeat(count, clients, async (client) => {
      const operation = { index: this.#nextIndex, random: this.#random, allClients };
      this.#nextIndex += 1;
      const sentMs = performance.now();
      await run(at(allClients, client % allClients.length), operation);
      latenciesMs.push(performance.now() - sentMs);
    });

    const endMs = await cluster.waitUntilQuiet();
    const cpuMs = cluster.readCpuMs() - startCpuMs;
    return { perSecond: (count * 1000) / (endMs - startMs), latenciesMs, cpuMicros: (cpuMs * 1000) / count };
  }

  /** Ends a pending turn. The next turn connects again. */
  disconnect(): void {
    for (const client of this.#clients) client.close();
    this.#leader = undefined;
  }

  async #connect(leader: number): Promise<void> {
    const { connections = 1, isSpread = false, open } = this.#load;
    this.disconnect();
    this.#leader = leader;
    this.#clients = Array.from({ length: connections }, (_, i) => {
      const id = isSpread ? at(NODE_IDS, (leader - 1 + i) % NODE_IDS.length) : leader;
      return new LoadClient(this.#cluster.getClientPort(id));
    });
    if (open !== undefined) await Promise.all(this.#clients.map(open));
  }
}
