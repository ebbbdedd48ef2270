/** The TLS handshakes of a server, on sockets that it has already accepted. */
import type { Socket } from 'node:net';
import { type Server, type TLSSocket, createServer } from 'node:tls';
import { type Certificates, checkCertificates } from '../net/tls.ts';

export class Handshaker {
  readonly #server: Server;
  readonly #waiting: Map<string, (inside: Socket) => void> = new Map();

  /** @param certificates with `ca`, every client must present a certificate. Throws as {@link checkCertificates} */
  constructor(certificates: Certificates) {
    checkCertificates(certificates);
    const mustShow = certificates.ca !== undefined;
    this.#server = createServer({
      ...certificates,
      requestCert: mustShow,
      rejectUnauthorized: mustShow,
      ALPNProtocols: ['h2', 'http/1.1'],
    });
    this.#server.on('secureConnection', (inside) => this.#done(inside));
    // Node.js closes the connection of a client that fails.
    this.#server.on('tlsClientError', () => undefined);
  }

  /** Begins a handshake on a socket whose first bytes are still to be read. `done` is not called if it fails: the socket closes. */
  begin(socket: Socket, done: (inside: Socket) => void): void {
    const name = nameOf(socket);
    this.#waiting.set(name, done);
    socket.once('close', () => this.#waiting.delete(name));
    this.#server.emit('connection', socket);
  }

  #done(inside: TLSSocket): void {
    const name = nameOf(inside);
    const done = this.#waiting.get(name);
    this.#waiting.delete(name);
    if (done === undefined) inside.destroy();
    else done(inside);
  }
}

/** No two open connections to one port have the same. */
function nameOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
