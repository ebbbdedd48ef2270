/**
 * Tests that no write whose call has ended takes effect after `reset()`, whatever fault has held that write back, and
 * that reads go on across `reset()`.
 */

import { once } from 'node:events';
import { type Socket, connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { sleepFor } from '../../src/client/clock.ts';
import { StoreClient } from '../../src/client/store-client.ts';
import type { ClusterHandle } from '../../src/cluster/api.ts';
import { assert } from '../../src/lib/assert.ts';
import type { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { runInVirtualTime } from '../client/cluster/virtual-fixture.ts';
import { sendAndReadLines } from '../server/raw-connection.ts';
import { until } from '../support/until.ts';
import { sharedCluster } from './support.ts';

type TestedCluster = Pick<ClusterHandle, 'client' | 'isolate' | 'link' | 'node' | 'nodes'>;

/** Each fault holds back the writes at n1, which leads, or at n2. */
const FAULTS = {
  'an isolated follower': (cluster) => cluster.isolate(2),
  'an isolated leader': (cluster) => cluster.isolate(1),
  'a link that loses everything': (cluster) => cluster.link(2, 1, { loss: 1 }),
  'a slow link': (cluster) => cluster.link(2, 1, { delayMs: 1000 }),
  'a frozen follower': (cluster) => cluster.node(2).freeze(),
  'a frozen leader': (cluster) => cluster.node(1).freeze(),
  'a crashed majority': (cluster) => Promise.all([1, 3].map((id) => cluster.node(id).crash())),
  'slow disks': (cluster) => cluster.nodes.map((node) => node.setDisk('slow')),
  'full disks': (cluster) => cluster.nodes.map((node) => node.setDisk('full')),
} satisfies Record<string, (cluster: TestedCluster) => unknown>;

function getPort(address: string): number {
  return Number(address.split(':')[1]);
}

function createClient(cluster: TestedCluster, options: Parameters<TestedCluster['client']>[0]): StoreClient {
  const client = cluster.client(options);
  assert(client instanceof StoreClient, 'Expected a client that can grant leases');
  return client;
}

/** Writes a key and grants a lease at n1 and at n2, with and without a session, and gives up after `timeoutMs`. */
async function abandonWrites(cluster: TestedCluster, timeoutMs: number, injectFault: () => unknown): Promise<void> {
  const clients = [1, 2].flatMap((node) =>
    [false, true].map((atMostOnce) => createClient(cluster, { node, atMostOnce, timeoutMs })),
  );
  // A client's first write opens its session.
  await Promise.allSettled(clients.map((client) => client.set('first', '1')));
  await injectFault();

  const writes = clients.flatMap((client, i) => [
    client.set(`late/${i}`, '1'),
    client.executeOperation({ kind: 'leaseGrant', id: BigInt(i + 1), ttlSeconds: 600 }),
  ]);
  await Promise.allSettled(writes);
  await Promise.all(clients.map((client) => client.close()));
}

async function expectEmptyStore(cluster: TestedCluster): Promise<void> {
  await using client = createClient(cluster, {});
  expect((await client.scan('')).map(({ key }) => String(key))).toEqual([]);
  expect(await client.query({ kind: 'leases' })).toMatchObject({ ids: [] });
}

describe('a simulated cluster', () => {
  const EVERY_MESSAGE = { links: [], kinds: [], selection: 'all' } as const;
  const faults: Record<string, (cluster: VirtualCluster) => unknown> = {
    ...FAULTS,
    'a link that takes a minute': (cluster) => cluster.link(2, 1, { delayMs: 60_000 }),
    'held messages': (cluster) => cluster.applyMessageAction('hold', { ...EVERY_MESSAGE, kinds: ['forward'] }),
  };

  describe.each([60, 300, 900])('whose clients wait for %i ms', (timeoutMs) => {
    test.each(Object.entries(faults))('is empty soon after %s, and stays so', (_, injectFault) =>
      runInVirtualTime(3, async (cluster) => {
        await cluster.transferLeader(1);
        await abandonWrites(cluster, timeoutMs, () => injectFault(cluster));

        const startMs = cluster.time.nowMs();
        await cluster.reset();
        expect(cluster.time.nowMs() - startMs).toBeLessThan(2500);
        cluster.applyMessageAction('release', EVERY_MESSAGE);
        await sleepFor(cluster.time, 3000);
        await expectEmptyStore(cluster);
      }),
    );
  });
});

describe.each(['channel', 'tcp'] as const)('a real cluster over %s', (transport) => {
  const getCluster = sharedCluster({ transport, clientPorts: true });

  test.each(['a link that loses everything', 'a slow link'] as const)('stays empty after %s', async (fault) => {
    const cluster = await getCluster();
    await cluster.transferLeader(1);
    const [host = '', port] = cluster.node(2).client.split(':');
    const socket = connect({ host, port: Number(port) });
    await once(socket, 'connect');

    await abandonWrites(cluster, 150, () => {
      FAULTS[fault](cluster);
      // The node submits each of these lines only when the one before it has ended.
      socket.write('{"Get":{"key":"line"}}\n{"Set":{"key":"line","value":"1"}}\n'.repeat(50));
    });
    await cluster.reset();
    // By then the link has delivered, and the follower has forwarded again.
    await sleep(1200);
    socket.destroy();
    await expectEmptyStore(cluster);
  });
});

async function readByHttp(address: string): Promise<string> {
  const response = await fetch(`http://${address}/v3/kv/range`, { method: 'POST', body: `{"key":"${btoa('a')}"}` });
  return await response.text();
}

async function readByLines(address: string): Promise<string> {
  const lines = '{"Get":{"key":"a"}}\n{"Txn":{"if":[],"then":[{"Get":{"key":"a"}}]}}\n';
  return (await sendAndReadLines(getPort(address), lines, 2)).join();
}

function formatHttpPut(i: number): string {
  const body = JSON.stringify({ key: btoa(`late/${i}`), value: btoa('1') });
  return `POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
}

async function openSocket(address: string): Promise<Socket> {
  const socket = connect(getPort(address), '127.0.0.1');
  onTestFinished(() => void socket.destroy());
  await once(socket, 'connect');
  return socket;
}

describe('a real cluster with client ports', () => {
  const getCluster = sharedCluster({ clientPorts: true });

  test('fails no read while it is healthy', async () => {
    const cluster = await getCluster();
    // A node's first transaction also opens its session, which is a write.
    await Promise.all(cluster.nodes.map(({ client }) => readByLines(client)));

    const resets = { isDone: false };
    const responses: string[] = [];
    const polls = cluster.nodes.flatMap(({ client }) =>
      [readByHttp, readByLines].map(async (read) => {
        while (!resets.isDone) responses.push(await read(client));
      }),
    );
    for (let i = 0; i < 10; i++) await cluster.reset();
    resets.isDone = true;
    await Promise.all(polls);
    expect(responses.filter((text) => text.includes('has reset'))).toEqual([]);
  });

  test.each([
    ['a follower', 2, false],
    ['the leader', 1, false],
    ['a node that the test thaws', 1, true],
  ])('stays empty after writes that waited to be accepted by %s', async (_, id, isThawed) => {
    const cluster = await getCluster();
    await cluster.transferLeader(1);
    const node = cluster.node(id);
    node.freeze();
    for (let i = 0; i < 300; i++) {
      const socket = connect(getPort(node.client), '127.0.0.1');
      socket.end(formatHttpPut(i));
      await once(socket, 'finish');
      socket.destroy();
    }
    if (isThawed) node.thaw();

    await cluster.reset();
    // Connections are accepted in order, so this write follows all the others.
    await sendAndReadLines(getPort(node.client), '{"Delete":{"key":"last"}}\n');
    await expectEmptyStore(cluster);
  });

  test('ends the writes that are queued on one connection, while other connections keep reading', async () => {
    const cluster = await getCluster();
    const node = cluster.node(1);
    for (let i = 0; i < 20; i++) {
      const reader = await openSocket(node.client);
      const read = (): boolean => reader.write('{"Get":{"key":"a"}}\n');
      reader.on('data', read);
      read();
    }
    const writer = await openSocket(node.client);
    let responses = '';
    writer.on('data', (chunk) => (responses += String(chunk)));

    node.freeze();
    const writeCount = 400;
    const requests = Array.from({ length: writeCount }, (_, i) => formatHttpPut(i));
    await new Promise((resolve) => writer.write(requests.join(''), resolve));
    await cluster.reset();
    await until('each write has a response', () => responses.split('HTTP/1.1 ').length > writeCount);
    await expectEmptyStore(cluster);
  });

  test('rejects while writes are queued behind responses that nobody reads', async () => {
    const cluster = await getCluster();
    const node = cluster.node(1);
    await using client = cluster.client();
    await client.set('a', 'x'.repeat(500_000));
    const socket = await openSocket(node.client);

    node.freeze();
    const lines = `${'{"Get":{"key":"a"}}\n'.repeat(2000)}{"Set":{"key":"late","value":"1"}}\n`;
    await new Promise((resolve) => socket.write(lines, resolve));
    // The reset of a healthy cluster ends no read, so these responses fill all buffers.
    node.thaw();
    await expect(cluster.reset()).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('n1 has not ended its queued requests'),
    });

    socket.destroy();
    await cluster.reset();
    await expectEmptyStore(cluster);
  });
});
