/** Tests the clock of the test server, and the leases that depend on it. */
import { expect, test } from 'vitest';
import { until } from '../../cluster/support.ts';
import {
  LEASE,
  store,
  client,
  useStoppedServer,
  run,
  toBase64,
  put,
  putWithNewLease,
  hasKey,
  expectClockStaysStopped,
} from './stopped-server.ts';

useStoppedServer();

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
