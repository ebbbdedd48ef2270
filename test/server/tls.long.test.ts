/** Tests TLS at the server with clients that stall or corrupt their handshakes. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { afterEach, describe, expect, test } from 'vitest';
import { createPut } from '../../src/kv/operation.ts';
import { Random } from '../../src/lib/random.ts';
import { CA_CERT, NODE_CERT } from '../support/certificates.ts';
import { StoreService } from './etcd/store-service.ts';
import { FakeService } from './fake-service.ts';
import { openRawConnection } from './raw-connection.ts';
import { closeServers, servers, setAndGet, startServer } from './tls-fixture.ts';

afterEach(closeServers);

/**
 * Sends `text` and reads no response. Returns the milliseconds from connecting until the server closes the connection.
 */
async function measureTimeUntilClose(port: number, text: string): Promise<number> {
  const startMs = performance.now();
  const socket = connectSecurely({ host: '127.0.0.1', port, ca: CA_CERT });
  socket.on('error', () => undefined);
  await once(socket, 'secureConnect');
  socket.write(text);
  await expect.poll(() => servers.at(-1)?.connectionCount).toBe(0);
  socket.destroy();
  return performance.now() - startMs;
}

describe('the limits of the server apply over TLS', () => {
  test('the connection of a client that sends nothing is closed after idleMs', async () => {
    const port = await startServer(NODE_CERT, new FakeService(), { idleMs: 2000, partialRequestMs: 300 });
    expect(await measureTimeUntilClose(port, '')).toBeGreaterThan(1900);
  });

  test('the connection of a client that reads nothing is closed after writeStallMs, for JSON lines and HTTP/1.1', async () => {
    const service = new StoreService();
    service.apply(createPut('k', 'v'.repeat(1_500_000)));
    const port = await startServer(NODE_CERT, service, { writeStallMs: 500 });
    const line = '{"Get":{"key":"aw==","encoding":"base64"}}\n';
    expect(await measureTimeUntilClose(port, line.repeat(20))).toBeGreaterThan(450);
    const body = '{"key":"aw=="}';
    const head = `POST /v3/kv/range HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n`;
    expect(await measureTimeUntilClose(port, `${head}${body}`.repeat(20))).toBeGreaterThan(450);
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

test('corrupted and abandoned handshakes do not affect other clients', async () => {
  const random = new Random('handshakes');
  const hello = await captureClientHello();
  const port = await startServer({ ...NODE_CERT, ca: CA_CERT }, new FakeService(), {
    idleMs: 2000,
    partialRequestMs: 300,
  });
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
  await expect.poll(() => servers.at(-1)?.connectionCount).toBe(0);
  expect(await setAndGet(port, { ca: CA_CERT, ...NODE_CERT })).toBe('1');
});
