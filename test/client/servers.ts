/** Real and misbehaving servers for the tests of the remote client. */

import { type AddressInfo, type Socket, createServer } from 'node:net';
import { onTestFinished } from 'vitest';
import type { NodeService } from '../../src/net/protocol.ts';
import type { ServerLimits } from '../../src/server/connection.ts';
import type { NodeServer } from '../../src/server/node-server.ts';
import { FakeService } from '../server/fake-service.ts';
import { listenLocally, startServer } from '../server/start-server.ts';

/** Closes a resource when the test ends. */
export function closeLater(resource: { close(): Promise<void> }): void {
  onTestFinished(() => resource.close());
}

/** A node that serves requests but no watches. */
export type UnaryService = Pick<NodeService, 'submit'>;

export const HUNG_NODE: UnaryService = { submit: () => undefined };

/** Starts a real server in front of a fake node. */
export async function openServer(
  node: UnaryService | NodeService,
  limits: Partial<ServerLimits> = {},
): Promise<NodeServer> {
  const service = 'watch' in node ? node : Object.assign(new FakeService(), { submit: node.submit });
  return await startServer(service, { forward: false, limits: { lingerMs: 50, ...limits } });
}

export const getServerEndpoint = (target: { readonly port: number }): string => `127.0.0.1:${target.port}`;

/** Starts a TCP server that hands every connection to `serve`. */
export async function openTcpServer(
  serve: (socket: Socket) => void,
): Promise<{ readonly port: number; readonly closeConnections: () => void }> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => sockets.delete(socket));
    serve(socket);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const closeConnections = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  closeLater({
    close: async () => {
      closeConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  });
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- a TCP server's address
  return { port: (server.address() as AddressInfo).port, closeConnections };
}

/** Returns an endpoint at which nothing is listening. */
export async function findUnusedEndpoint(): Promise<string> {
  const server = await listenLocally(new FakeService());
  await server.close();
  return getServerEndpoint(server);
}
