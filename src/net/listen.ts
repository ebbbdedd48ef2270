/** Opens listening ports: for peers, clients and probes. */
import type { ListenOptions, Server } from 'node:net';
import { type Address, ListenError } from './address.ts';

/**
 * Opens a port, and keeps it open when a connection cannot be accepted, as for lack of file descriptors.
 *
 * After a refusal it may be called again with the same server.
 *
 * @returns the port: the system chooses one for port 0
 * @throws ListenError when the system refuses it
 */
export async function listenOn(
  server: Server,
  { host, port }: Address,
  options: ListenOptions = {},
): Promise<number> {
  await new Promise<void>((resolve, reject) => {
    const refused = (error: unknown): void => {
      server.off('error', refused);
      reject(new ListenError({ host, port }, error));
    };
    server.on('error', refused);
    try {
      server.listen({ ...options, host, port }, resolve);
    } catch (error) {
      refused(error);
    }
  });
  // Later errors are those of single connections. Without a listener they would end the process.
  server.on('error', () => undefined);
  const bound = server.address();
  return typeof bound === 'object' && bound !== null ? bound.port : port;
}
