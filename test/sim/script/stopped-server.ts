/** A test server with a stopped clock that the tests of one file share, and calls to it through gRPC. */
import { afterAll, afterEach, beforeAll, beforeEach, expect } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { TestServer } from '../../../src/sim/script/test-server.ts';
import { GrpcClient } from '../../server/etcd/grpc-client.ts';

const KV = '/etcdserverpb.KV';
export const LEASE = '/etcdserverpb.Lease';

export let store: TestServer;
export let client: GrpcClient;

/** Starts a test server for the calling file. Each test begins with an empty store and a stopped clock. */
export function useStoppedServer(): void {
  beforeAll(async () => {
    store = await TestServer.start({ nodes: 3, seed: 1, listen: [{ host: '127.0.0.1', port: 0 }] });
  });
  afterAll(() => store.stop());
  beforeEach(async () => {
    await run('reset\nstop');
    client = new GrpcClient(Number(at(store.addresses, 0).split(':')[1]));
  });
  afterEach(() => client.close());
}

export async function run(script: string): Promise<void> {
  expect(await store.run(script)).toMatchObject({ kind: 'ok' });
}

export function toBase64(text: string): string {
  return Buffer.from(text).toString('base64');
}

export async function put(key: string, lease = '0'): Promise<void> {
  expect(await client.call(`${KV}/Put`, { key: toBase64(key), lease })).toMatchObject({ code: 0 });
}

export async function putWithNewLease(key: string, id: string, ttlSeconds: number): Promise<void> {
  await client.call(`${LEASE}/LeaseGrant`, { ID: id, TTL: String(ttlSeconds) });
  await put(key, id);
}

export async function hasKey(key: string): Promise<boolean> {
  const { responses } = await client.call(`${KV}/Range`, { key: toBase64(key) });
  return Object(at(responses, 0)).count === '1';
}

/** Checks that requests take no virtual time, although the cluster has the fault. */
export async function expectClockStaysStopped(fault: string): Promise<void> {
  await run(`transfer n1\n${fault}`);
  await put('first');
  const beforeMs = store.cluster.time.nowMs();
  for (let i = 0; i < 20; i++) await Promise.all([put('a'), put('b'), hasKey('a')]);
  expect(store.cluster.time.nowMs() - beforeMs).toBeLessThan(1);
  await run('load off');
}
