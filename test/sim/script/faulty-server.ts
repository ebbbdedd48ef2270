/** A test server that the tests of one file share, and calls to it through gRPC. */
import { afterAll, afterEach, beforeAll, expect } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { TestServer } from '../../../src/sim/script/test-server.ts';
import { until } from '../../cluster/support.ts';
import { type Call, GrpcClient, type Outcome } from '../../server/etcd/grpc-client.ts';

export let store: TestServer;
export let client: GrpcClient;
export let port: number;
export const cleanups: (() => void)[] = [];

/** Starts a test server for the calling file, and resets it after each test. */
export function useTestServer(): void {
  beforeAll(async () => {
    store = await TestServer.start({
      nodes: 3,
      seed: 1,
      isTimeStopped: true,
      listen: [{ host: '127.0.0.1', port: 0 }],
    });
    port = Number(at(store.addresses, 0).split(':')[1]);
    reconnect();
  });
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0)) cleanup();
    await run('reset');
  });
  afterAll(async () => {
    client.close();
    await store.stop();
  });
}

function reconnect(): void {
  client = new GrpcClient(port);
  client.socket.setNoDelay();
}

export async function run(script: string): Promise<void> {
  const isDown = (): boolean => store.cluster.nodes.every(({ state }) => state === 'crashed');
  const wasDown = isDown();
  expect(await store.run(script)).toMatchObject({ kind: 'ok' });
  if (!wasDown && !isDown()) return;
  // A server that is down ends all gRPC connections, also new ones.
  client.close();
  reconnect();
}

export function toBase64(text: string): string {
  return Buffer.from(text).toString('base64');
}

export function call(method: string, request: object): Promise<Outcome> {
  return client.call(`/etcdserverpb.${method}`, request);
}

export function put(key: string): Promise<Outcome> {
  return call('KV/Put', { key: toBase64(key), value: toBase64('v') });
}

export async function readRevision(): Promise<number> {
  return Number(Object(at((await call('KV/Range', { key: toBase64('a') })).responses, 0)).header.revision);
}

export async function openWatch(options: object = {}): Promise<Call> {
  const watch = client.open('/etcdserverpb.Watch/Watch');
  cleanups.push(() => watch.send({ cancel_request: { watch_id: '0' } }));
  watch.send({ create_request: { key: toBase64('a'), ...options } });
  await until('the watch is created', () => watch.responses.length > 0);
  return watch;
}

/** Checks that after the script and a reset, the store is empty and healthy. */
export async function expectResetUndoes(script: string): Promise<void> {
  await call('Lease/LeaseGrant', { TTL: '600', ID: '7' });
  await put('a');
  const revision = await readRevision();
  await run(script);
  // If the script has left no majority, this write is still pending when the reset begins.
  const pendingPut = put('/jobs/late');
  await call('Maintenance/Alarm', {});
  await run('reset');
  await pendingPut;
  expect(store.cluster.time.isRunning).toBe(false);
  const watch = await openWatch();
  await run('run 1s');
  const fullRange = await call('KV/Range', { key: toBase64('\0'), range_end: toBase64('\0') });
  expect(Object(at(fullRange.responses, 0)).kvs).toBeUndefined();
  expect(Object(at((await call('Lease/LeaseLeases', {})).responses, 0)).leases).toBeUndefined();
  expect(await readRevision()).toBeGreaterThan(revision);
  for (const key of ['/jobs/1', 'a']) expect(await put(key)).toMatchObject({ code: 0 });
  await until('the watch has an event', () => watch.responses.some((response) => 'events' in Object(response)));
  await run('run 100ms');
  const status = { storage: 'ok', keys: 2, problems: [], members: [{ id: 1 }, { id: 2 }, { id: 3 }] };
  const hardware = { disk: 'healthy', clock: 'normal' };
  expect(store.cluster.view()).toMatchObject({
    links: [],
    nodes: [1, 2, 3].map((id) => ({ id, state: 'running', memberRole: 'voter', hardware, status })),
  });
}

/** The commands that `npm test` undoes. The long tests undo all others. */
export const COMMON_FAULTS = ['crash n1', 'isolate n1', 'hold watches'];
