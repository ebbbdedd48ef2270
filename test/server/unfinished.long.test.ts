/** In every protocol, each incomplete request has a deadline, and all of them together have a memory limit. */
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { encodeFields } from '../../src/net/http2/hpack.ts';
import { NodeServer } from '../../src/server/node-server.ts';
import type { ServerLimits } from '../../src/server/connection.ts';
import { GrpcClient } from './etcd/grpc-client.ts';
import { StoreService } from './etcd/store-service.ts';
import { type Wire, ask, open } from './wire.ts';

const pause = (ms: number): Promise<void> => new Promise((resolve) => void setTimeout(resolve, ms));

let service: StoreService;
let server: NodeServer;

async function openServer(limits: Partial<ServerLimits>): Promise<void> {
  service = new StoreService();
  server = await NodeServer.listen({ host: '127.0.0.1', port: 0, service, forward: true, limits });
}

afterEach(() => server.close());

const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
const SETTINGS = '\0\0\0\u0004\0\0\0\0\0';

/** Builds an HTTP/2 frame on the first stream, as a Latin-1 string. */
function frame(type: number, flags: number, payload: string): string {
  const prefix = Buffer.alloc(9);
  prefix.writeUIntBE(payload.length, 0, 3);
  prefix[3] = type;
  prefix[4] = flags;
  prefix[8] = 1;
  return prefix.toString('latin1') + payload;
}

/** Builds the headers of an HTTP/2 request whose body is still to come. */
function head(path: string, more: Readonly<Record<string, string>> = {}): string {
  const fields = { ':method': 'POST', ':scheme': 'http', ':path': path, ':authority': 'here', ...more };
  const bytes = encodeFields(Object.entries(fields).map(([name, value]) => ({ name, value })));
  return PREFACE + SETTINGS + frame(1, 4, Buffer.from(bytes).toString('latin1'));
}

const grpc = { 'content-type': 'application/grpc' };
const HTTP1 = 'HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n';

/**
 * The start of a request, data that may follow endlessly, and the expected response. Without a response, the connection is
 * closed.
 */
type PartialRequest = readonly [what: string, begin: string, rest: string, answer: RegExp | undefined];

const PARTIAL_REQUESTS: readonly PartialRequest[] = [
  ['a line of JSON', '{"Set"', ' ', undefined],
  ['the head of HTTP/1.1', 'POST /v3/kv/put HTTP/1.1\r\n', 'x', undefined],
  ['a body by HTTP/1.1', `POST /v3/kv/put ${HTTP1}6\r\n{"key"\r\n`, '1\r\n \r\n', /408 Request Timeout/],
  [
    'a message in a stream by HTTP/1.1',
    `POST /v3/watch ${HTTP1}6\r\n{"key"\r\n`,
    '1\r\n \r\n',
    /408 Request/,
  ],
  ['the preface of HTTP/2', PREFACE.slice(0, 20), '', undefined],
  ['the settings of HTTP/2', PREFACE, '', undefined],
  ['a frame of HTTP/2', `${PREFACE}${SETTINGS}\0\0\u0008\u0006`, '', undefined],
  ['header fields by HTTP/2', `${PREFACE}${SETTINGS}${frame(1, 0, '')}`, frame(9, 0, ''), undefined],
  ['a body by HTTP/2', head('/v3/kv/put') + frame(0, 0, '{"key"'), frame(0, 0, ' '), /did not arrive/],
  [
    'a message in a stream by HTTP/2',
    head('/v3/watch') + frame(0, 0, '{'),
    frame(0, 0, ' '),
    /did not arrive/,
  ],
  ['the request of a call', head('/etcdserverpb.KV/Put', grpc), '', /did not arrive/],
  [
    'a message of a call',
    head('/etcdserverpb.KV/Put', grpc) + frame(0, 0, '\0\0\0\u0040\0'),
    frame(0, 0, 'x'),
    /did not/,
  ],
  [
    'a message in a stream of gRPC',
    head('/etcdserverpb.Watch/Watch', grpc) + frame(0, 0, '\0'),
    '',
    /did not/,
  ],
];

async function expectTimeout(wire: Wire, answer: RegExp | undefined): Promise<void> {
  if (answer === undefined) await wire.closed;
  else await expect.poll(wire.text).toMatch(answer);
}

describe('the read deadline', () => {
  beforeEach(() => openServer({ lineMs: 200, lingerMs: 100 }));

  test.each(PARTIAL_REQUESTS)('%s that is not completed times out', async (_, begin, _rest, answer) => {
    const wire = await open(server.port);
    const begunMs = performance.now();
    wire.socket.write(begin, 'latin1');
    await expectTimeout(wire, answer);
    expect(performance.now() - begunMs).toBeGreaterThan(150);
    expect(service.requests).toEqual([]);
    wire.socket.destroy();
  });

  test.each(PARTIAL_REQUESTS.filter(([, , rest]) => rest !== ''))(
    '%s that only trickles in also times out',
    async (_, begin, rest, answer) => {
      const wire = await open(server.port);
      wire.socket.write(begin, 'latin1');
      const drip = setInterval(() => wire.socket.write(rest, 'latin1'), 50);
      await expectTimeout(wire, answer);
      clearInterval(drip);
      expect(service.requests).toEqual([]);
      wire.socket.destroy();
    },
  );

  test('streams may be silent between their messages', async () => {
    const client = new GrpcClient(server.port);
    const call = client.open('/etcdserverpb.Lease/LeaseKeepAlive');
    for (let count = 1; count <= 2; count++) {
      await pause(400);
      call.send({ ID: 1 });
      await expect.poll(() => call.answers).toHaveLength(count);
    }
    client.close();
  });
});

describe('the memory budget of all clients', () => {
  const PIECE = 'x'.repeat(16_000);
  const put = { key: 'YQ==' };

  beforeEach(() => openServer({ clientsBytesMax: 420_000, lingerMs: 100 }));

  /** Opens clients that have sent a part of their requests, cycling through the protocols. */
  async function sendPartialRequests(count: number): Promise<readonly Wire[]> {
    const begins = [
      `{"Set":{"key":"k","value":"${PIECE}`,
      `POST /v3/kv/put HTTP/1.1\r\nContent-Length: 16021\r\n\r\n{"key":"YQ==","x":"${PIECE}`,
      head('/v3/kv/put') + frame(0, 0, `{"key":"YQ==","x":"${PIECE.slice(100)}`),
    ];
    return Promise.all(
      Array.from({ length: count }, async (_, i) => {
        const wire = await open(server.port);
        wire.socket.write(begins[i % begins.length] ?? '', 'latin1');
        return wire;
      }),
    );
  }

  const putByHttp = async (): Promise<number> => {
    const url = `http://127.0.0.1:${server.port}/v3/kv/put`;
    return (await fetch(url, { method: 'POST', body: JSON.stringify(put) })).status;
  };

  test('rejects new requests in every protocol when it is full, and lets partial requests finish', async () => {
    const client = new GrpcClient(server.port);
    const early = client.open('/etcdserverpb.Lease/LeaseKeepAlive');
    const wires = await sendPartialRequests(18);
    await expect.poll(putByHttp).toBe(503);
    expect(await client.call('/etcdserverpb.KV/Put', put)).toMatchObject({
      code: 8,
      message: 'etcdserver: too many requests of all clients',
    });
    const set = '{"Set":{"key":"a","value":"1"}}\n';
    expect(await ask(server.port, set)).toEqual([expect.stringContaining('"code":"overloaded"')]);
    // Probes and open streams are still served.
    expect((await fetch(`http://127.0.0.1:${server.port}/livez`)).status).toBe(200);
    const ready = await fetch(`http://127.0.0.1:${server.port}/readyz`);
    expect([ready.status, await ready.text()]).toEqual([503, expect.stringContaining('memory limit')]);
    early.send({ ID: 1 });
    await expect.poll(() => early.answers).toHaveLength(1);
    // Completing the partial requests frees their memory.
    for (const [i, wire] of wires.entries())
      wire.socket.write(['"}}\n', '"}', frame(0, 1, '"}')][i % 3] ?? '', 'latin1');
    await expect.poll(() => service.requests.filter(({ kind }) => kind === 'write').length).toBe(19);
    await expect.poll(putByHttp).toBe(200);
    for (const wire of wires) wire.socket.destroy();
    client.close();
  });

  test('is freed when its clients disconnect', async () => {
    const wires = await sendPartialRequests(18);
    await expect.poll(putByHttp).toBe(503);
    for (const wire of wires) wire.socket.destroy();
    await expect.poll(putByHttp).toBe(200);
  });

  test.each([
    ['requests by HTTP/1.1', 'POST /v3/watch HTTP/1.1\r\nContent-Length: 0\r\n\r\n'.repeat(3)],
    ['a body by HTTP/2', head('/v3/kv/put') + frame(0, 0, `{"key":"${PIECE}`)],
    ['a message of a call', head('/etcdserverpb.KV/Put', grpc) + frame(0, 0, `\0\0\0\u0040\0${PIECE}`)],
    ['a line of JSON', `{"Set":{"key":"${PIECE}`],
  ])('retains nothing for clients that disconnect after %s', async (_, begin) => {
    const hangUp = async (): Promise<void> => {
      const { socket, closed } = await open(server.port);
      socket.end(begin, 'latin1');
      setTimeout(() => socket.destroy(), 20);
      await closed;
    };
    await Promise.all(Array.from({ length: 50 }, hangUp));
    await expect.poll(() => server.connectionCount).toBe(0);
    expect(await putByHttp()).toBe(200);
  });
});
