import { Server, createServer } from 'node:net';
import { promisify } from 'node:util';
import { expect, test, vi } from 'vitest';
import { listenOn } from '../../src/net/listen.ts';
import { HOST, TestNode } from './test-node.ts';

test('listenOn() reports why it cannot listen on a port that is taken or out of range', async () => {
  const server = createServer();
  const port = await listenOn(server, { host: HOST, port: 0 });
  const secondServer = createServer();
  const expectedError = { name: 'ListenError', code: 'EADDRINUSE' };
  await expect(listenOn(secondServer, { host: HOST, port })).rejects.toMatchObject(expectedError);
  const outOfRangeAttempt = listenOn(createServer(), { host: HOST, port: 65_536 });
  await expect(outOfRangeAttempt).rejects.toThrow(`Cannot listen on ${HOST}:65536: the highest port is 65535`);
  // The second server can listen once the port is released.
  await promisify(server.close.bind(server))();
  expect(await listenOn(secondServer, { host: HOST, port })).toBe(port);
  secondServer.close();
});

test('the peer port keeps listening after accept() fails', async () => {
  const listen = vi.spyOn(Server.prototype, 'listen');
  const node = await TestNode.open(1, 0, undefined);
  const [server] = listen.mock.contexts;
  listen.mockRestore();
  if (!(server instanceof Server)) throw new Error('A server was expected');
  for (let i = 0; i < 2; i++) server.emit('error', new Error('accept EMFILE'));
  expect(server.listening).toBe(true);
  await node.transport.close();
});
