/** Each remote address has a connection limit. Local clients are exempt. */

import { connect } from 'node:net';
import { describe, expect, test } from 'vitest';
import { AddressCounts } from '../../src/server/node-server.ts';
import { requireLinux } from '../support/requirements.ts';
import { until } from '../support/until.ts';
import { FakeService } from './fake-service.ts';
import { startServer } from './start-server.ts';

const LOCAL_ADDRESS = '10.0.0.1';
const NOT_FOUND = '{"status":"not_found"}\n';

describe('AddressCounts', () => {
  test('admits connections up to the limit for each address, and admits a new connection after an old one closes', () => {
    const counts = new AddressCounts(2);
    const admit = (remoteAddress: string): string | undefined =>
      counts.add({ remoteAddress, localAddress: LOCAL_ADDRESS });
    expect([admit('10.0.0.2'), admit('10.0.0.2'), admit('10.0.0.2')]).toEqual(['10.0.0.2', '10.0.0.2', undefined]);
    expect(admit('10.0.0.3')).toBe('10.0.0.3');
    counts.remove('10.0.0.2');
    expect([admit('10.0.0.2'), admit('10.0.0.2')]).toEqual(['10.0.0.2', undefined]);
  });

  test('does not count connections from this machine', () => {
    const counts = new AddressCounts(1);
    // An empty string means that the connection is admitted without being counted.
    for (let i = 0; i < 100; i++) {
      expect(counts.add({ remoteAddress: LOCAL_ADDRESS, localAddress: LOCAL_ADDRESS })).toBe('');
    }
    counts.remove('');
    expect(counts.add({ remoteAddress: '10.0.0.2', localAddress: LOCAL_ADDRESS })).toBe('10.0.0.2');
  });
});

/** Connects, sends a request, and returns the first line from the server. The connection stays open. */
function openConnection(
  port: number,
  localAddress: string,
): Promise<{ readonly text: string; readonly close: () => void }> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: '127.0.0.1', localAddress });
    let text = '';
    const finish = (): void => resolve({ text, close: () => void socket.destroy() });
    socket.on('data', (chunk) => {
      text += chunk.toString();
      if (text.endsWith('\n')) finish();
    });
    socket.on('error', () => undefined);
    socket.on('close', finish);
    socket.write('{"Get":{"key":"a"}}\n');
  });
}

// These tests simulate remote clients by connecting from other loopback addresses, such as 127.0.0.2, which only Linux
// provides.
describe('a server with remote clients', requireLinux(), () => {
  const service = new FakeService();

  test('rejects an address that has reached its limit, and serves other addresses', async () => {
    const server = await startServer(service, { connectionsPerAddress: 2 });
    const connections = [];
    for (let i = 0; i < 3; i++) connections.push(await openConnection(server.port, '127.0.0.2'));
    expect(connections.map(({ text }) => text)).toEqual([
      NOT_FOUND,
      NOT_FOUND,
      '{"status":"error","code":"overloaded","message":"Cannot accept connection: connectionsPerAddressMax is 2"}\n',
    ]);
    connections.push(await openConnection(server.port, '127.0.0.1'), await openConnection(server.port, '127.0.0.3'));
    expect(server.connectionCount).toBe(4);
    connections[0]?.close();
    await until(() => server.connectionCount !== 4);
    connections.push(await openConnection(server.port, '127.0.0.2'));
    expect(connections.at(-1)?.text).toBe(NOT_FOUND);
    for (const { close } of connections) close();
  });
});
