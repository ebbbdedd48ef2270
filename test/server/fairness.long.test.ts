/** No client can monopolize the thread of a node, whatever its protocol and port. */

import { once } from 'node:events';
import { connect } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { encodeCallHeaders, encodeClientItems } from '../../src/net/grpc/client-stream.ts';
import { encodeRequestHeaders } from '../../src/net/grpc/grpc-frames.ts';
import { Flag, FrameType } from '../../src/net/http2/frames.ts';
import { TurnScheduler } from '../../src/server/turns.ts';
import { CA_CERT, NODE_CERT } from '../support/certificates.ts';
import { PREFACE, buildFrame, buildSettings, decodeHeaderFields, parseFrames } from '../support/http2-frames.ts';
import { createGetRequest } from '../support/requests.ts';
import { FakeService } from './fake-service.ts';
import { openRawConnection, sendAndReadAll, sendAndReadLines } from './raw-connection.ts';
import { waitForServerClock } from './server-clock.ts';
import {
  HOST,
  LIVEZ_REQUESTS,
  REQUEST_COUNT,
  buildGrpcCall,
  buildHttp2,
  buildHttp2GetRequests,
  send,
  startServerWithProbes,
} from './turns-fixture.ts';

test('all connections share one time limit per event loop turn, which includes the microtasks that their tasks queue', async () => {
  let nowMs = 0;
  const scheduler = new TurnScheduler(() => nowMs);
  const order: number[] = [];
  // A turn may last 10 ms. The first task uses up its turn, and each later turn fits three tasks of 4 ms.
  scheduler.run(() => (nowMs += 10));
  for (let i = 0; i < 7; i++) {
    scheduler.run(() => {
      order.push(i);
      queueMicrotask(() => (nowMs += 4));
    });
  }
  for (const count of [0, 3, 6, 7]) {
    expect(order).toEqual([0, 1, 2, 3, 4, 5, 6].slice(0, count));
    await new Promise((resolve) => void setImmediate(resolve));
  }
});

test('idle connections cannot keep a health probe from connecting', async () => {
  const port = (await startServerWithProbes({})).probePort ?? 0;
  const oldestConnection = await openRawConnection(port);
  // These connections exceed the limit of the probe port, which then closes its oldest connection.
  for (let i = 0; i < 70; i++) await openRawConnection(port);
  await oldestConnection.closed;
  expect(await (await fetch(`http://${HOST}:${port}/livez`)).text()).toBe('ok\n');
});

test('error messages do not echo long input', async () => {
  const { port } = await startServerWithProbes({});
  const longText = 'x'.repeat(8000);
  const getReceived = send(connect(port, HOST), buildGrpcCall(encodeRequestHeaders(`/${longText}`), Buffer.alloc(0)));
  const findMessage = (): string | undefined =>
    decodeHeaderFields(parseFrames(getReceived())).find(({ name }) => name === 'grpc-message')?.value;
  await expect.poll(findMessage).toMatch(/^unknown method \/x{1,200}$/);
  for (const line of [
    `"${longText}"`,
    `{"${longText}":{}}`,
    `{"Get":{"${longText}":1}}`,
    `{"Get":{"key":"a","encoding":"${longText}"}}`,
    `{"${longText}":1,"${longText}":1}`,
  ]) {
    expect((await sendAndReadLines(port, `${line}\n`))[0]).toMatch(/^(?=.*"error").{1,600}$/);
  }
  for (const body of [`{"limit":"${longText}"}`, `{"sort_order":"${longText}"}`, `{"key":"!${longText}"}`]) {
    const response = await fetch(`http://${HOST}:${port}/v3/kv/range`, {
      method: 'POST',
      body: encodeUtf8(body),
    });
    expect(await response.text()).toMatch(/^\{"error".{1,600}$/);
  }
});

test('open streams take memory from the budget until they close, and leave enough for other clients', async () => {
  const server = await startServerWithProbes({ limits: { memoryBudgetBytes: 2_000_000 } });
  const watchHeaders = encodeRequestHeaders('/etcdserverpb.Watch/Watch');
  const streams = Array.from({ length: 1000 }, (_, i) =>
    buildFrame(FrameType.headers, Flag.endHeaders, 2 * i + 1, watchHeaders),
  );
  for (let round = 0; round < 3; round++) {
    const socket = connect(server.port, HOST);
    const getReceived = send(socket, buildHttp2([...streams, buildFrame(FrameType.ping, 0, 0, Buffer.alloc(8))]));
    await expect.poll(() => parseFrames(getReceived()).some(({ type }) => type === FrameType.ping)).toBe(true);
    const rejectedCount = parseFrames(getReceived()).filter(({ type }) => type === FrameType.resetStream).length;
    // One connection gets a quarter of the budget.
    expect(rejectedCount).toBeGreaterThan(700);
    expect(rejectedCount).toBeLessThan(850);
    expect(await sendAndReadLines(server.port, '{"Set":{"key":"a","value":"1"}}\n')).toEqual([
      expect.stringContaining('"ok"'),
    ]);
    socket.destroy();
    await expect.poll(() => server.connectionCount).toBe(0);
  }
});

test.each([
  ['JSON lines', '"Status"\n'.repeat(REQUEST_COUNT)],
  ['HTTP/1.1', LIVEZ_REQUESTS],
  ['HTTP/2 with a window of 0', buildHttp2(buildHttp2GetRequests('/', REQUEST_COUNT), 0)],
  ['HTTP/2 without a request', buildHttp2(Array.from({ length: REQUEST_COUNT }, () => buildSettings()))],
  ['HTTP/2 that stops after its preface', PREFACE],
  ['a client that sends nothing', ''],
])('a TLS port answers plain text with at most one short reply and closes the connection: %s', async (_, input) => {
  const service = new FakeService();
  const server = await startServerWithProbes({
    service,
    tls: { ...NODE_CERT, ca: CA_CERT },
    limits: { partialRequestMs: 100, lingerMs: 100 },
  });
  expect((await sendAndReadAll(server.port, input)).length).toBeLessThan(500);
  const socket = connect({ port: server.port, host: HOST, allowHalfOpen: true });
  send(socket, input);
  await once(socket, 'end');
  await expect.poll(() => server.connectionCount).toBe(0);
  expect(service.requests).toEqual([]);
});

describe('a request does not time out while the server has received its remaining bytes but is too busy to parse them', () => {
  const padding = ' '.repeat(6000);
  const postPrefix = 'POST /v3/kv/range HTTP/1.1\r\nContent-Length:';
  const body = '{"key":"aw=="}';
  const request = { kind: 'request', id: 0, request: createGetRequest(padding) } as const;
  const call = buildGrpcCall(encodeCallHeaders(undefined), Buffer.concat([...encodeClientItems([request])]));

  test.each<[string, string | Buffer]>([
    ['a JSON line', `${padding}"Status"\n`],
    ['HTTP/1.1 headers', `${postPrefix} ${body.length}\r\nPadding: a${padding}a\r\n\r\n${body}`],
    ['an HTTP/1.1 body', `${postPrefix} ${padding.length + body.length}\r\n\r\n${padding}${body}`],
    ['an HTTP/2 frame', call],
  ])('%s', async (_name, input) => {
    const service = new FakeService();
    const submit = vi.spyOn(service, 'submit');
    const server = await startServerWithProbes({ service, limits: { partialRequestMs: 40 } });
    const heldTasks: (() => void)[] = [];
    const runSpy = vi.spyOn(TurnScheduler.prototype, 'run');
    onTestFinished(() => runSpy.mockRestore());
    // Run the first task at once, and hold the later ones back as if the server were busy.
    runSpy.mockImplementationOnce((task) => task()).mockImplementation((task) => void heldTasks.push(task));
    send(connect(server.port, HOST), input);
    await expect.poll(() => heldTasks.length).toBe(1);
    await waitForServerClock(120);
    expect(submit).not.toHaveBeenCalled();
    runSpy.mockRestore();
    heldTasks[0]?.();
    await expect.poll(() => submit.mock.calls.length).toBe(1);
  });
});

/**
 * Makes every request take one millisecond on a fake clock. Returns an array that, as requests arrive, records how many
 * were handled in each turn of the event loop.
 */
function countRequestsPerTurn(service: FakeService): readonly number[] {
  const counts: number[] = [];
  let nowMs = 0;
  let isNewTurn = true;
  const submit = service.submit.bind(service);
  const watch = service.watch.bind(service);
  vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
  onTestFinished(() => void vi.restoreAllMocks());
  const recordRequest = (): void => {
    nowMs += 1;
    if (isNewTurn) setImmediate(() => (isNewTurn = true));
    counts.push(isNewTurn ? 1 : (counts.pop() ?? 0) + 1);
    isNewTurn = false;
  };
  vi.spyOn(service, 'submit').mockImplementation((...request) => {
    recordRequest();
    submit(...request);
  });
  vi.spyOn(service, 'watch').mockImplementation((...request) => {
    recordRequest();
    return watch(...request);
  });
  return counts;
}
const READINESS_REQUESTS = Array.from(
  { length: REQUEST_COUNT },
  (_, id) => ({ kind: 'request', id, request: { kind: 'ready' }, timeoutMs: 1000 }) as const,
);
const WATCH_MESSAGES = '{"create_request":{"key":"YQ=="}}\n'.repeat(REQUEST_COUNT);
const WATCH_STREAM = `POST /v3/watch HTTP/1.1\r\nContent-Length: ${WATCH_MESSAGES.length}\r\n\r\n${WATCH_MESSAGES}`;

describe.each([
  ['plain text', false],
  ['TLS', true],
])('a burst of requests in %s is spread over many turns of the event loop', (_transport, isTls) => {
  test.each([
    ['JSON lines', `${'"Status"'.padEnd(31)}\n`.repeat(REQUEST_COUNT), 'clients'],
    ['pipelined HTTP/1.1', LIVEZ_REQUESTS, 'clients'],
    ['pipelined HTTP/1.1 on the probe port', LIVEZ_REQUESTS, 'probes'],
    ['HTTP/2 streams', buildHttp2(buildHttp2GetRequests('/livez', REQUEST_COUNT)), 'clients'],
    [
      'requests batched into one message of the native client protocol',
      buildGrpcCall(encodeCallHeaders(undefined), Buffer.concat(encodeClientItems(READINESS_REQUESTS))),
      'clients',
    ],
    ['messages of one streaming call to the JSON gateway', WATCH_STREAM, 'clients'],
    [
      'a streaming call to the JSON gateway that is pipelined behind other requests',
      `${'GET /version HTTP/1.1\r\n\r\n'.repeat(200)}${WATCH_STREAM}`,
      'clients',
    ],
  ])('%s', async (_, input, target) => {
    const service = new FakeService();
    const server = await startServerWithProbes({ service, ...(isTls && { tls: NODE_CERT }) });
    const counts = countRequestsPerTurn(service);
    const port = target === 'probes' ? (server.probePort ?? 0) : server.port;
    const isSecure = isTls && target === 'clients';
    send(isSecure ? connectSecurely({ host: HOST, port, ca: CA_CERT }) : connect(port, HOST), input);
    await expect.poll(() => counts.reduce((sum, count) => sum + count, 0)).toBe(REQUEST_COUNT);
    expect(Math.max(...counts)).toBeLessThan(REQUEST_COUNT / 3);
  });
});
