/** Tests gRPC's health checks for readiness and liveness. */

import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { createErrorReply } from '../../../src/net/protocol.ts';
import { findHealthProblem } from '../../../src/server/etcd/health.ts';
import type { NodeServer } from '../../../src/server/node-server.ts';
import { until } from '../../support/until.ts';
import { STATUS } from '../fake-service.ts';
import { startServer } from '../start-server.ts';
import { type Call, GrpcClient } from './grpc-client.ts';
import { StoreService } from './store-service.ts';

const CHECK = '/grpc.health.v1.Health/Check';
const WATCH = '/grpc.health.v1.Health/Watch';

let service: StoreService;
let server: NodeServer;
let client: GrpcClient;

beforeEach(async () => {
  service = new StoreService();
  server = await startServer(service, { limits: { lingerMs: 100 } });
  client = new GrpcClient(server.port);
});

afterEach(() => {
  vi.useRealTimers();
  client.close();
});

/** Makes the node live but not ready. */
function makeNodeLag(): void {
  service.intercept = ({ kind }) => (kind === 'ready' ? createErrorReply('unavailable', 'It lags') : undefined);
}

function makeNodeFail(): void {
  service.intercept = () => ({ kind: 'status', status: { ...STATUS, storage: 'failed' } });
}

test.each(['failed', 'conflict'] as const)('a node whose storage state is "%s" is not live', (storage) => {
  expect(findHealthProblem({ kind: 'status', status: { ...STATUS, storage } })).toBe('It has stopped');
});

async function waitForStatuses(call: Call, count: number): Promise<readonly unknown[]> {
  await until(() => call.responses.length >= count);
  return call.responses;
}

test.each([
  ['', ['SERVING', 'NOT_SERVING', 'NOT_SERVING']],
  ['readiness', ['SERVING', 'NOT_SERVING', 'NOT_SERVING']],
  ['liveness', ['SERVING', 'SERVING', 'NOT_SERVING']],
])('the service "%s" reports whether a node is healthy, lags or has failed', async (name, expected) => {
  const statuses: unknown[] = [];
  for (const changeHealth of [() => undefined, makeNodeLag, makeNodeFail]) {
    changeHealth();
    const { responses } = await client.call(CHECK, { service: name });
    statuses.push(...responses);
  }
  expect(statuses).toEqual(expected.map((status) => ({ status })));
});

test('both Check and Watch report an unknown service name as unknown', async () => {
  // The gRPC status code 5 is NOT_FOUND.
  expect(await client.call(CHECK, { service: 'x' })).toMatchObject({ code: 5, message: 'unknown service' });
  const call = client.open(WATCH);
  call.send({ service: 'x' });
  expect(await waitForStatuses(call, 1)).toEqual([{ status: 'SERVICE_UNKNOWN' }]);
});

test('health watchers receive each status change once, and the server polls the node once for all of them', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  const calls = Array.from({ length: 3 }, () => client.open(WATCH));
  for (const call of calls) call.send({});
  for (const call of calls) expect(await waitForStatuses(call, 1)).toEqual([{ status: 'SERVING' }]);
  const countBefore = service.requests.length;
  vi.advanceTimersByTime(2000);
  // The server checks the node once per second, however many watchers there are.
  expect(service.requests).toHaveLength(countBefore + 2);
  makeNodeLag();
  vi.advanceTimersByTime(2000);
  for (const call of calls) {
    expect(await waitForStatuses(call, 2)).toEqual([{ status: 'SERVING' }, { status: 'NOT_SERVING' }]);
  }
  client.close();
  await until(() => server.connectionCount === 0);
  const countAfter = service.requests.length;
  vi.advanceTimersByTime(2000);
  expect(service.requests).toHaveLength(countAfter);
});

test.each([
  ['', [200, 503, 503]],
  ['?serializable=false', [200, 503, 503]],
  ['?exclude=NOSPACE', [200, 503, 503]],
  ['?serializable=true', [200, 200, 503]],
  ['?exclude=NOSPACE&serializable=true', [200, 200, 503]],
])('/health%s reports whether a node is healthy, lags or has failed', async (query, expected) => {
  const statuses: number[] = [];
  for (const changeHealth of [() => undefined, makeNodeLag, makeNodeFail]) {
    changeHealth();
    const response = await fetch(`http://127.0.0.1:${server.port}/health${query}`);
    expect(await response.json()).toMatchObject({ health: String(response.ok) });
    statuses.push(response.status);
  }
  expect(statuses).toEqual(expected);
});

test.each([
  ['/health', 503, '{"health":"false","reason":"ALARM NOSPACE"}'],
  ['/health?exclude=CORRUPT', 503, '{"health":"false","reason":"ALARM NOSPACE"}'],
  ['/health?exclude=CORRUPT&exclude=NOSPACE', 200, '{"health":"true","reason":""}'],
  ['/health?serializable=true', 200, '{"health":"true","reason":""}'],
  ['/readyz', 200, 'ok\n'],
  ['/livez', 200, 'ok\n'],
])('on a full store, %s responds with %d', async (path, status, body) => {
  service.intercept = ({ kind }) =>
    kind === 'status' ? { kind: 'status', status: { ...STATUS, storage: 'full' } } : undefined;
  const response = await fetch(`http://127.0.0.1:${server.port}${path}`);
  expect([response.status, await response.text()]).toEqual([status, body]);
});
