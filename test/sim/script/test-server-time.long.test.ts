/** Tests the clock of the test server, and the leases that depend on it. */
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { TestServer } from '../../../src/sim/script/test-server.ts';
import { GrpcClient } from '../../server/etcd/grpc-client.ts';
import { until } from '../../support/until.ts';

const KV = '/etcdserverpb.KV';
const LEASE = '/etcdserverpb.Lease';

let store: TestServer;
let client: GrpcClient;

beforeAll(async () => {
  store = await TestServer.start({ nodes: 3, seed: 1, listen: [{ host: '127.0.0.1', port: 0 }] });
});
afterAll(() => store.stop());
beforeEach(async () => {
  await run('reset\nstop');
  client = new GrpcClient(Number(at(store.addresses, 0).split(':')[1]));
});
afterEach(() => client.close());

async function run(script: string): Promise<void> {
  expect(await store.run(script)).toMatchObject({ kind: 'ok' });
}

function toBase64(text: string): string {
  return Buffer.from(text).toString('base64');
}

async function put(key: string, lease = '0'): Promise<void> {
  expect(await client.call(`${KV}/Put`, { key: toBase64(key), lease })).toMatchObject({ code: 0 });
}

async function putWithNewLease(key: string, id: string, ttlSeconds: number): Promise<void> {
  await client.call(`${LEASE}/LeaseGrant`, { ID: id, TTL: String(ttlSeconds) });
  await put(key, id);
}

async function hasKey(key: string): Promise<boolean> {
  const { responses } = await client.call(`${KV}/Range`, { key: toBase64(key) });
  return Object(at(responses, 0)).count === '1';
}

/** Checks that requests take no virtual time, although the cluster has the fault. */
async function expectClockStaysStopped(fault: string): Promise<void> {
  await run(`transfer n1\n${fault}`);
  await put('first');
  const beforeMs = store.cluster.time.nowMs();
  for (let i = 0; i < 20; i++) await Promise.all([put('a'), put('b'), hasKey('a')]);
  expect(store.cluster.time.nowMs() - beforeMs).toBeLessThan(1);
  await run('load off');
}

test('time runs by default and after a reset, so a lease expires by itself', async () => {
  await run('reset');
  await putWithNewLease('session', '7', 20);
  await run('run 19.9s');
  await expect.poll(() => hasKey('session')).toBe(false);
});

test.each(['run', 'stop'])(
  'after "%s", advancing the clock with a command does not change whether the clock is running',
  async (command) => {
    await run(`${command}\nrun 62m\nrun until leader`);
    expect(store.cluster.time.isRunning).toBe(command === 'run');
  },
);

test.each(['heal', 'crash n3'])('requests do not move a stopped clock after "%s"', expectClockStaysStopped);

test('a request that needs an election advances a stopped clock until the response arrives', async () => {
  await putWithNewLease('session', '7', 5);
  await run('crash leader');
  const beforeMs = store.cluster.time.nowMs();
  expect(await hasKey('session')).toBe(true);
  expect(store.cluster.time.nowMs()).toBeGreaterThan(beforeMs);
  expect(store.cluster.time.isRunning).toBe(false);
});

test('a lease expires after exactly its TTL, although its keep-alive stream is open', async () => {
  await putWithNewLease('session', '7', 60);
  const stream = client.open(`${LEASE}/LeaseKeepAlive`);
  stream.send({ ID: '7' });
  await until('the lease is renewed', () => stream.responses.length === 1);
  await run('run 59.999s');
  expect(await hasKey('session')).toBe(true);
  await run('run 1ms');
  expect(await hasKey('session')).toBe(false);
});

test('progress notifications follow the clock of the store', async () => {
  const watch = client.open('/etcdserverpb.Watch/Watch');
  watch.send({ create_request: { key: toBase64('a'), progress_notify: true } });
  await until('the watch is created', () => watch.responses.length === 1);
  // The server sends a progress notification every 10 minutes.
  await run('run 31m');
  await until('the watch has three notifications', () => watch.responses.length === 4);
});

// The argument of `expire` is a key, or a lease id in decimal or hexadecimal. A 16-digit number may be either decimal
// or hexadecimal.
test.each([
  ['schlüssel 1', '77'],
  ['77', '77'],
  ['4d', '77'],
  ['0x4D', '77'],
  ['0000000000000010', '16'],
  ['1234567812345678', '1311768465173141112'],
  ['1234567812345678', '1234567812345678'],
  ['-5', '-5'],
])('"expire %s" ends lease %s and no other', async (keyOrLeaseId, id) => {
  await putWithNewLease('schlüssel 1', id, 60);
  await putWithNewLease('other', '10', 60);
  await run(`expire ${keyOrLeaseId}`);
  expect([await hasKey('schlüssel 1'), await hasKey('other')]).toEqual([false, true]);
});

test('`expire` prefers a key to a lease id, and changes nothing if it finds no lease', async () => {
  await putWithNewLease('session', '16', 60);
  await put('16');
  expect((await store.run('expire 16')).text).toMatch(/key "16" has no lease/);
  for (const keyOrLeaseId of ['10', '0', 'missing', '9999999999999999999']) {
    expect((await store.run(`expire ${keyOrLeaseId}`)).text).toContain(`no key or lease "${keyOrLeaseId}"`);
  }
  expect(await hasKey('session')).toBe(true);
});

test.each(['freeze n3', 'disk n3 full', 'load on'])(
  'requests do not move a stopped clock after "%s"',
  expectClockStaysStopped,
);

test('a lease renewal that arrives while "run 1m" advances the clock is handled after that command', async () => {
  await putWithNewLease('session', '7', 3600);
  const stream = client.open(`${LEASE}/LeaseKeepAlive`);
  // With a node down, "run 1m" takes enough real time for the renewal to arrive.
  await run('transfer n1\ncrash n3');
  const stopTimer = store.cluster.time.runEvery(1000, () => {
    stopTimer();
    stream.send({ ID: '7' });
  });
  await run('run 1m');
  await until('the lease is renewed', () => stream.responses.length === 1);
  const { responses } = await client.call(`${LEASE}/LeaseTimeToLive`, { ID: '7' });
  expect(responses).toMatchObject([{ TTL: '3600' }]);
});
