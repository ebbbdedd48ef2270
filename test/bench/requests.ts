/**
 * Measures small requests to an almost empty store. h2load sends them, because a client in JavaScript would need a
 * whole core.
 */
import { execFile } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { PutRequest, PutResponse, RangeRequest, TxnRequest } from '../../src/net/etcd-messages.ts';
import { PREFIX_BYTES } from '../../src/net/grpc-frames.ts';
import { computePercentiles } from '../live/report.ts';
import { type Connection, type GrpcRequest, createRequest } from './grpc.ts';
import { NODE_IDS, type StoreCluster } from './store-cluster.ts';

export const VALUE = 'v'.repeat(100);

/** h2load can only repeat one request, so each load uses a single key. */
export interface Load {
  readonly name: 'put' | 'get' | 'compare-and-swap';
  readonly key: string;
  readonly request: GrpcRequest;
}

export interface LoadResult {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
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

/**
 * Keeps `inFlight` requests pending on one connection to the leader. Rejects if the store did not do what it was asked.
 */
export async function measureLoad(
  cluster: StoreCluster,
  load: Load,
  options: { readonly inFlight: number; readonly seconds: number; readonly directory: string },
): Promise<LoadResult> {
  const [bodyPath, logPath] = [join(options.directory, 'request'), join(options.directory, 'latencies')];
  writeFileSync(bodyPath, load.request.body);
  rmSync(logPath, { force: true });
  const leader = await cluster.findLeader();
  const connection = cluster.connect(leader);
  const startRevision = await put(connection, load.key);
  const startCpuMs = cluster.readCpuMs();
  const { stdout } = await promisify(execFile)('h2load', [
    `--duration=${Math.ceil(options.seconds * 1000)}ms`,
    `--max-concurrent-streams=${options.inFlight}`,
    '--header=content-type: application/grpc',
    '--header=te: trailers',
    `--data=${bodyPath}`,
    `--log-file=${logPath}`,
    `http://127.0.0.1:${cluster.getClientPort(leader)}${load.request.path}`,
  ]);
  const cpuMs = cluster.readCpuMs() - startCpuMs;
  // Each line has the start time, the HTTP status and the latency in microseconds.
  const lines = readFileSync(logPath, 'utf8').matchAll(/^\d+\t200\t(\d+)$/gm);
  const { count, p50, p99 } = computePercentiles(Array.from(lines, ([, micros]) => Number(micros)));
  if (count === 0) throw new Error('no request was answered');

  // A failed gRPC call also has the HTTP status 200, so the successes are counted by their effects.
  const responseBytes = Number(/\((\d+)\) data/.exec(stdout)?.[1]);
  const successCount =
    load.name === 'get'
      ? Math.floor(responseBytes / (PREFIX_BYTES + (await connection.call(GET.request)).length))
      : (await put(connection, load.key)) - startRevision - 1;
  if (!(successCount >= count)) throw new Error(`only ${successCount} of ${count} requests succeeded`);
  return {
    perSecond: count / options.seconds,
    p50Ms: p50 / 1000,
    p99Ms: p99 / 1000,
    cpuMicros: (cpuMs * 1000) / count,
  };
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
