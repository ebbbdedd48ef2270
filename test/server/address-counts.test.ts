/** Each remote address has a connection limit. Local clients are exempt. */
import { connect } from 'node:net';
import { describe, expect, test } from 'vitest';
import { FakeService } from './fake-service.ts';
import { AddressCounts } from '../../src/server/node-server.ts';
import { NodeServer } from '../../src/server/node-server.ts';

const here = '10.0.0.1';

describe('AddressCounts', () => {
  test('admits connections up to the limit of each address, and another one after one closes', () => {
    const counts = new AddressCounts(2);
    const enter = (remoteAddress: string): string | undefined =>
      counts.add({ remoteAddress, localAddress: here });
    expect([enter('10.0.0.2'), enter('10.0.0.2'), enter('10.0.0.2')]).toEqual([
      '10.0.0.2',
      '10.0.0.2',
      undefined,
    ]);
    expect(enter('10.0.0.3')).toBe('10.0.0.3');
    counts.remove('10.0.0.2');
    expect([enter('10.0.0.2'), enter('10.0.0.2')]).toEqual(['10.0.0.2', undefined]);
  });

  test('does not count connections from this machine', () => {
    const counts = new AddressCounts(1);
    for (let i = 0; i < 100; i++) expect(counts.add({ remoteAddress: here, localAddress: here })).toBe('');
    counts.remove('');
    expect(counts.add({ remoteAddress: '10.0.0.2', localAddress: here })).toBe('10.0.0.2');
  });
});

/** Connects, and returns what the server sends until it closes the connection or 100 ms have passed. */
function visit(
  port: number,
  localAddress: string,
): Promise<{ readonly text: string; readonly leave: () => void }> {
  return new Promise((resolve) => {
    const socket = connect({ port, host: '127.0.0.1', localAddress });
    let text = '';
    const end = (): void => resolve({ text, leave: () => void socket.destroy() });
    socket.on('data', (chunk) => (text += chunk.toString()));
    socket.on('error', () => undefined);
    socket.on('close', end);
    setTimeout(end, 100);
  });
}

/*
 * The remote clients use other addresses of 127.0.0.0/8. Linux has all of them; elsewhere `ifconfig lo0 alias 127.0.0.2` adds
 * one.
 */
describe('a server with remote clients', () => {
  const service = new FakeService();

  test('rejects an address that has reached its limit, and serves other addresses', async () => {
    const place = { host: '127.0.0.1', port: 0 };
    const server = await NodeServer.listen({ ...place, service, forward: true, connectionsPerAddress: 2 });
    const visits = [];
    for (let i = 0; i < 3; i++) visits.push(await visit(server.port, '127.0.0.2'));
    expect(visits.map(({ text }) => text)).toEqual([
      '',
      '',
      '{"status":"error","code":"overloaded","message":"Cannot accept connection: connectionsPerAddressMax is 2"}\n',
    ]);
    visits.push(await visit(server.port, '127.0.0.1'), await visit(server.port, '127.0.0.3'));
    expect(server.connectionCount).toBe(4);
    visits[0]?.leave();
    while (server.connectionCount === 4) await new Promise((resolve) => setImmediate(resolve));
    visits.push(await visit(server.port, '127.0.0.2'));
    expect(visits.at(-1)?.text).toBe('');
    for (const { leave } of visits) leave();
    await server.close();
  });
});
