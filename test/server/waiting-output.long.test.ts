/** Output that waits for a slow client holds about as much memory as is counted for it. */

import { once } from 'node:events';
import { createServer, connect } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { defined } from '../../src/lib/assert.ts';
import { FrameType } from '../../src/net/http2/frames.ts';
import { INITIAL_WINDOW_BYTES } from '../../src/net/http2/writer.ts';
import { SERVER_LIMITS } from '../../src/server/connection.ts';
import { ServerMetrics } from '../../src/server/counters.ts';
import { Context } from '../../src/server/etcd/context.ts';
import { type HttpResponse, serveHttp } from '../../src/server/etcd/gateway.ts';
import { Http1Connection } from '../../src/server/http1-connection.ts';
import { MemoryBudget } from '../../src/server/memory-budget.ts';
import { FairSocket, TurnScheduler } from '../../src/server/turns.ts';
import { collectGarbage } from '../support/garbage.ts';
import { buildFrame, buildHeaders, buildSettings, openTestConnection, uint32 } from '../support/http2-frames.ts';
import { until } from '../support/until.ts';
import { FakeService } from './fake-service.ts';

const INITIAL_WINDOW_SIZE = 4;
const MESSAGE_BYTES = 30;
const MESSAGE_COUNT = 100_000;

function measureMemory(): number {
  // The second collection waits until the first has freed its buffers.
  collectGarbage();
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

/** Returns how much more memory is in use after `run`. */
function measureGrowth(run: () => void): number {
  const bytesBefore = measureMemory();
  run();
  return measureMemory() - bytesBefore;
}

test.each([
  { what: 'short messages', streamCount: 1, count: MESSAGE_COUNT, bytes: MESSAGE_BYTES, bufferBytes: MESSAGE_BYTES },
  { what: 'views of large buffers', streamCount: 1, count: 500, bytes: 5000, bufferBytes: 65_536 },
  { what: 'the first messages of streams', streamCount: 200, count: 1, bytes: 10_000, bufferBytes: 262_144 },
])('HTTP/2: $what that wait for the window', ({ streamCount, count, bytes, bufferBytes }) => {
  const connection = openTestConnection();
  connection.send(buildSettings([INITIAL_WINDOW_SIZE, 0]));
  for (let i = 0; i < streamCount; i++) connection.send(buildHeaders(2 * i + 1));

  const grownBytes = measureGrowth(() => {
    for (const stream of connection.streams.values()) {
      for (let i = 0; i < count; i++) stream.write(new Uint8Array(bufferBytes).fill(i).subarray(0, bytes));
    }
  });
  expect(connection.server.unsentBytes).toBe(streamCount * count * bytes);
  expect(grownBytes).toBeLessThan(2 * connection.server.unsentBytes);

  const windowUpdate = buildFrame(FrameType.windowUpdate, 0, 1, uint32(60_000));
  const received = Buffer.concat(connection.send(windowUpdate).map(({ payload }) => payload));
  expect(received).toHaveLength(Math.min(60_000, count * bytes));
  expect(received.every((byte, offset) => byte === Math.floor(offset / bytes) % 256)).toBe(true);
});

test('HTTP/2: the last byte of a chunk does not keep it while it waits for the window of the connection', () => {
  const connection = openTestConnection();
  connection.send(buildSettings([INITIAL_WINDOW_SIZE, 1_000_000]), buildHeaders(1));
  const stream = defined(connection.streams.get(1), 'the stream');
  const chunk = new Uint8Array(200_000).fill(7);
  stream.write(chunk);
  connection.send(buildFrame(FrameType.windowUpdate, 0, 0, uint32(199_999 - INITIAL_WINDOW_BYTES)));
  expect(stream.unsentBytes).toBe(1);

  // A view of the chunk would show this change.
  chunk[199_999] = 0;
  const frames = connection.send(buildFrame(FrameType.windowUpdate, 0, 0, uint32(1)));
  expect(frames.map(({ payload }) => [...payload])).toEqual([[7]]);
});

test('HTTP/1.1: short messages that wait for the socket', async () => {
  const service = new FakeService();
  const scheduler = new TurnScheduler();
  const limits = SERVER_LIMITS;
  const budget = new MemoryBudget(limits);
  const metrics = new ServerMetrics();
  const host = { service, metrics, forward: true, handshaker: undefined, limits, budget, scheduler, nowMs: () => 0 };
  const responses: HttpResponse[] = [];
  const server = createServer((socket) => {
    void new Http1Connection(
      new FairSocket(socket, scheduler),
      host,
      new Context(service, true),
      (request, response, client) => {
        responses.push(response);
        return serveHttp(request, response, client);
      },
    );
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const address = server.address();
  const client = connect(typeof address === 'object' ? (address?.port ?? 0) : 0, '127.0.0.1').pause();
  onTestFinished(() => void client.resetAndDestroy());
  onTestFinished(() => void server.close());
  client.write('POST /v3/watch HTTP/1.1\r\nHost: here\r\nContent-Length: 100\r\n\r\n');
  await until('the request has arrived', () => responses.length > 0);

  const response = defined(responses[0], 'the response');
  // The microtask passes the first chunk to the socket, which cannot complete the write before the event loop continues.
  response.write(new Uint8Array(MESSAGE_BYTES));
  await Promise.resolve();
  const grownBytes = measureGrowth(() => {
    for (let i = 0; i < MESSAGE_COUNT; i++) response.write(new Uint8Array(MESSAGE_BYTES));
  });
  expect(grownBytes).toBeLessThan(2 * response.unsentBytes);
});
