/** Tests TLS at the server, together with its clients. */

import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { get } from 'node:https';
import { createServer } from 'node:net';
import { type ConnectionOptions, connect as connectSecurely, connect as connectTls } from 'node:tls';
import { describe, expect, test } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { createPut } from '../../src/kv/operation.ts';
import { Random } from '../../src/lib/random.ts';
import { Context } from '../../src/server/etcd/context.ts';
import type { NodeServer } from '../../src/server/node-server.ts';
import {
  BROWSER_CERT,
  CA_CERT,
  EXPIRED_CERT,
  NODE_CERT,
  OTHER_HOST_CERT,
  UNTRUSTED_CERT,
} from '../support/certificates.ts';
import { LONG } from '../support/tags.ts';
import { GrpcClient } from './etcd/grpc-client.ts';
import { StoreService } from './etcd/store-service.ts';
import { FakeService } from './fake-service.ts';
import { openRawConnection, sendAndReadAll } from './raw-connection.ts';
import { startServer } from './start-server.ts';
import { setAndGet, startTlsServer } from './tls-fixture.ts';

function fetchText(port: number, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const request = get({ host: '127.0.0.1', port, path, ca: CA_CERT, agent: false }, (response) => {
      let text = `${response.statusCode} `;
      response.on('data', (chunk) => (text += String(chunk)));
      response.on('end', () => resolve(text));
    });
    request.on('error', reject);
  });
}

function fetchTextOverHttp2(port: number, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const session = connectHttp2(`https://127.0.0.1:${port}`, { ca: CA_CERT });
    session.on('error', reject);
    const stream = session.request({ ':path': path });
    let text = '';
    stream.on('response', (fields) => (text = `${String(fields[':status'])} `));
    stream.on('data', (chunk) => (text += String(chunk)));
    stream.on('end', () => {
      session.close();
      resolve(text);
    });
  });
}

describe('over TLS', () => {
  test('a client can use any protocol', async () => {
    const { port } = await startTlsServer(NODE_CERT);
    expect(await setAndGet(port, { ca: CA_CERT })).toBe('1');
    expect(await fetchText(port, '/readyz')).toBe('200 ok\n');
    expect(await fetchTextOverHttp2(port, '/readyz')).toBe('200 ok\n');
    expect(await fetchText(port, '/metrics')).toMatch(
      /^oxide_kv_client_received_bytes_total\{client="127\.0\.0\.1"\} [1-9]/m,
    );
  });

  test('etcd clients get member URLs that begin with https', () => {
    const socket = { localAddress: '::ffff:10.0.0.1', encrypted: true };
    expect(new Context(new FakeService(), true, socket).buildUrl('0.0.0.0:9001')).toBe('https://10.0.0.1:9001');
  });

  test('a value of a megabyte arrives whole', async () => {
    const { port } = await startTlsServer(NODE_CERT);
    const client = await connect(`127.0.0.1:${port}`, { ca: CA_CERT });
    const value = 'x'.repeat(1_000_000);
    await client.set('a', value);
    expect(await client.getText('a')).toBe(value);
    await client.close();
  });

  test('watches receive changes', async () => {
    const service = new FakeService();
    const keyValue = {
      key: 'k',
      createRevision: 1,
      modRevision: 5,
      version: 2,
      lease: 0n,
      value: Buffer.from('v'),
    };
    service.nextWatchEvent = (_, count) =>
      count === 0 ? { kind: 'changes', revision: 5, changes: [keyValue] } : undefined;
    const { port } = await startTlsServer(NODE_CERT, service);
    const client = await connect(`127.0.0.1:${port}`, { ca: CA_CERT });
    const changes = client.watch('k', { after: 4 })[Symbol.asyncIterator]();
    expect(await changes.next()).toMatchObject({ value: { revision: 5, value: Buffer.from('v') } });
    await changes.return?.();
    await expect.poll(() => service.openWatchCount).toBe(0);
    await client.close();
  });
});

describe('plain text at a TLS port', () => {
  const TLS_REQUIRED = /This port requires TLS/;

  test('is rejected in the protocol that the client speaks, and never reaches the node', async () => {
    const service = new FakeService();
    const { port } = await startTlsServer(NODE_CERT, service);
    expect(await sendAndReadAll(port, '{"Set":{"key":"a","value":"1"}}\n')).toMatch(TLS_REQUIRED);
    const response = await fetch(`http://127.0.0.1:${port}/v3/kv/range`, { method: 'POST', body: '{}' });
    expect([response.status, await response.text()]).toEqual([400, expect.stringMatching(TLS_REQUIRED)]);
    const client = new GrpcClient(port);
    const call = client.open('/etcdserverpb.KV/Put');
    call.send({ key: 'YQ==' });
    // The gRPC status code 9 is FAILED_PRECONDITION.
    expect(await call.outcome).toMatchObject({ code: 9, message: expect.stringMatching(TLS_REQUIRED) });
    client.socket.destroy();
    await expect(setAndGet(port, {})).rejects.toThrow(TLS_REQUIRED);
    expect(service.requests).toEqual([]);
  });
});

describe('a client rejects', () => {
  test.each([
    ['a node whose certificate has expired', EXPIRED_CERT, CA_CERT, 'its certificate has expired'],
    ['a node with a certificate for another host', OTHER_HOST_CERT, CA_CERT, 'not valid for this address'],
    [
      'a node whose certificate is signed by another authority',
      NODE_CERT,
      UNTRUSTED_CERT.cert,
      'is not signed by the authority',
    ],
    ['a node without TLS', undefined, CA_CERT, 'it does not speak TLS'],
  ])('%s, at once and with a clear message', async (_, tls, ca, message) => {
    const { port } = await startTlsServer(tls);
    await expect(setAndGet(port, { ca })).rejects.toThrow(message);
  });
});

describe('a server that requires client certificates', () => {
  test('serves only clients whose certificate is signed by the configured authority', async () => {
    const service = new FakeService();
    const { port } = await startTlsServer({ ...NODE_CERT, ca: CA_CERT }, service);
    await expect(setAndGet(port, { ca: CA_CERT })).rejects.toThrow('it requires a client certificate');
    await expect(setAndGet(port, { ca: CA_CERT, ...UNTRUSTED_CERT, wait: false })).rejects.toThrow(
      'does it accept the certificate of this client?',
    );
    await expect(setAndGet(port, { ca: CA_CERT, ...EXPIRED_CERT })).rejects.toThrow(
      'the certificate of this client has expired at 2020-01-02',
    );
    expect(service.requests).toEqual([]);
    expect(await setAndGet(port, { ca: CA_CERT, ...OTHER_HOST_CERT })).toBe('1');
  });
});

describe.each(['TLSv1.2', 'TLSv1.3'] as const)(
  'a session of %s cannot be resumed without a certificate',
  (maxVersion) => {
    /** Sends a request on a new connection. The response is empty if the server refuses the connection. */
    async function sendRequest(options: ConnectionOptions): Promise<{ response: string; session: Buffer | undefined }> {
      const socket = connectTls({ ...options, host: '127.0.0.1', ca: CA_CERT, maxVersion });
      let response = '';
      let session: Buffer | undefined;
      socket.on('session', (newSession: Buffer) => (session = newSession));
      socket.on('data', (chunk) => (response += String(chunk)));
      socket.write('GET /livez HTTP/1.1\r\nConnection: close\r\n\r\n');
      await once(socket, 'close').catch(() => undefined);
      return { response, session };
    }

    test.each([
      ['at first', false],
      ['after a renewal', true],
    ])('%s', async (_, isRenewed) => {
      const tls = { ...NODE_CERT, ca: CA_CERT };
      const server = await startTlsServer(tls);
      const { port } = server;
      if (isRenewed) server.setCertificates(tls);

      const { response, session } = await sendRequest({ port, ...OTHER_HOST_CERT });
      expect(response).toContain('200 OK');
      expect(session).toBeDefined();
      expect(await sendRequest({ port, session })).toMatchObject({ response: '' });
    });
  },
);

test('the probe port needs no client certificate, and serves only probes', async () => {
  const service = new FakeService();
  const tls = { ...NODE_CERT, ca: CA_CERT };
  const probes = { host: '127.0.0.1', port: 0 };
  const server = await startServer(service, { tls, probes });
  const baseUrl = `http://127.0.0.1:${server.probePort}`;
  const fetchProbe = async (path: string, init: RequestInit = {}): Promise<readonly [number, string]> => {
    const response = await fetch(`${baseUrl}${path}`, init);
    return [response.status, await response.text()];
  };
  expect(await fetchProbe('/readyz')).toEqual([200, 'ok\n']);
  expect(await fetchProbe('/livez')).toEqual([200, 'ok\n']);
  expect(await fetchProbe('/health')).toEqual([200, '{"health":"true","reason":""}']);
  expect(await fetchProbe('/metrics')).toEqual([200, expect.stringContaining('etcd_server_has_leader 1')]);
  const requestCount = service.requests.length;
  const body = '{"key":"YQ=="}';
  for (const path of ['/v3/kv/range', '/v3/watch', '/readyz']) {
    expect(await fetchProbe(path, { method: 'POST', body })).toEqual([404, 'Not Found\n']);
  }
  expect((await fetchProbe('/readyz', { headers: { origin: baseUrl } }))[0]).toBe(403);
  expect(await sendAndReadAll(server.probePort ?? 0, '{"Get":{"key":"a"}}\n')).toMatch(/^HTTP\/1\.1 400 /);
  expect(service.requests).toHaveLength(requestCount);
});

test('a handshake that does not finish times out after partialRequestMs', async () => {
  const { port } = await startTlsServer(NODE_CERT, new FakeService(), { partialRequestMs: 300 });
  // These are the first bytes of a TLS ClientHello.
  for (const partialHello of ['\u0016', '\u0016\u0003\u0001\u0002\u0000\u0001']) {
    const startMs = performance.now();
    await sendAndReadAll(port, Buffer.from(partialHello, 'latin1'));
    expect(performance.now() - startMs).toBeGreaterThan(250);
  }
});

test('a server can close during handshakes and with established TLS connections', async () => {
  const server = await startTlsServer(NODE_CERT);
  const { port } = server;
  const handshakingClient = await openRawConnection(port);
  // The client sends only the first bytes of a TLS ClientHello.
  handshakingClient.socket.write(Buffer.from('\u0016\u0003\u0001\u0002\u0000\u0001', 'latin1'));
  const client = await connect(`127.0.0.1:${port}`, { ca: CA_CERT });
  await server.close();
  await handshakingClient.closed;
  await client.close();
});

test.each([
  [
    'a private key that belongs to another certificate',
    { cert: NODE_CERT.cert, key: EXPIRED_CERT.key },
    'belongs to another certificate',
  ],
  [
    'a private key of a different algorithm than the certificate',
    { cert: NODE_CERT.cert, key: BROWSER_CERT.key },
    'belongs to another certificate',
  ],
  [
    'a certificate chain that begins with the CA certificate',
    { cert: CA_CERT + NODE_CERT.cert, key: NODE_CERT.key },
    'its certificate is number 2 in the file, and must come first',
  ],
  ['a certificate without its key', { cert: NODE_CERT.cert }, 'must be given together'],
  [
    'a certificate file that contains no certificate',
    { cert: 'no', key: NODE_CERT.key },
    'Cannot use the certificate: none found in PEM',
  ],
  [
    'a key file that contains no key',
    { cert: NODE_CERT.cert, key: 'no' },
    'Cannot use the private key: none found in PEM',
  ],
])('%s is rejected before any client connects', async (_, tls, message) => {
  await expect(startTlsServer(tls)).rejects.toThrow(message);
  await expect(connect('127.0.0.1:1', tls)).rejects.toThrow(message);
});

/**
 * Sends `text` and reads no response. Returns the milliseconds from connecting until the server closes the connection.
 */
async function measureTimeUntilClose(server: NodeServer, text: string): Promise<number> {
  const startMs = performance.now();
  const socket = connectSecurely({ host: '127.0.0.1', port: server.port, ca: CA_CERT });
  socket.on('error', () => undefined);
  await once(socket, 'secureConnect');
  socket.write(text);
  await expect.poll(() => server.connectionCount).toBe(0);
  socket.destroy();
  return performance.now() - startMs;
}

describe('the limits of the server apply over TLS', LONG, () => {
  test('the connection of a client that sends nothing is closed after idleMs', async () => {
    const server = await startTlsServer(NODE_CERT, new FakeService(), { idleMs: 2000, partialRequestMs: 300 });
    expect(await measureTimeUntilClose(server, '')).toBeGreaterThan(1900);
  });

  test('the connection of a client that reads nothing is closed after writeStallMs, for JSON lines and HTTP/1.1', async () => {
    const service = new StoreService();
    service.apply(createPut('k', 'v'.repeat(1_500_000)));
    const server = await startTlsServer(NODE_CERT, service, { writeStallMs: 500 });
    const line = '{"Get":{"key":"aw==","encoding":"base64"}}\n';
    expect(await measureTimeUntilClose(server, line.repeat(20))).toBeGreaterThan(450);
    const body = '{"key":"aw=="}';
    const head = `POST /v3/kv/range HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n`;
    expect(await measureTimeUntilClose(server, `${head}${body}`.repeat(20))).toBeGreaterThan(450);
  });
});

/** Returns the bytes of a TLS ClientHello. */
async function captureClientHello(): Promise<Buffer> {
  const server = createServer((socket) => socket.on('error', () => undefined)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = server.address();
  const port = typeof address === 'object' && address !== null ? address.port : 0;
  const client = connectSecurely({ host: '127.0.0.1', port, ca: CA_CERT });
  client.on('error', () => undefined);
  const [socket] = await once(server, 'connection');
  const [hello] = await once(socket, 'data');
  client.destroy();
  server.close();
  return hello;
}

test('corrupted and abandoned handshakes do not affect other clients', LONG, async () => {
  const random = new Random('handshakes');
  const hello = await captureClientHello();
  const server = await startTlsServer({ ...NODE_CERT, ca: CA_CERT }, new FakeService(), {
    idleMs: 2000,
    partialRequestMs: 300,
  });
  const { port } = server;
  for (let i = 0; i < 400; i++) {
    const bytes = Buffer.from(
      hello.subarray(0, random.int(0, 1) === 0 ? hello.length : random.int(0, hello.length - 1)),
    );
    // Corrupt up to three bytes. The first two stay intact, because the server detects TLS by them.
    for (let n = random.int(0, 3); n > 0; n--) bytes[2 + random.int(0, hello.length - 3)] = random.int(0, 255);
    const connection = await openRawConnection(port);
    connection.socket.write(bytes);
    // The client resets the connection at once (0) or when the server responds (1), half-closes it (2), or waits to be
    // disconnected (3).
    const disconnectMode = random.int(0, 3);
    if (disconnectMode === 0) connection.socket.resetAndDestroy();
    else if (disconnectMode === 1) connection.socket.once('data', () => connection.socket.resetAndDestroy());
    else if (disconnectMode === 2) connection.socket.end();
  }
  for (let i = 0; i < 50; i++) {
    const socket = connectSecurely({ host: '127.0.0.1', port, ca: CA_CERT, ...NODE_CERT });
    socket.on('error', () => undefined);
    await once(socket, 'secureConnect');
    socket.write('{"Get"');
    socket.destroy();
  }
  await expect.poll(() => server.connectionCount).toBe(0);
  expect(await setAndGet(port, { ca: CA_CERT, ...NODE_CERT })).toBe('1');
});
