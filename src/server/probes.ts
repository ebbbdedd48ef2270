/**
 * The port for probes: health, readiness and metrics by plain HTTP, without access to the data. A kubelet, a load balancer or
 * Prometheus needs no certificate there, even if clients do.
 */
import { type Server, createServer } from 'node:http';
import type { Address } from '../net/address.ts';
import { listenOn } from '../net/listen.ts';
import type { Context } from './etcd/context.ts';
import { serveProbe } from './etcd/gateway.ts';
import { Http1Answer } from './http1-connection.ts';

/** Probes are few. */
const CONNECTIONS_MAX = 64;
const REQUEST_MS_MAX = 10_000;

export class ProbePort {
  readonly port: number;
  readonly #server: Server;

  private constructor(server: Server, port: number) {
    this.#server = server;
    this.port = port;
  }

  /** Opens the port. @throws ListenError when the system refuses it */
  static async listen(address: Address, context: Context): Promise<ProbePort> {
    const times = { headersTimeout: REQUEST_MS_MAX, requestTimeout: REQUEST_MS_MAX };
    const server = createServer(times, (request, response) => {
      const { method = '', url: path = '', headers } = request;
      // A caller may reset its connection.
      for (const side of [request, response]) side.on('error', () => undefined);
      serveProbe({ method, path, origin: headers.origin }, new Http1Answer(response), context);
      request.resume();
    });
    server.maxConnections = CONNECTIONS_MAX;
    return new ProbePort(server, await listenOn(server, address));
  }

  /** Closes the port and its connections. */
  async close(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    this.#server.closeAllConnections();
    await closed;
  }
}
