/** The server reserves memory before it builds a response, in every protocol, and no client can keep the others from being served. */
import type { Socket } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { afterEach, expect, test } from 'vitest';
import { putOf } from '../../src/kv/operation.ts';
import type { ServerLimits } from '../../src/server/connection.ts';
import { NodeServer } from '../../src/server/node-server.ts';
import { StoreService } from './etcd/store-service.ts';
import { GREEDY_CLIENTS, LARGE_ROWS, expectToBeServed, startGreedyClient } from './greedy-clients.ts';
import { open } from './wire.ts';

const MIB = 1_048_576;
const BUDGET_BYTES = 32 * MIB;

let service: StoreService;
let server: NodeServer;
const sockets: Socket[] = [];

async function openServer(limits: Partial<ServerLimits> = {}): Promise<void> {
  service = new StoreService();
  for (const [key, value] of LARGE_ROWS) service.apply(putOf(key, value));
  // As in a node, many requests are in flight before the first one is answered.
  service.deliver = (send) => void setImmediate(send);
  const all = { clientsBytesMax: BUDGET_BYTES, lingerMs: 100, evictionMs: 50, ...limits };
  const probes = { host: '127.0.0.1', port: 0 };
  server = await NodeServer.listen({ ...probes, service, forward: true, limits: all, probes });
}

afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  await server.close();
});

function measureLiveBytes(): number {
  setFlagsFromString('--expose-gc');
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the collector, by its only name
  const collect = runInNewContext('gc') as () => void;
  // The second run waits until the buffers that the first one found dead are freed.
  collect();
  collect();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

/** Waits until the server has stopped working. */
async function settle(): Promise<void> {
  for (let isBusy = true; isBusy;) {
    const before = performance.eventLoopUtilization();
    await new Promise((resolve) => void setTimeout(resolve, 30));
    isBusy = performance.eventLoopUtilization(before).utilization > 0.5;
  }
}

async function probe(): Promise<string> {
  return (await fetch(`http://127.0.0.1:${server.probePort}/readyz`)).text();
}

// The store of these tests has no status and makes no snapshots.
const CLIENTS = GREEDY_CLIENTS.filter(([name]) => !/metrics|snapshots/.test(name));

test.each(CLIENTS)('clients that leave %s unread stay within the budget', async (name, bytes) => {
  await openServer({ evictionMs: Infinity });
  // The server of the last test is garbage only when its last callbacks have run.
  await settle();
  const before = measureLiveBytes();
  for (let i = 0; i < (/^an? |HTTP\/1.1 reads/.test(name) ? 24 : 4); i++)
    sockets.push(startGreedyClient(server.port, bytes));
  await expect.poll(() => server.connections).toBe(sockets.length);
  await settle();
  expect(server.connections).toBe(sockets.length);
  expect(measureLiveBytes() - before).toBeLessThan(BUDGET_BYTES + 8 * MIB);
});

test('clients that do not read are evicted when a well-behaved one needs their memory', async () => {
  await openServer();
  const [, bytes] = CLIENTS.find(([name]) => name === 'gRPC leaders') ?? expect.fail();
  for (let i = 0; i < 12; i++) sockets.push(startGreedyClient(server.port, bytes));
  await expect.poll(() => service.requests.length).toBeGreaterThan(0);
  await settle();
  await expectToBeServed(server.port);
  await expect.poll(() => sockets.some(({ closed }) => closed)).toBe(true);
});

test('JSON watches that waited for memory get each change once', async () => {
  await openServer({ evictionMs: Infinity });
  const wires = await Promise.all(Array.from({ length: 8 }, () => open(server.port)));
  sockets.push(...wires.map(({ socket }) => socket));
  for (const socket of sockets) socket.write('{"Watch":{"prefix":"w"}}\n');
  await Promise.all(wires.map((wire) => wire.waitLines(1)));
  for (const key of ['w1', 'w2', 'w3']) service.apply(putOf(key, 'v'.repeat(MIB)));
  for (const lines of await Promise.all(wires.map((wire) => wire.waitLines(4))))
    expect(lines.slice(1).map((line) => /"key":"(\w+)"/.exec(line)?.[1])).toEqual(['w1', 'w2', 'w3']);
});

test('JSON requests that waited for memory take effect in their order', async () => {
  await openServer();
  const wire = await open(server.port);
  sockets.push(wire.socket);
  const reads = '{"Get":{"key":"big/10"}}\n{"Get":{"key":"k"}}\n'.repeat(10);
  wire.socket.write(['1', '2'].map((value) => `{"Set":{"key":"k","value":"${value}"}}\n${reads}`).join(''));
  const values = (await wire.waitLines(42)).map((line) => /"data":"(.)/.exec(line)?.[1] ?? '-');
  expect(values.join('')).toBe(`-${'v1'.repeat(10)}-${'v2'.repeat(10)}`);
});

test('a node that accepts no further connection is not ready', async () => {
  await openServer({ connectionsMax: 2 });
  for (let i = 0; i < 2; i++) sockets.push((await open(server.port)).socket);
  await expect.poll(probe).toBe('It is at its limit of 2 connections\n');
  sockets.pop()?.destroy();
  await expect.poll(probe).toBe('ok\n');
});
