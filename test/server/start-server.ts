/** Starts the real server of a client port in front of a fake node. */

import { onTestFinished } from 'vitest';
import type { NodeService } from '../../src/net/protocol.ts';
import { NodeServer, type ServerSettings } from '../../src/server/node-server.ts';

/** Starts a server, which closes when the test ends. */
export async function startServer(service: NodeService, settings: Partial<ServerSettings> = {}): Promise<NodeServer> {
  const server = await listenLocally(service, settings);
  onTestFinished(() => server.close());
  return server;
}

/** Starts a server that the caller must close. Concurrent tests need this, because they cannot use `onTestFinished`. */
export function listenLocally(service: NodeService, settings: Partial<ServerSettings> = {}): Promise<NodeServer> {
  return NodeServer.listen({ host: '127.0.0.1', port: 0, service, forward: true, ...settings });
}
