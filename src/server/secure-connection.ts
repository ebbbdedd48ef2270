/**
 * The connection of a client that speaks TLS. It waits for the handshake, and then delegates to the connection inside
 * TLS.
 */

import type { Socket } from 'node:net';
import type { Connection, ConnectionHost } from './connection.ts';

/** The handshake must finish within `partialRequestMs`, the server's timeout for partly received input. */
export class SecureConnection implements Connection {
  readonly #socket: Socket;
  readonly #host: ConnectionHost;
  readonly #openedAtMs: number;
  /** The decrypted connection, which exists after the handshake. */
  #inner: Connection | undefined;

  /**
   * @param socket a socket that has not been read yet
   * @param createConnection serves the client after the handshake
   */
  constructor(socket: Socket, host: ConnectionHost, createConnection: (tlsSocket: Socket) => Connection) {
    this.#socket = socket;
    this.#host = host;
    this.#openedAtMs = host.nowMs();
    // The handshake goes through the scheduler, because it computes an expensive signature and many clients may connect
    // at once.
    host.scheduler.run(() => {
      if (!socket.destroyed) host.handshaker?.begin(socket, (tlsSocket) => (this.#inner = createConnection(tlsSocket)));
    });
  }

  check(): void {
    if (this.#inner !== undefined) this.#inner.check();
    else if (this.#host.nowMs() - this.#openedAtMs > this.#host.limits.partialRequestMs) this.destroy();
  }

  finish(): void {
    if (this.#inner === undefined) this.destroy();
    else this.#inner.finish();
  }

  destroy(): void {
    this.#socket.destroy();
  }
}
