/** Measures small requests to an almost empty store. */
import { PutRequest, PutResponse, RangeRequest, TxnRequest } from '../../src/net/grpc/etcd-messages.ts';
import { type Connection, type GrpcRequest, createRequest } from './grpc.ts';
import { LoadConnection } from './load-connection.ts';
import { NODE_IDS, type StoreCluster } from './store-cluster.ts';

export const VALUE = 'v'.repeat(100);

/** A load repeats one request, and so uses a single key. */
export interface Load {
  readonly name: 'put' | 'get' | 'compare-and-swap';
  readonly key: string;
  readonly request: GrpcRequest;
}

export interface LoadResult {
  readonly perSecond: number;
  readonly latenciesMs: readonly number[];
  /** The CPU time of all three nodes for one request. */
  readonly cpuMicros: number;
}

export function createPut(key: string): GrpcRequest {
  return createRequest('KV/Put', PutRequest, { key, value: VALUE });
}

export const PUT: Load = { name: 'put', key: 'put', request: createPut('put') };
export const GET: Load = { name: 'get', key: 'get', request: createRequest('KV/Range', RangeRequest, { key: 'get' }) };
/** Like an update by Kubernetes, it would read the key if the comparison failed. */
export const COMPARE_AND_SWAP: Load = {
  name: 'compare-and-swap',
  key: 'swap',
  request: createRequest('KV/Txn', TxnRequest, {
    compare: [{ key: 'swap', target: 'VALUE', result: 'EQUAL', value: VALUE }],
    success: [{ request_put: { key: 'swap', value: VALUE } }],
    failure: [{ request_range: { key: 'swap' } }],
  }),
};

/** Writes a key, and returns the new revision. */
export async function put(connection: Connection, key: string): Promise<number> {
  return PutResponse.decode(await connection.call(createPut(key))).header?.revision ?? 0;
}

/** Puts one load on one cluster, turn by turn. Its connection stays open for as long as the leader stays the same. */
export class LoadRunner {
  readonly #cluster: StoreCluster;
  readonly #load: Load;
  #connection: LoadConnection | undefined;

  constructor(cluster: StoreCluster, load: Load) {
    this.#cluster = cluster;
    this.#load = load;
  }

  /** Sends `count` requests to the leader, `inFlight` at a time. Rejects if the store did not do what it was asked. */
  async measureTurn(count: number, inFlight: number): Promise<LoadResult> {
    const cluster = this.#cluster;
    const { name, key } = this.#load;
    const leader = await cluster.findLeader();
    const loadConnection = this.#connectTo(cluster.getClientPort(leader));
    const connection = cluster.connect(leader);
    const startRevision = await put(connection, key);

    const startCpuMs = cluster.readCpuMs();
    const startMs = performance.now();
    const { responseCount, latenciesMs } = await loadConnection.repeat(count, inFlight);
    const elapsedMs = performance.now() - startMs;
    const cpuMs = cluster.readCpuMs() - startCpuMs;

    // A swap whose comparison fails gets a response too, so writes are counted by their effects.
    const writeCount = (await put(connection, key)) - startRevision - 1;
    const successCount = name === 'get' ? responseCount : Math.min(responseCount, writeCount);
    if (successCount < count) throw new Error(`only ${successCount} of ${count} requests succeeded`);
    return { perSecond: (count * 1000) / elapsedMs, latenciesMs, cpuMicros: (cpuMs * 1000) / count };
  }

  /** Ends a pending turn. The next turn connects again. */
  disconnect(): void {
    this.#connection?.close();
    this.#connection = undefined;
  }

  #connectTo(port: number): LoadConnection {
    if (this.#connection?.port !== port) this.disconnect();
    this.#connection ??= new LoadConnection(port, this.#load.request);
    return this.#connection;
  }
}

/**
 * Kills the leader, and returns the milliseconds until another node has acknowledged a put. Then it restarts the old
 * leader.
 */
export async function measureFailover(cluster: StoreCluster): Promise<number> {
  const leader = await cluster.findLeader();
  const startMs = performance.now();
  try {
    await cluster.kill([leader]);
    await cluster.waitUntilServed((leader % NODE_IDS.length) + 1, PUT.request);
    return performance.now() - startMs;
  } finally {
    cluster.start();
  }
}

/**
 * Freezes the leader, and returns the milliseconds until another node has acknowledged a put. Then it thaws the old
 * leader.
 */
export async function measureFrozenFailover(cluster: StoreCluster): Promise<number> {
  const leader = await cluster.findLeader();
  const startMs = performance.now();
  cluster.signal(leader, 'SIGSTOP');
  try {
    await cluster.waitUntilServed((leader % NODE_IDS.length) + 1, PUT.request);
    return performance.now() - startMs;
  } finally {
    cluster.signal(leader, 'SIGCONT');
  }
}
