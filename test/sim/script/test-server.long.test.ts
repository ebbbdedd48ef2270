/**
 * Runs a test suite as a user would write it. The suite never sleeps, and uses the third-party etcd client `etcd3` from
 * npm.
 */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { TestServer } from '../../../src/sim/script/test-server.ts';
import { GrpcClient } from '../../server/etcd/grpc-client.ts';
import { installPackage } from '../../support/npm-packages.ts';

/** The part of the `etcd3` API that these tests use. */
interface Etcd3 {
  put(key: string): { value(value: string): Promise<unknown> };
  get(key: string): {
    string(): Promise<string | null>;
    exec(): Promise<{ readonly header: { readonly revision: string } }>;
  };
  watch(): { key(key: string): { create(): Promise<Watcher> } };
  lock(key: string): { ttl(seconds: number): { acquire(): Promise<unknown> } };
  lease(ttlSeconds: number): {
    put(key: string): { value(value: string): Promise<unknown> };
    once(event: 'keepaliveSucceeded', listener: () => void): unknown;
  };
  close(): void;
}

interface Watcher {
  once(event: 'put', listener: (keyValue: { readonly value: Buffer }) => void): void;
}

const folder = installPackage('etcd3', '1.1.2');
// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the package matches the Etcd3 interface above
const { Etcd3: Client } = createRequire(join(folder, 'package.json'))(folder) as {
  readonly Etcd3: new (options: { readonly hosts: readonly string[] }) => Etcd3;
};

/** The suite can control the store only through these functions. */
interface Controls {
  readonly run: (script: string) => Promise<void>;
}

type Suite = Readonly<Record<string, (client: Etcd3, controls: Controls) => Promise<void>>>;

const SUITE: Suite = {
  'a lease expires when the clock is advanced past its TTL, although its client has keep-alive on': async (
    client,
    { run },
  ) => {
    const lease = client.lease(1800);
    const firstRenewal = new Promise<void>((resolve) => void lease.once('keepaliveSucceeded', resolve));
    await lease.put('session').value('ann');
    await firstRenewal;
    await run('run 29m');
    expect(await client.get('session').string()).toBe('ann');
    await run('run 31m');
    expect(await client.get('session').string()).toBeNull();
  },

  'a lock is released when the clock is advanced past its TTL': async (client, { run }) => {
    await client.lock('job').ttl(60).acquire();
    await expect(client.lock('job').ttl(60).acquire()).rejects.toThrow(/lock/i);
    await run('run 2m');
    await client.lock('job').ttl(60).acquire();
  },

  'the next leader has all writes': async (client, { run }) => {
    await client.put('color').value('red');
    await run('crash leader\nrun until leader');
    expect(await client.get('color').string()).toBe('red');
    await client.put('color').value('blue');
    expect(await client.get('color').string()).toBe('blue');
  },

  'a watch continues after a partition': async (client, { run }) => {
    const watcher = await client.watch().key('color').create();
    const watchedValue = new Promise((resolve) => watcher.once('put', ({ value }) => resolve(value.toString())));
    await run('isolate leader');
    await client.put('color').value('green');
    expect(await watchedValue).toBe('green');
  },
};

/** Runs the suite and returns the revision after each test. */
async function runSuite(): Promise<readonly string[]> {
  const store = await TestServer.start({ nodes: 3, seed: 1, listen: [{ host: '127.0.0.1', port: 0 }] });
  const hosts = store.addresses;
  const run = async (script: string): Promise<void> => {
    const response = await fetch(`http://${hosts[0]}/do`, { method: 'POST', body: script });
    expect(await response.text(), script).toMatch(/^ok/);
  };
  const revisions: string[] = [];
  for (const runTest of Object.values(SUITE)) {
    await run('reset');
    const client = new Client({ hosts });
    await runTest(client, { run });
    revisions.push((await client.get('any').exec()).header.revision);
    client.close();
  }
  await store.stop();
  return revisions;
}

test('an etcd test suite with leases, elections and partitions needs no sleep, and gives the same revisions in two runs', async () => {
  const firstRevisions = await runSuite();
  expect(firstRevisions).toHaveLength(Object.keys(SUITE).length);
  expect(await runSuite()).toEqual(firstRevisions);
});

test('a lease with a TTL of 5 s and keep-alive survives 10,000 puts, and virtual time does not run ahead of real time', async () => {
  const store = await TestServer.start({ nodes: 3, seed: 1, listen: [{ host: '127.0.0.1', port: 0 }] });
  const client = new GrpcClient(Number(store.addresses[0]?.split(':')[1]));
  const [realStartMs, storeStartMs] = [performance.now(), store.cluster.time.nowMs()];
  await client.call('/etcdserverpb.Lease/LeaseGrant', { ID: '7', TTL: '5' });
  const stream = client.open('/etcdserverpb.Lease/LeaseKeepAlive');
  // Like etcd's clients, the test renews the lease after each third of its TTL.
  const renewalTimer = setInterval(() => stream.send({ ID: '7' }), 5000 / 3);
  onTestFinished(async () => {
    clearInterval(renewalTimer);
    client.close();
    await store.stop();
  });
  for (let i = 0; i < 10_000; i++) {
    expect((await client.call('/etcdserverpb.KV/Put', { key: 'YQ==', lease: '7' })).code).toBe(0);
  }
  // A busy machine cannot make this check fail, because load only increases the real time.
  expect(store.cluster.time.nowMs() - storeStartMs).toBeLessThan(performance.now() - realStartMs + 1000);
});

test('old revisions stay readable after many writes, large values and a full disk, until the history reaches its size limit', async () => {
  const store = await TestServer.start({ nodes: 1, seed: 1, listen: [{ host: '127.0.0.1', port: 0 }] });
  const client = new GrpcClient(Number(store.addresses[0]?.split(':')[1]));
  onTestFinished(async () => {
    client.close();
    await store.stop();
  });
  const put = async (value: string): Promise<void> =>
    expect((await client.call('/etcdserverpb.KV/Put', { key: 'YQ==', value })).code).toBe(0);
  const hasFirstWrite = async (): Promise<boolean> =>
    (await client.call('/etcdserverpb.KV/Range', { key: 'YQ==', revision: '2' })).code === 0;
  const mebibyte = Buffer.alloc(2 ** 20, 'v').toString('base64');

  for (let i = 0; i < 65; i++) await Promise.all(Array.from({ length: 100 }, () => put('')));
  expect(await hasFirstWrite()).toBe(true);
  for (let i = 0; i < 20; i++) await put(mebibyte);
  expect(await hasFirstWrite()).toBe(true);
  expect(await store.run('stop\ndisk n1 full\nset b 1')).toMatchObject({ kind: 'failed' });
  expect(await store.run('run 5s\ndisk n1 healthy\nrun 5s')).toMatchObject({ kind: 'ok' });
  expect(await hasFirstWrite()).toBe(true);
  // These writes take the history past its limit of 64 MiB.
  for (let i = 0; i < 50; i++) await put(mebibyte);
  expect(await hasFirstWrite()).toBe(false);
});

test('no call ends with `DeadlineExceeded` before its deadline, because the Go client would then retry it', async () => {
  const store = await TestServer.start({ nodes: 1, seed: 1, listen: [{ host: '127.0.0.1', port: 0 }] });
  const client = new GrpcClient(Number(store.addresses[0]?.split(':')[1]));
  onTestFinished(async () => {
    client.close();
    await store.stop();
  });
  await store.run('delay 1000 1h');
  const measureCall = async (): Promise<number> => {
    const sentAtMs = performance.now();
    // In `grpc-timeout`, the unit `m` means milliseconds. Status code 4 is `DeadlineExceeded`.
    const { code } = await client.call('/etcdserverpb.KV/Put', { key: 'YQ==' }, { 'grpc-timeout': '490m' });
    expect(code).toBe(4);
    return performance.now() - sentAtMs;
  };
  // The calls start 20 ms apart, so that their deadlines fall at different points between the server's deadline checks.
  const calls = [measureCall()];
  const sendTimer = setInterval(() => calls.push(measureCall()), 20);
  await calls[0]?.finally(() => clearInterval(sendTimer));
  // A busy machine cannot make this check fail, because load only makes the calls take longer.
  expect(Math.min(...(await Promise.all(calls)))).toBeGreaterThan(490);
});
