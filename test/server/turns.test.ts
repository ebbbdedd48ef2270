/** No client can monopolize the thread of a node, whatever its protocol and port. */
import { once } from 'node:events';
import { type Socket, connect } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { Flag, FrameType } from '../../src/net/http2/frames.ts';
import { encodeCallHeaders, encodeClientItems } from '../../src/net/client-stream.ts';
import { encodeRequestHeaders } from '../../src/net/grpc-frames.ts';
import { NodeServer, type ServerSettings } from '../../src/server/node-server.ts';
import { TurnScheduler } from '../../src/server/turns.ts';
import { AUTHORITY, NODE } from '../support/certificates.ts';
import { PREFACE, decodeHeaderFields, frame, parseFrames, head, settings } from '../support/http2-frames.ts';
import { makeLongWhere } from '../support/long.ts';
import { createGetRequest } from '../support/requests.ts';
import { FakeService } from './fake-service.ts';
import { waitForServerClock } from './server-clock.ts';
import { ask, open, untilClosed } from './wire.ts';

const HOST = '127.0.0.1';
const COUNT = 1500;

async function serve(more: Partial<ServerSettings>): Promise<NodeServer> {
  const probes = { host: HOST, port: 0 };
  const service = new FakeService();
  const server = await NodeServer.listen({ host: HOST, port: 0, service, forward: true, probes, ...more });
  onTestFinished(() => server.close());
  return server;
}

/** Sends `input`, and returns a function that gives everything received so far. */
function send(socket: Socket, input: string | Buffer): () => Buffer {
  const chunks: Buffer[] = [];
  onTestFinished(() => void socket.destroy());
  socket.on('error', () => undefined).on('data', (chunk: Buffer) => chunks.push(chunk));
  socket.write(input);
  return () => Buffer.concat(chunks);
}

function buildHttp2(frames: readonly Buffer[], windowBytes = 65_535): Buffer {
  return Buffer.concat([PREFACE, settings([4, windowBytes]), ...frames]);
}

function buildGets(path: string, count: number): Buffer[] {
  const fields = [
    { name: ':method', value: 'GET' },
    { name: ':scheme', value: 'http' },
    { name: ':path', value: path },
  ];
  return Array.from({ length: count }, (_, i) => head(2 * i + 1, Flag.endStream, fields));
}

function buildCall(fields: Uint8Array, body: Buffer): Buffer {
  const frames = [frame(FrameType.headers, Flag.endHeaders, 1, fields)];
  for (let start = 0; start < body.length; start += 4096)
    frames.push(frame(FrameType.data, 0, 1, body.subarray(start, start + 4096)));
  return buildHttp2(frames, 2 ** 30);
}

/** Makes every request cost a millisecond on a fake clock. Returns the number of requests in each turn of the event loop. */
function countRequestsPerTurn(service: FakeService): readonly number[] {
  const counts: number[] = [];
  let nowMs = 0;
  let isNewTurn = true;
  const submit = service.submit.bind(service);
  const watch = service.watch.bind(service);
  vi.spyOn(performance, 'now').mockImplementation(() => nowMs);
  onTestFinished(() => void vi.restoreAllMocks());
  const count = (): void => {
    nowMs += 1;
    if (isNewTurn) setImmediate(() => (isNewTurn = true));
    counts.push(isNewTurn ? 1 : (counts.pop() ?? 0) + 1);
    isNewTurn = false;
  };
  vi.spyOn(service, 'submit').mockImplementation((...request) => {
    count();
    submit(...request);
  });
  vi.spyOn(service, 'watch').mockImplementation((...request) => {
    count();
    return watch(...request);
  });
  return counts;
}

const LIVEZ = 'GET /livez HTTP/1.1\r\n\r\n'.repeat(COUNT);
const ITEMS = Array.from(
  { length: COUNT },
  (_, id) => ({ kind: 'request', id, request: { kind: 'ready' }, timeoutMs: 1000 }) as const,
);
const WATCHES = '{"create_request":{"key":"YQ=="}}\n'.repeat(COUNT);
const WATCHING = `POST /v3/watch HTTP/1.1\r\nContent-Length: ${WATCHES.length}\r\n\r\n${WATCHES}`;

describe.each(['plain text', 'TLS'])(
  'a burst in %s is spread over many turns',
  makeLongWhere(/TLS/),
  (transport) => {
    test.each([
      ['JSON lines', `${'"Status"'.padEnd(31)}\n`.repeat(COUNT), 'clients'],
      ['pipelined HTTP/1.1', LIVEZ, 'clients'],
      ['pipelined HTTP/1.1 on the probe port', LIVEZ, 'probes'],
      ['HTTP/2 streams', buildHttp2(buildGets('/livez', COUNT)), 'clients'],
      [
        'one message of a Talk call',
        buildCall(encodeCallHeaders(undefined), Buffer.concat(encodeClientItems(ITEMS))),
        'clients',
      ],
      ['messages of one gateway stream', WATCHING, 'clients'],
      [
        'a gateway stream behind other requests',
        `${'GET /version HTTP/1.1\r\n\r\n'.repeat(200)}${WATCHING}`,
        'clients',
      ],
    ])('%s', async (_, input, target) => {
      const service = new FakeService();
      const server = await serve({ service, ...(transport === 'TLS' && { tls: NODE }) });
      const counts = countRequestsPerTurn(service);
      const port = target === 'probes' ? (server.probePort ?? 0) : server.port;
      const isSecure = transport === 'TLS' && target === 'clients';
      send(isSecure ? connectSecurely({ host: HOST, port, ca: AUTHORITY }) : connect(port, HOST), input);
      await expect.poll(() => counts.reduce((sum, count) => sum + count, 0)).toBe(COUNT);
      expect(Math.max(...counts)).toBeLessThan(COUNT / 3);
    });
  },
);

test('all connections share the time of one turn, which includes the work that their tasks defer', async () => {
  let nowMs = 0;
  const scheduler = new TurnScheduler(() => nowMs);
  const order: number[] = [];
  scheduler.run(() => (nowMs += 10));
  for (let i = 0; i < 7; i++)
    scheduler.run(() => {
      order.push(i);
      queueMicrotask(() => (nowMs += 4));
    });
  for (const count of [0, 3, 6, 7]) {
    expect(order).toEqual([0, 1, 2, 3, 4, 5, 6].slice(0, count));
    await new Promise((resolve) => void setImmediate(resolve));
  }
});

test('silent connections do not lock out a probe', async () => {
  const port = (await serve({})).probePort ?? 0;
  const first = await open(port);
  for (let i = 0; i < 70; i++) await open(port);
  await first.closed;
  expect(await (await fetch(`http://${HOST}:${port}/livez`)).text()).toBe('ok\n');
});

test('error messages do not echo long input', async () => {
  const { port } = await serve({});
  const long = 'x'.repeat(8000);
  const received = send(connect(port, HOST), buildCall(encodeRequestHeaders(`/${long}`), Buffer.alloc(0)));
  const findMessage = (): string | undefined =>
    decodeHeaderFields(parseFrames(received())).find(({ name }) => name === 'grpc-message')?.value;
  await expect.poll(findMessage).toMatch(/^unknown method \/x{1,200}$/);
  for (const line of [
    `"${long}"`,
    `{"${long}":{}}`,
    `{"Get":{"${long}":1}}`,
    `{"Get":{"key":"a","encoding":"${long}"}}`,
    `{"${long}":1,"${long}":1}`,
  ])
    expect((await ask(port, `${line}\n`))[0]).toMatch(/^(?=.*"error").{1,600}$/);
  for (const body of [`{"limit":"${long}"}`, `{"sort_order":"${long}"}`, `{"key":"!${long}"}`]) {
    const answer = await fetch(`http://${HOST}:${port}/v3/kv/range`, {
      method: 'POST',
      body: encodeUtf8(body),
    });
    expect(await answer.text()).toMatch(/^\{"error".{1,600}$/);
  }
});

test('open streams take memory from the budget until they close, and leave room for other clients', async () => {
  const server = await serve({ limits: { clientsBytesMax: 2_000_000 } });
  const watch = encodeRequestHeaders('/etcdserverpb.Watch/Watch');
  const streams = Array.from({ length: 1000 }, (_, i) =>
    frame(FrameType.headers, Flag.endHeaders, 2 * i + 1, watch),
  );
  for (let round = 0; round < 3; round++) {
    const socket = connect(server.port, HOST);
    const received = send(socket, buildHttp2([...streams, frame(FrameType.ping, 0, 0, Buffer.alloc(8))]));
    await expect.poll(() => parseFrames(received()).some(({ type }) => type === FrameType.ping)).toBe(true);
    const refusedCount = parseFrames(received()).filter(({ type }) => type === FrameType.resetStream).length;
    // One connection gets a quarter of the budget.
    expect(refusedCount).toBeGreaterThan(700);
    expect(refusedCount).toBeLessThan(850);
    expect(await ask(server.port, '{"Set":{"key":"a","value":"1"}}\n')).toEqual([
      expect.stringContaining('"ok"'),
    ]);
    socket.destroy();
    await expect.poll(() => server.connectionCount).toBe(0);
  }
});

test.each([
  ['JSON lines', '"Status"\n'.repeat(COUNT)],
  ['HTTP/1.1', LIVEZ],
  ['HTTP/2 with a window of 0', buildHttp2(buildGets('/', COUNT), 0)],
  ['HTTP/2 without a request', buildHttp2(Array.from({ length: COUNT }, () => settings()))],
  ['HTTP/2 that stops after its preface', PREFACE],
  ['silence', ''],
])(
  '%s at a TLS port gets one short reply and is closed, even if the client stays connected',
  async (_, input) => {
    const service = new FakeService();
    const server = await serve({
      service,
      tls: { ...NODE, ca: AUTHORITY },
      limits: { lineMs: 100, lingerMs: 100 },
    });
    expect((await untilClosed(server.port, input)).length).toBeLessThan(500);
    const socket = connect({ port: server.port, host: HOST, allowHalfOpen: true });
    send(socket, input);
    await once(socket, 'end');
    await expect.poll(() => server.connectionCount).toBe(0);
    expect(service.requests).toEqual([]);
  },
);

describe('a request is not late while its rest waits for its turn', () => {
  const padding = ' '.repeat(6000);
  const post = 'POST /v3/kv/range HTTP/1.1\r\nContent-Length:';
  const body = '{"key":"aw=="}';
  const request = { kind: 'request', id: 0, request: createGetRequest(padding) } as const;
  const call = buildCall(encodeCallHeaders(undefined), Buffer.concat([...encodeClientItems([request])]));

  test.each<[string, string | Buffer]>([
    ['a JSON line', `${padding}"Status"\n`],
    ['HTTP/1.1 headers', `${post} ${body.length}\r\nPadding: a${padding}a\r\n\r\n${body}`],
    ['an HTTP/1.1 body', `${post} ${padding.length + body.length}\r\n\r\n${padding}${body}`],
    ['an HTTP/2 frame', call],
  ])('%s', async (_name, input) => {
    const service = new FakeService();
    const submit = vi.spyOn(service, 'submit');
    const server = await serve({ service, limits: { lineMs: 40 } });
    const held: (() => void)[] = [];
    const run = vi.spyOn(TurnScheduler.prototype, 'run');
    onTestFinished(() => run.mockRestore());
    run.mockImplementationOnce((task) => task()).mockImplementation((task) => void held.push(task));
    send(connect(server.port, HOST), input);
    await expect.poll(() => held.length).toBe(1);
    await waitForServerClock(120);
    expect(submit).not.toHaveBeenCalled();
    run.mockRestore();
    held[0]?.();
    await expect.poll(() => submit.mock.calls.length).toBe(1);
  });
});
