/** A connection that has not completed its TLS handshake gives way to a new one, and a client's connection does not. */

import { once } from 'node:events';
import { type Socket, connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { CA_CERT, NODE_CERT } from '../support/certificates.ts';
import { requireLinux } from '../support/requirements.ts';
import { FakeService } from './fake-service.ts';
import { startTlsServer } from './tls-fixture.ts';

const CERTIFICATES = { ...NODE_CERT, ca: CA_CERT };

async function dial(port: number): Promise<Socket> {
  const socket = connect({ host: '127.0.0.1', port, localAddress: '127.0.0.2' }).on('error', () => undefined);
  onTestFinished(() => void socket.destroy());
  await once(socket, 'connect');
  return socket;
}

async function connectClient(port: number): Promise<Socket> {
  const client = connectTls({ ...CERTIFICATES, host: '127.0.0.1', socket: await dial(port) });
  await expectService(client);
  return client;
}

async function expectService(client: Socket): Promise<void> {
  client.write('"Status"\n');
  expect(String(await once(client, 'data'))).toContain('"status":"ok"');
}

test.for([
  ['connectionsMax', ''],
  ['connectionsMax', '\u0016\u0003\u0001'],
  ['connectionsPerAddressMax', ''],
] as const)('at %s, a client replaces a connection that has sent only %j', requireLinux(), async ([limit, bytes]) => {
  const { port } = await startTlsServer(CERTIFICATES, new FakeService(), { [limit]: 2 });
  const firstClient = await connectClient(port);
  const stranger = await dial(port);
  stranger.resume().write(bytes);

  await connectClient(port);
  await expect.poll(() => stranger.closed).toBe(true);

  await expect(connectClient(port)).rejects.toThrow();
  await expectService(firstClient);
});

test('only a client that has completed its handshake gets series in the metrics', requireLinux(), async () => {
  const { port } = await startTlsServer(CERTIFICATES);
  const fetchClientSeries = async (): Promise<readonly string[]> => {
    const scraper = connectTls({ ...CERTIFICATES, host: '127.0.0.1', port });
    scraper.write('GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
    return (await text(scraper)).match(/^oxide_kv_client_connections\{.*\}/gm) ?? [];
  };

  await dial(port);
  const plainStranger = await dial(port);
  plainStranger.write('"Status"\n');
  await once(plainStranger, 'data');
  const tlsStranger = connectTls({ ca: CA_CERT, host: '127.0.0.1', socket: await dial(port) });
  await new Promise((resolve) => tlsStranger.on('error', resolve).on('close', resolve).resume());
  expect(await fetchClientSeries()).toEqual(['oxide_kv_client_connections{client="127.0.0.1"}']);

  await connectClient(port);
  expect(await fetchClientSeries()).toContain('oxide_kv_client_connections{client="127.0.0.2"}');
});
