/**
 * Tests that, in every protocol, each partial request has a deadline, and that all partial requests share one memory
 * limit.
 */

import { beforeEach, describe, expect, test } from 'vitest';
import { encodeFields } from '../../src/net/http2/hpack.ts';
import type { ServerLimits } from '../../src/server/connection.ts';
import type { NodeServer } from '../../src/server/node-server.ts';
import { GrpcClient } from './etcd/grpc-client.ts';
import { StoreService } from './etcd/store-service.ts';
import { type RawConnection, sendAndReadLines, openRawConnection } from './raw-connection.ts';
import { LONG_TIMEOUTS, waitForServerClock } from './server-clock.ts';
import { startServer } from './start-server.ts';

let service: StoreService;
let server: NodeServer;

async function openServer(limits: Partial<ServerLimits>): Promise<void> {
  service = new StoreService();
  server = await startServer(service, { limits });
}

const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
const EMPTY_SETTINGS_FRAME = '\0\0\0\u0004\0\0\0\0\0';

/**
 * Builds an HTTP/2 frame on the first stream, as a Latin-1 string. The types used here are DATA (0), HEADERS (1) and
 * CONTINUATION (9). The flags are END_STREAM (1) and END_HEADERS (4).
 */
function buildFrame(type: number, flags: number, payload: string): string {
  const prefix = Buffer.alloc(9);
  prefix.writeUIntBE(payload.length, 0, 3);
  prefix[3] = type;
  prefix[4] = flags;
  prefix[8] = 1;
  return prefix.toString('latin1') + payload;
}

/** Builds the headers of an HTTP/2 request whose body is still to come. */
function buildHeaders(path: string, extraHeaders: Readonly<Record<string, string>> = {}): string {
  const fields = {
    ':method': 'POST',
    ':scheme': 'http',
    ':path': path,
    ':authority': 'here',
    ...extraHeaders,
  };
  const bytes = encodeFields(Object.entries(fields).map(([name, value]) => ({ name, value })));
  return PREFACE + EMPTY_SETTINGS_FRAME + buildFrame(1, 4, Buffer.from(bytes).toString('latin1'));
}

const GRPC_HEADERS = { 'content-type': 'application/grpc' };
const CHUNKED_HTTP1 = 'HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n';

/**
 * A test case consists of a description, the start of a request, filler bytes that extend the request without
 * completing it, and the expected response. If the response is undefined, the server is expected to close the
 * connection.
 */
type PartialRequest = readonly [name: string, prefix: string, filler: string, response: RegExp | undefined];

const PARTIAL_REQUESTS: readonly PartialRequest[] = [
  ['a line of JSON', '{"Set"', ' ', undefined],
  ['an HTTP/1.1 header section', 'POST /v3/kv/put HTTP/1.1\r\n', 'x', undefined],
  ['an HTTP/1.1 body', `POST /v3/kv/put ${CHUNKED_HTTP1}6\r\n{"key"\r\n`, '1\r\n \r\n', /408 Request Timeout/],
  ['a message in an HTTP/1.1 stream', `POST /v3/watch ${CHUNKED_HTTP1}6\r\n{"key"\r\n`, '1\r\n \r\n', /408 Request/],
  ['the preface of HTTP/2', PREFACE.slice(0, 20), '', undefined],
  ['the settings of HTTP/2', PREFACE, '', undefined],
  ['a frame of HTTP/2', `${PREFACE}${EMPTY_SETTINGS_FRAME}\0\0\u0008\u0006`, '', undefined],
  [
    'an HTTP/2 header block',
    `${PREFACE}${EMPTY_SETTINGS_FRAME}${buildFrame(1, 0, '')}`,
    buildFrame(9, 0, ''),
    undefined,
  ],
  ['an HTTP/2 body', buildHeaders('/v3/kv/put') + buildFrame(0, 0, '{"key"'), buildFrame(0, 0, ' '), /did not arrive/],
  [
    'a message in an HTTP/2 stream',
    buildHeaders('/v3/watch') + buildFrame(0, 0, '{'),
    buildFrame(0, 0, ' '),
    /did not arrive/,
  ],
  ['a gRPC request', buildHeaders('/etcdserverpb.KV/Put', GRPC_HEADERS), '', /did not arrive/],
  [
    'a message of a gRPC call',
    buildHeaders('/etcdserverpb.KV/Put', GRPC_HEADERS) + buildFrame(0, 0, '\0\0\0\u0040\0'),
    buildFrame(0, 0, 'x'),
    /did not/,
  ],
  [
    'a message in a gRPC stream',
    buildHeaders('/etcdserverpb.Watch/Watch', GRPC_HEADERS) + buildFrame(0, 0, '\0'),
    '',
    /did not/,
  ],
];

async function expectTimeout(connection: RawConnection, response: RegExp | undefined): Promise<void> {
  if (response === undefined) await connection.closed;
  else await expect.poll(connection.text).toMatch(response);
}

describe('the read deadline', () => {
  beforeEach(() => openServer({ partialRequestMs: 200, lingerMs: 100 }));

  test.each(PARTIAL_REQUESTS)('%s that is not completed times out', async (_, prefix, _filler, response) => {
    const connection = await openRawConnection(server.port);
    const startMs = performance.now();
    connection.socket.write(prefix, 'latin1');
    await expectTimeout(connection, response);
    expect(performance.now() - startMs).toBeGreaterThan(150);
    expect(service.requests).toEqual([]);
    connection.socket.destroy();
  });

  test.each(PARTIAL_REQUESTS.filter(([, , filler]) => filler !== ''))(
    '%s also times out if the client keeps sending a few bytes at a time',
    async (_, prefix, filler, response) => {
      const connection = await openRawConnection(server.port);
      connection.socket.write(prefix, 'latin1');
      const trickleTimer = setInterval(() => connection.socket.write(filler, 'latin1'), 50);
      await expectTimeout(connection, response);
      clearInterval(trickleTimer);
      expect(service.requests).toEqual([]);
      connection.socket.destroy();
    },
  );

  test('streams may be silent between their messages', async () => {
    const client = new GrpcClient(server.port);
    const call = client.open('/etcdserverpb.Lease/LeaseKeepAlive');
    for (let count = 1; count <= 2; count++) {
      await waitForServerClock(300);
      call.send({ ID: 1 });
      await expect.poll(() => call.responses).toHaveLength(count);
    }
    client.close();
  });
});

function countWrites(): number {
  return service.requests.filter(({ kind }) => kind === 'write').length;
}

describe('the memory budget of all clients', () => {
  const PADDING = 'x'.repeat(16_000);
  const put = { key: 'YQ==' };

  beforeEach(() => openServer({ ...LONG_TIMEOUTS, memoryBudgetBytes: 420_000, lingerMs: 100 }));

  /** Opens clients that have sent a part of their requests, cycling through the protocols. */
  async function sendPartialRequests(count: number): Promise<readonly RawConnection[]> {
    const prefixes = [
      `{"Set":{"key":"k","value":"${PADDING}`,
      `POST /v3/kv/put HTTP/1.1\r\nContent-Length: 16021\r\n\r\n{"key":"YQ==","x":"${PADDING}`,
      buildHeaders('/v3/kv/put') + buildFrame(0, 0, `{"key":"YQ==","x":"${PADDING.slice(100)}`),
    ];
    return Promise.all(
      Array.from({ length: count }, async (_, i) => {
        const connection = await openRawConnection(server.port);
        connection.socket.write(prefixes[i % prefixes.length] ?? '', 'latin1');
        return connection;
      }),
    );
  }

  const putOverHttp = async (): Promise<number> => {
    const url = `http://127.0.0.1:${server.port}/v3/kv/put`;
    return (await fetch(url, { method: 'POST', body: JSON.stringify(put) })).status;
  };

  test('when it is exhausted, new requests are rejected in every protocol, but partial requests can finish', async () => {
    const client = new GrpcClient(server.port);
    const openStream = client.open('/etcdserverpb.Lease/LeaseKeepAlive');
    const connections = await sendPartialRequests(18);
    await expect.poll(putOverHttp).toBe(503);
    // Some of those puts may have succeeded before the server had read all partial requests.
    const earlierWriteCount = countWrites();
    // The gRPC status code 8 is RESOURCE_EXHAUSTED.
    expect(await client.call('/etcdserverpb.KV/Put', put)).toMatchObject({
      code: 8,
      message: 'etcdserver: too many requests of all clients',
    });
    const setLine = '{"Set":{"key":"a","value":"1"}}\n';
    expect(await sendAndReadLines(server.port, setLine)).toEqual([expect.stringContaining('"code":"overloaded"')]);
    // Probes and open streams are still served.
    expect((await fetch(`http://127.0.0.1:${server.port}/livez`)).status).toBe(200);
    const ready = await fetch(`http://127.0.0.1:${server.port}/readyz`);
    expect([ready.status, await ready.text()]).toEqual([503, expect.stringContaining('memory limit')]);
    openStream.send({ ID: 1 });
    await expect.poll(() => openStream.responses).toHaveLength(1);
    // Completing the partial requests frees their memory.
    for (const [i, connection] of connections.entries()) {
      connection.socket.write(['"}}\n', '"}', buildFrame(0, 1, '"}')][i % 3] ?? '', 'latin1');
    }
    // The writes are the 18 completed requests and the lease renewal.
    await expect.poll(countWrites).toBe(earlierWriteCount + 19);
    await expect.poll(putOverHttp).toBe(200);
    for (const connection of connections) connection.socket.destroy();
    client.close();
  });

  test('is freed when the clients disconnect', async () => {
    const connections = await sendPartialRequests(18);
    await expect.poll(putOverHttp).toBe(503);
    for (const connection of connections) connection.socket.destroy();
    await expect.poll(putOverHttp).toBe(200);
  });

  test.each([
    ['HTTP/1.1 requests', 'POST /v3/watch HTTP/1.1\r\nContent-Length: 0\r\n\r\n'.repeat(3)],
    ['part of an HTTP/2 body', buildHeaders('/v3/kv/put') + buildFrame(0, 0, `{"key":"${PADDING}`)],
    [
      'part of a gRPC message',
      buildHeaders('/etcdserverpb.KV/Put', GRPC_HEADERS) + buildFrame(0, 0, `\0\0\0\u0040\0${PADDING}`),
    ],
    ['part of a JSON line', `{"Set":{"key":"${PADDING}`],
  ])('is freed when clients disconnect after sending %s', async (_, prefix) => {
    const hangUp = async (): Promise<void> => {
      const { socket, closed } = await openRawConnection(server.port);
      socket.end(prefix, 'latin1');
      setTimeout(() => socket.destroy(), 20);
      await closed;
    };
    await Promise.all(Array.from({ length: 50 }, hangUp));
    await expect.poll(() => server.connectionCount).toBe(0);
    expect(await putOverHttp()).toBe(200);
  });
});
