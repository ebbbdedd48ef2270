/** Tests that the single address of the test server keeps working when any minority of the nodes fails. */
import { once } from 'node:events';
import { connect as dial, createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { connect } from '../../../src/client/connect.ts';
import { at } from '../../../src/lib/assert.ts';
import { TestServer, type TestServerOptions } from '../../../src/sim/script/test-server.ts';
import { sendLine } from '../../cluster/support.ts';
import { GrpcClient } from '../../server/etcd/grpc-client.ts';
import { until } from '../../support/until.ts';

/** The key "a" in base64. */
const KEY = 'YQ==';
/** With this gRPC metadata, etcd fails a call at once if there is no leader. */
const REQUIRE_LEADER_METADATA = { hasleader: 'true' };

async function startStore(options: Partial<TestServerOptions> = {}) {
  const listen = [{ host: '127.0.0.1', port: 0 }];
  const store = await TestServer.start({ nodes: 3, seed: 1, isTimeStopped: true, listen, ...options });
  const address = at(store.addresses, 0);
  const port = Number(address.split(':')[1]);
  const client = new GrpcClient(port);
  onTestFinished(async () => {
    client.close();
    await store.stop();
  });
  const run = async (script: string): Promise<void> =>
    expect(await store.run(script), script).toMatchObject({ kind: 'ok' });
  const put = () => client.call('/etcdserverpb.KV/Put', { key: KEY, value: KEY }, REQUIRE_LEADER_METADATA);
  // Opens a watch, and returns a function that lists the key versions that it has received.
  const watch = (headers = {}): (() => readonly number[]) => {
    const call = client.open('/etcdserverpb.Watch/Watch', headers);
    call.send({ create_request: { key: KEY } });
    return () =>
      call.responses.flatMap((response) => Object(response).events ?? []).map(({ kv }) => Number(kv.version));
  };
  return { store, address, port, client, run, put, watch };
}

function countTo(last: number): readonly number[] {
  return Array.from({ length: last }, (_, i) => i + 1);
}

/** Checks that the fault neither loses nor repeats a write, at whichever stage of the write it hits the leader. */
async function expectWriteAppliedOnce(fault: 'crash' | 'freeze' | 'isolate'): Promise<void> {
  const { store, run, put, watch } = await startStore();
  const { cluster } = store;
  const listVersions = watch();
  await put();
  // Each round injects the fault `delayMs` after the request arrives. The links are slow so that the write takes
  // several milliseconds, and the rounds hit different stages of it.
  for (const delayMs of countTo(12)) {
    for (const from of countTo(3)) for (const to of countTo(3)) if (from !== to) cluster.link(from, to, { delayMs: 4 });
    const leader = cluster.node(cluster.view().leader);
    const stopListening = cluster.onClientRequest(() => {
      stopListening();
      const stopTimer = cluster.time.runEvery(delayMs, () => {
        stopTimer();
        void (fault === 'isolate' ? cluster.isolate(leader.id) : leader[fault]());
      });
      return () => undefined;
    });
    expect((await put()).code).toBe(0);
    await run('run 20ms');
    await run(`${{ crash: 'restart', freeze: 'thaw', isolate: 'rejoin' }[fault]} n${leader.id}\nrun 1s`);
  }
  await until('the watch has caught up', () => listVersions().length >= 13);
  expect(listVersions()).toEqual(countTo(13));
}

async function post(address: string, path: string) {
  return Object(await (await fetch(`http://${address}/v3/${path}`, { method: 'POST', body: '{}' })).json());
}

const FAULTS = ['crash', 'freeze', 'isolate', 'wipe', 'restart', 'remove'].map((verb) => `${verb} leader`);

test.each([...FAULTS, 'disk leader failing'])('no call is affected by "%s"', async (fault) => {
  const { address, client, run, put, watch } = await startStore();
  const listVersions = watch(REQUIRE_LEADER_METADATA);
  await client.call('/etcdserverpb.Lease/LeaseGrant', { ID: '7', TTL: '60' });
  const renewals = client.open('/etcdserverpb.Lease/LeaseKeepAlive', REQUIRE_LEADER_METADATA);
  await run(fault);
  renewals.send({ ID: '7' });
  const [health, status, putOutcome] = await Promise.all([
    fetch(`http://${address}/health`),
    put().then(() => post(address, 'maintenance/status')),
    put(),
  ]);
  expect([health.status, putOutcome.code, status.leader]).toEqual([200, 0, status.header.member_id]);
  await until('both streams have responses', () => listVersions().length >= 2 && renewals.responses.length === 1);
  expect(listVersions()).toEqual([1, 2]);
});

test('a write in flight is applied once and seen once by a watch, no matter when the fault "crash" hits the leader', () =>
  expectWriteAppliedOnce('crash'));

test.each(['crash n1\ncrash n2', 'partition n1 | n2 | n3'])(
  'after the commands %j, calls fail as in etcd and a watch waits for a majority',
  async (fault) => {
    const { address, client, run, put, watch } = await startStore();
    const listVersions = watch();
    await put();
    await run(`${fault}\nrun 3s`);
    // Status code 14 is `Unavailable`.
    expect(await put()).toMatchObject({ code: 14, message: 'etcdserver: no leader' });
    const timedOutPut = await client.call('/etcdserverpb.KV/Put', { key: KEY }, { 'grpc-timeout': '5S' });
    expect(timedOutPut).toMatchObject({ code: 14, message: 'etcdserver: request timed out' });
    const health = await fetch(`http://${address}/health`);
    expect(await health.json()).toEqual({ health: 'false', reason: 'RAFT NO LEADER' });
    const body = `${fault.startsWith('crash') ? 'restart all' : 'heal'}\nrun until leader`;
    expect((await fetch(`http://${address}/do`, { method: 'POST', body })).status).toBe(200);
    const listLaterVersions = watch();
    await put();
    await until('the watches have the write', () => listVersions().length >= 2 && listLaterVersions().length > 0);
    expect([listVersions(), listLaterVersions()]).toEqual([[1, 2], [2]]);
  },
);

test('a watch continues after the revision of its last event was compacted and all disks were temporarily full', async () => {
  const { client, run, put, watch } = await startStore();
  const listVersions = watch();
  await put();
  // These writes to another key ("b") move the revision past the last event of the watch.
  for (let i = 0; i < 3; i++) await client.call('/etcdserverpb.KV/Put', { key: 'Yg==' });
  expect(await client.call('/etcdserverpb.KV/Compact', { revision: '5' })).toMatchObject({ code: 0 });
  await run('crash leader\nrun until leader\nrestart all\nrun 2s\ndisk n1 full\ndisk n2 full\ndisk n3 full');
  expect((await put()).code).not.toBe(0);
  await run('run 5s\ndisk n1 healthy\ndisk n2 healthy\ndisk n3 healthy\nrun 3s');
  await put();
  await until('the watch has the write', () => listVersions().length >= 2);
  expect(listVersions()).toEqual(countTo(listVersions().length));
});

test('requests get responses while a reset replaces all nodes', async () => {
  const { run, put } = await startStore();
  await run('wipe n2');
  const state = { isReset: false };
  const writers = countTo(4).map(async () => {
    // A put either succeeds (0) or fails with `Unavailable` (14).
    while (!state.isReset) expect([0, 14]).toContain((await put()).code);
  });
  await run('reset');
  state.isReset = true;
  await Promise.all(writers);
  expect((await put()).code).toBe(0);
});

test('the member list shows the advertised URLs, or the address that the client dialed if the advertised host is 0.0.0.0', async () => {
  const namedStore = await startStore({ name: 'main', advertisedUrls: ['http://etcd:2379'] });
  expect((await post(namedStore.address, 'cluster/member/list')).members).toMatchObject(
    ['main', 'main-2', 'main-3'].map((name) => ({ name, clientURLs: ['http://etcd:2379'] })),
  );
  const { port } = await startStore({ nodes: 1, advertisedUrls: ['http://0.0.0.0:2379'] });
  const portForwarder = createServer((socket) => socket.pipe(dial(port, '127.0.0.1')).pipe(socket));
  await once(portForwarder.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void portForwarder.close());
  const forwardedAddress = `127.0.0.1:${Object(portForwarder.address()).port}`;
  expect((await post(forwardedAddress, 'cluster/member/list')).members).toMatchObject([
    { clientURLs: [`http://${forwardedAddress}`] },
  ]);
});

test('two stores with the same seed have different cluster and session ids, but the same run hash', async () => {
  const [one, other] = [await startStore(), await startStore()];
  await expect(connect([one.address, other.address])).rejects.toMatchObject({ code: 'other_cluster' });
  const sessions = [await sendLine(one.address, 'OpenSession'), await sendLine(other.address, 'OpenSession')];
  expect(sessions).toMatchObject([{ status: 'ok' }, { status: 'ok' }]);
  expect(sessions[0]).not.toEqual(sessions[1]);
  const client = await connect(one.address);
  onTestFinished(() => client.close());
  await client.increment('n');
  await one.run('crash leader');
  expect(await client.increment('n')).toBe(2);
  const sameSeedStores = [await startStore(), await startStore()];
  for (const { run, put } of sameSeedStores) await put().then(() => run('crash leader').then(put));
  expect(at(sameSeedStores, 0).store.cluster.hash).toBe(at(sameSeedStores, 1).store.cluster.hash);
});

test('starting fails if a port is in use', async () => {
  const { port } = await startStore({ nodes: 1 });
  await expect(startStore({ listen: [{ host: '127.0.0.1', port }] })).rejects.toThrow('the port is taken');
});

test.each(['freeze', 'isolate'] as const)(
  'a write in flight is applied once and seen once by a watch, no matter when the fault "%s" hits the leader',
  expectWriteAppliedOnce,
);
