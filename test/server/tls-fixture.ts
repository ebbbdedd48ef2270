/** Starts servers and clients for the tests of TLS. */

import { type ConnectOptions, connect } from '../../src/client/connect.ts';
import type { NodeService } from '../../src/net/protocol.ts';
import type { Certificates } from '../../src/net/tls/tls.ts';
import type { ServerLimits } from '../../src/server/connection.ts';
import type { NodeServer } from '../../src/server/node-server.ts';
import { FakeService } from './fake-service.ts';
import { LONG_TIMEOUTS } from './server-clock.ts';
import { startServer } from './start-server.ts';

/** Starts a server with long timeouts. Without certificates, it accepts plain text. */
export async function startTlsServer(
  tls: Certificates | undefined,
  service: NodeService = new FakeService(),
  timeouts: Partial<ServerLimits> = {},
): Promise<NodeServer> {
  const limits = { ...LONG_TIMEOUTS, lingerMs: 100, ...timeouts };
  return await startServer(service, { limits, ...(tls && { tls }) });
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
