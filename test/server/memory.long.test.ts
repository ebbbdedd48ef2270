/**
 * In every protocol, the server reserves memory before it builds a response, and no client can starve the others.
 * Requests and watches that wait for memory are processed exactly once and in order.
 */

import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { createPut } from '../../src/kv/operation.ts';
import type { ServerLimits } from '../../src/server/connection.ts';
import type { NodeServer } from '../../src/server/node-server.ts';
import { collectGarbage } from '../support/garbage.ts';
import { StoreService } from './etcd/store-service.ts';
import { GREEDY_CLIENTS, LARGE_KEY_VALUES, expectToBeServed, startGreedyClient } from './greedy-clients.ts';
import { openRawConnection } from './raw-connection.ts';
import { startServer } from './start-server.ts';

const MIB = 1_048_576;
const BUDGET_BYTES = 32 * MIB;

let service: StoreService;
let server: NodeServer;
const sockets: Socket[] = [];

async function openServer(limits: Partial<ServerLimits> = {}): Promise<void> {
  service = new StoreService();
  for (const [key, value] of LARGE_KEY_VALUES) service.apply(createPut(key, value));
  // As in a real node, many requests are in flight before the first one gets its reply.
  service.deliver = (send) => void setImmediate(send);
  const allLimits = { memoryBudgetBytes: BUDGET_BYTES, lingerMs: 100, evictionMs: 50, ...limits };
  const probes = { host: '127.0.0.1', port: 0 };
  server = await startServer(service, { limits: allLimits, probes });
}

afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
});

function measureLiveBytes(): number {
  // V8 frees dead buffers in the background. The second collection waits for that to finish.
  collectGarbage();
  collectGarbage();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

/** Waits until the event loop is mostly idle, which means that the server has finished its work. */
async function waitUntilIdle(): Promise<void> {
  for (let isBusy = true; isBusy;) {
    const before = performance.eventLoopUtilization();
    await sleep(30);
    isBusy = performance.eventLoopUtilization(before).utilization > 0.5;
  }
}

const CLIENTS = GREEDY_CLIENTS.filter(([, , traits]) => traits?.needsRealNode !== true);

test.for(CLIENTS)('clients that leave %s unread stay within the budget', async ([, bytes, traits]) => {
  await openServer({ evictionMs: Infinity });
  // The server of the previous test becomes garbage only after its last callbacks have run.
  await waitUntilIdle();
  const baselineBytes = measureLiveBytes();
  // A client that can have only one response in flight needs more connections to fill the budget.
  for (let i = 0; i < (traits?.isModest === true ? 24 : 4); i++) {
    sockets.push(startGreedyClient(server.port, bytes));
  }
  await expect.poll(() => server.connectionCount).toBe(sockets.length);
  await waitUntilIdle();
  expect(server.connectionCount).toBe(sockets.length);
  expect(measureLiveBytes() - baselineBytes).toBeLessThan(BUDGET_BYTES + 8 * MIB);
});

test('clients that do not read are evicted when a well-behaved client needs their memory', async () => {
  await openServer();
  const [, bytes] = CLIENTS.find(([name]) => name === 'gRPC Election.Leader responses') ?? expect.fail();
  for (let i = 0; i < 12; i++) sockets.push(startGreedyClient(server.port, bytes));
  await expect.poll(() => service.requests.length).toBeGreaterThan(0);
  await waitUntilIdle();
  await expectToBeServed(server.port);
  await expect.poll(() => sockets.some(({ closed }) => closed)).toBe(true);
});

async function fetchReadiness(): Promise<string> {
  return (await fetch(`http://127.0.0.1:${server.probePort}/readyz`)).text();
}

test('JSON watches that waited for memory get each change once', async () => {
  await openServer({ evictionMs: Infinity });
  const connections = await Promise.all(Array.from({ length: 8 }, () => openRawConnection(server.port)));
  sockets.push(...connections.map(({ socket }) => socket));
  for (const socket of sockets) socket.write('{"Watch":{"prefix":"w"}}\n');
  await Promise.all(connections.map((connection) => connection.waitForLines(1)));
  for (const key of ['w1', 'w2', 'w3']) service.apply(createPut(key, 'v'.repeat(MIB)));
  for (const lines of await Promise.all(connections.map((connection) => connection.waitForLines(4)))) {
    expect(lines.slice(1).map((line) => /"key":"(\w+)"/.exec(line)?.[1])).toEqual(['w1', 'w2', 'w3']);
  }
});

test('JSON requests that waited for memory take effect in the order in which they were sent', async () => {
  await openServer();
  const connection = await openRawConnection(server.port);
  sockets.push(connection.socket);
  const reads = '{"Get":{"key":"big/10"}}\n{"Get":{"key":"k"}}\n'.repeat(10);
  connection.socket.write(['1', '2'].map((value) => `{"Set":{"key":"k","value":"${value}"}}\n${reads}`).join(''));
  // Each response becomes one character: "-" for a write, "v" for the large value, and "1" or "2" for the value of k.
  const values = (await connection.waitForLines(42)).map((line) => /"data":"(.)/.exec(line)?.[1] ?? '-');
  expect(values.join('')).toBe(`-${'v1'.repeat(10)}-${'v2'.repeat(10)}`);
});

test('a node at its connection limit is not ready', async () => {
  await openServer({ connectionsMax: 2 });
  for (let i = 0; i < 2; i++) sockets.push((await openRawConnection(server.port)).socket);
  await expect.poll(fetchReadiness).toBe('The node is at its limit of 2 connections\n');
  sockets.pop()?.destroy();
  await expect.poll(fetchReadiness).toBe('ok\n');
});
