/** Starts servers and clients for the tests of TLS. */
import { type ConnectOptions, connect } from '../../src/client/connect.ts';
import type { Certificates } from '../../src/net/tls/tls.ts';
import type { NodeService } from '../../src/net/protocol.ts';
import type { ServerLimits } from '../../src/server/connection.ts';
import { NodeServer } from '../../src/server/node-server.ts';
import { FakeService } from './fake-service.ts';
import { LONG_TIMEOUTS } from './server-clock.ts';

/** The servers that the current test has started. */
export const servers: NodeServer[] = [];

export async function closeServers(): Promise<void> {
  await Promise.all(servers.splice(0).map((server) => server.close()));
}

/** Starts a server, and returns its port. */
export async function startServer(
  tls: Certificates | undefined,
  service: NodeService = new FakeService(),
  timeouts: Partial<ServerLimits> = {},
): Promise<number> {
  const limits = { ...LONG_TIMEOUTS, lingerMs: 100, ...timeouts };
  const server = await NodeServer.listen({
    host: '127.0.0.1',
    port: 0,
    service,
    forward: true,
    limits,
    ...(tls && { tls }),
  });
  servers.push(server);
  return server.port;
}

/** Sets a key and gets it. The timeout outlasts the test, so a rejection shows that the client did not wait for it. */
export async function setAndGet(port: number, options: ConnectOptions): Promise<string | undefined> {
  const client = await connect(`127.0.0.1:${port}`, { timeoutMs: 600_000, ...options });
  try {
    await client.set('a', '1');
    return await client.getText('a');
  } finally {
    await client.close();
  }
}
