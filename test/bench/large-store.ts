/** Fills a store with many keys, and measures what reading them costs. */

import { setTimeout as sleep } from 'node:timers/promises';
import { TXN_OPERATIONS_MAX } from '../../src/kv/operation.ts';
import type { DeepPartial, TypeOf } from '../../src/lib/codec/schema.ts';
import { ETCD_ERROR_BY_REASON } from '../../src/net/grpc/etcd-errors.ts';
import {
  HashKVRequest,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  WatchRequest,
  WatchResponse,
} from '../../src/net/grpc/etcd-messages.ts';
import { computePercentiles } from '../live/report.ts';
import { type Connection, type GrpcRequest, createRequest } from './grpc.ts';
import { VALUE, put } from './requests.ts';
import { NODE_IDS, STATUS, type StoreCluster } from './store-cluster.ts';

export const PAGE_KEYS = 500;
export const BUSY_KEYS = 128;
const ALL_KEYS = { key: 'k/', range_end: 'k0' };
/** A sixteenth of the keys. With a million keys, that is a response of 8 MB. */
const SOME_KEYS = { key: 'k/0', range_end: 'k/1' };
const FILL_IN_FLIGHT = 8;
const FILL_ATTEMPTS_MAX = 5;
const PAGE_SAMPLES = { min: 5, max: 101, enoughMs: 3000 };
const WARM_UP_LISTS = 1000;
/** The pause between the writes during a list, and between the probes of a node. */
const PAUSE_MS = 5;

/** Returns distinct keys in a scattered order (Knuth's multiplicative hash). */
function formatKey(index: number): string {
  return `k/${(Math.imul(index, 2_654_435_761) >>> 0).toString(16).padStart(8, '0')}`;
}

/** Returns a JSON value of the usual length. Its quotes make it dearer than plain text to write to a snapshot. */
function formatDocument(index: number): string {
  const fields = { id: index, name: `user-${index}`, tags: ['a', 'b'], isActive: true, note: '' };
  const note = 'v'.repeat(VALUE.length - JSON.stringify(fields).length);
  return JSON.stringify({ ...fields, note });
}

function createRange(fields: DeepPartial<TypeOf<typeof RangeRequest>>): GrpcRequest {
  return createRequest('KV/Range', RangeRequest, { ...ALL_KEYS, ...fields });
}

/** Creates a transaction that writes `count` keys. */
function createPuts(firstIndex: number, count: number): GrpcRequest {
  const success = Array.from({ length: count }, (_, i) => ({
    request_put: { key: formatKey(firstIndex + i), value: formatDocument(firstIndex + i) },
  }));
  return createRequest('KV/Txn', TxnRequest, { success });
}

/** Repeats `step` with short pauses until `work` has ended. */
async function repeatDuring(step: () => Promise<unknown>, work: () => Promise<unknown>): Promise<void> {
  const progress = { isDone: false };
  const repeat = async (): Promise<void> => {
    for (; !progress.isDone; await sleep(PAUSE_MS)) await step();
  };
  await Promise.all([repeat(), work().finally(() => (progress.isDone = true))]);
}

/** Writes the keys in the largest transactions that etcd allows, and returns the keys written per second. */
export async function fill(cluster: StoreCluster, keys: number, onProgress: (stored: number) => void): Promise<number> {
  const connection = cluster.connect(await cluster.findLeader());
  const startMs = performance.now();
  let [nextIndex, storedCount] = [0, 0];
  const write = async (): Promise<void> => {
    while (nextIndex < keys) {
      const firstIndex = nextIndex;
      nextIndex = Math.min(keys, firstIndex + TXN_OPERATIONS_MAX);
      const count = nextIndex - firstIndex;
      const request = createPuts(firstIndex, count);
      // An election fails the pending transactions, and repeating them does no harm.
      for (let attempt = 1; ; attempt++) {
        try {
          await connection.call(request);
          break;
        } catch (error) {
          if (attempt === FILL_ATTEMPTS_MAX) throw error;
          await sleep(500);
        }
      }
      onProgress((storedCount += count));
    }
  };
  await Promise.all(Array.from({ length: FILL_IN_FLIGHT }, write));
  return (keys * 1000) / (performance.now() - startMs);
}

export async function readFirstPage(connection: Connection): Promise<TypeOf<typeof RangeResponse>> {
  return RangeResponse.decode(await connection.call(createRange({ limit: PAGE_KEYS })));
}

/** Returns the median milliseconds for the first page of all keys, after reading it once to check it. */
export async function measureWarmPage(cluster: StoreCluster, keys: number): Promise<number> {
  const connection = cluster.connect(await cluster.findLeader());
  const { kvs, count } = await readFirstPage(connection);
  if (count !== keys || kvs.length !== Math.min(keys, PAGE_KEYS)) {
    throw new Error(`the page has ${kvs.length} of ${count} keys`);
  }
  return measureMedianMs(connection, createRange({ limit: PAGE_KEYS }));
}

/**
 * Spreads `writes` writes over a few keys of an empty store, and returns the median milliseconds for a list of them.
 */
export async function measureBusyList(cluster: StoreCluster, writes: number): Promise<number> {
  const connection = cluster.connect(await cluster.findLeader());
  for (let writesLeft = writes; writesLeft > 0; writesLeft -= BUSY_KEYS) {
    await connection.call(createPuts(0, Math.min(BUSY_KEYS, writesLeft)));
  }

  const request = createRange({});
  const { kvs } = RangeResponse.decode(await connection.call(request));
  const versions = kvs.reduce((sum, { version }) => sum + version, 0);
  if (kvs.length !== BUSY_KEYS || versions !== writes) {
    throw new Error(`the list has ${kvs.length} keys with ${versions} versions`);
  }

  // Without this, the figure would be that of code which V8 has not compiled yet.
  for (let i = 0; i < WARM_UP_LISTS; i++) await connection.call(request);
  return measureMedianMs(connection, request);
}

async function measureMedianMs(connection: Connection, request: GrpcRequest): Promise<number> {
  const endMs = performance.now() + PAGE_SAMPLES.enoughMs;
  const micros: number[] = [];
  while (micros.length < (performance.now() < endMs ? PAGE_SAMPLES.max : PAGE_SAMPLES.min)) {
    const startMs = performance.now();
    await connection.call(request);
    micros.push((performance.now() - startMs) * 1000);
  }
  return computePercentiles(micros).p50 / 1000;
}

/**
 * Lists all keys in pages at one revision, as Kubernetes does, while another client adds keys. Returns the leader's CPU
 * time.
 */
export async function measureListCpuMs(cluster: StoreCluster, keys: number): Promise<number> {
  const leader = await cluster.findLeader();
  const [reader, writer] = [cluster.connect(leader), cluster.connect(leader)];
  const list = async (): Promise<void> => {
    let page = await readFirstPage(reader);
    const revision = page.header?.revision ?? 0;
    for (let keysLeft = page.count - page.kvs.length; keysLeft > 0; keysLeft -= page.kvs.length) {
      const request = createRange({ key: `${page.kvs.at(-1)?.key}\0`, limit: PAGE_KEYS, revision });
      page = RangeResponse.decode(await reader.call(request));
      if (page.count !== keysLeft) throw new Error(`a page counts ${page.count} keys instead of ${keysLeft}`);
    }
  };
  let nextIndex = keys;
  const startCpuMs = cluster.readCpuMs([leader]);
  await repeatDuring(() => put(writer, formatKey(nextIndex++)), list);
  return cluster.readCpuMs([leader]) - startCpuMs;
}

/**
 * Asks the leader for its status again and again while `work` runs. Returns the longest wait for a response, in CPU
 * time, which a busy machine changes less than it changes real time. The resolution is 10 ms.
 *
 * The first figure is for the thread that runs the node, and includes its share of garbage collections. The second is
 * for the whole process. It adds V8's helper threads, which mark the whole heap for a major collection while the node
 * keeps running.
 */
export async function measureSilenceCpuMs(
  cluster: StoreCluster,
  work: (connection: Connection) => Promise<unknown>,
): Promise<readonly [threadMs: number, processMs: number]> {
  const leader = await cluster.findLeader();
  const thread = cluster.findBusiestThread(leader);
  const prober = cluster.connect(leader);
  await prober.call(STATUS);
  let [threadMs, processMs] = [0, 0];
  const probe = async (): Promise<void> => {
    const startThreadMs = cluster.readThreadCpuMs(leader, thread);
    const startProcessMs = cluster.readCpuMs([leader]);
    await prober.call(STATUS);
    threadMs = Math.max(threadMs, cluster.readThreadCpuMs(leader, thread) - startThreadMs);
    processMs = Math.max(processMs, cluster.readCpuMs([leader]) - startProcessMs);
  };
  await repeatDuring(probe, () => work(cluster.connect(leader)));
  return [threadMs, processMs];
}

/** Sends 64 short lists at once, and then reads that visit many keys and return few. */
export async function scanKeys(connection: Connection): Promise<void> {
  await Promise.all(Array.from({ length: 64 }, () => connection.call(createRange({ limit: 10 }))));
  const revision = await put(connection, formatKey(0));
  await connection.call(createRange({ count_only: true, revision: revision - 1 }));
  await connection.call(createRange({ min_mod_revision: revision }));
  const success = [{ request_range: { ...SOME_KEYS, count_only: true } }];
  await connection.call(createRequest('KV/Txn', TxnRequest, { success }));
  // A node refuses to hash a large history, but it may scan much of it first.
  await connection.call(createRequest('Maintenance/HashKV', HashKVRequest, {})).catch((error: unknown) => {
    if (!String(error).includes(ETCD_ERROR_BY_REASON.rangeTooLarge.message)) throw error;
  });
}

export async function readLargeResponse(connection: Connection): Promise<void> {
  await connection.call(createRange(SOME_KEYS));
}

export async function readSorted(connection: Connection): Promise<void> {
  await connection.call(createRange({ ...SOME_KEYS, sort_target: 'MOD', sort_order: 'DESCEND', limit: PAGE_KEYS }));
}

/** Resumes 100 watches of all keys that have each missed one change, and then one that has missed the whole history. */
export async function resumeWatches(connection: Connection): Promise<void> {
  const waitForEvents = async (revision: number): Promise<void> => {
    const create_request = { ...ALL_KEYS, start_revision: revision, prev_kv: true };
    const request = createRequest('Watch/Watch', WatchRequest, { create_request });
    const lastResponse = await connection.readUntil(request, (response) => {
      const { canceled, events } = WatchResponse.decode(response);
      return canceled || events.length > 0;
    });
    const { canceled, compact_revision, cancel_reason } = WatchResponse.decode(lastResponse);
    if (compact_revision > revision) await waitForEvents(compact_revision + 1);
    else if (canceled) throw new Error(`a watch was canceled: ${cancel_reason}`);
  };
  const revision = await put(connection, formatKey(0));
  await Promise.all(Array.from({ length: 100 }, () => waitForEvents(revision)));
  await waitForEvents(2);
}

/**
 * Writes some of the keys again, and returns the milliseconds until a watch of all keys that has missed this has caught
 * up.
 */
export async function measureResumedWatch(cluster: StoreCluster, missedKeys: number): Promise<number> {
  const connection = cluster.connect(await cluster.findLeader());
  const create_request = { ...ALL_KEYS, start_revision: (await put(connection, formatKey(0))) + 1 };
  await fill(cluster, missedKeys, () => undefined);
  const startMs = performance.now();
  let count = 0;
  await connection.readUntil(createRequest('Watch/Watch', WatchRequest, { create_request }), (response) => {
    const { canceled, events } = WatchResponse.decode(response);
    return canceled || (count += events.length) >= missedKeys;
  });
  if (count < missedKeys) throw new Error(`the watch was canceled after ${count} of ${missedKeys} events`);
  return performance.now() - startMs;
}

/** Kills all nodes, and returns the milliseconds from their start until one of them has served a linearizable get. */
export async function measureRestart(cluster: StoreCluster): Promise<number> {
  await cluster.kill();
  const startMs = performance.now();
  cluster.start();
  await Promise.any(NODE_IDS.map((id) => cluster.waitUntilServed(id))).catch((error: unknown) => {
    throw error instanceof AggregateError ? error.errors[0] : error;
  });
  return performance.now() - startMs;
}
