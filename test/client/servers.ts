/** Real and misbehaving servers for the tests of the remote client. */
import { type AddressInfo, type Socket, createServer } from 'node:net';
import type { NodeService } from '../../src/net/protocol.ts';
import type { ServerLimits } from '../../src/server/connection.ts';
import { NodeServer } from '../../src/server/node-server.ts';
import { FakeService } from '../server/fake-service.ts';

interface Closable {
  readonly close: () => Promise<void>;
}

let open: Closable[] = [];

/** Registers a resource for {@link closeAll} to close. */
export function closeLater(opened: Closable): void {
  open.push(opened);
}

/** Closes everything that a test has opened, the newest first. */
export async function closeAll(): Promise<void> {
  for (const each of open.toReversed()) await each.close();
  open = [];
}

/** A node that serves requests but no watches. */
export type Unary = Pick<NodeService, 'submit'>;

/** A node that hangs. */
export const SILENT: Unary = { submit: () => undefined };

/** Starts a real server in front of a fake node. */
export async function openServer(
  behind: Unary | NodeService,
  limits: Partial<ServerLimits> = {},
): Promise<NodeServer> {
  const service = 'watch' in behind ? behind : Object.assign(new FakeService(), { submit: behind.submit });
  const options = { host: '127.0.0.1', port: 0, service, forward: false };
  const opened = await NodeServer.listen({ ...options, limits: { lingerMs: 50, ...limits } });
  closeLater(opened);
  return opened;
}

/** Returns the endpoint of a server. */
export const getServerEndpoint = (target: { readonly port: number }): string => `127.0.0.1:${target.port}`;

/** Starts a TCP server that hands every connection to `serve`. */
export async function openRaw(
  serve: (socket: Socket) => void,
): Promise<{ readonly port: number; readonly cut: () => void }> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => sockets.delete(socket));
    serve(socket);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const cut = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  closeLater({
    close: async () => {
      cut();
      await new Promise((resolve) => server.close(resolve));
    },
  });
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- a TCP server's address
  return { port: (server.address() as AddressInfo).port, cut };
}

/** Returns an endpoint at which nothing is listening. */
export async function findUnusedEndpoint(): Promise<string> {
  const service = new FakeService();
  const gone = await NodeServer.listen({ host: '127.0.0.1', port: 0, service, forward: false });
  await gone.close();
  return getServerEndpoint(gone);
}
