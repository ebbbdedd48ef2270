/**
 * Secures the connections between nodes with a shared secret. It uses TLS with a pre-shared key (RFC 5489), so there
 * are no certificates to create or renew. Each end proves that it has the secret, and no third party can read, change
 * or replay their messages. Every connection has its own keys, so a secret that is stolen later cannot decrypt recorded
 * traffic (forward secrecy).
 */

import { type Socket, connect } from 'node:net';
import type { SecureContext } from 'node:tls';
import { assert } from '../../lib/assert.ts';
import { getErrorCode } from '../../lib/errors.ts';
import type { Address } from '../address.ts';

/**
 * The minimum length of the secret. A shorter one could be brute-forced offline by an attacker who has posed as a node
 * and recorded the handshake.
 */
export const SECRET_BYTES_MIN = 32;

const TLS_OPTIONS = { ciphers: 'ECDHE-PSK-CHACHA20-POLY1305', minVersion: 'TLSv1.2', maxVersion: 'TLSv1.2' } as const;

export class Secret {
  readonly #key: Uint8Array;
  readonly #tls = process.getBuiltinModule('node:tls');
  readonly #context: SecureContext;

  /** @param secret at least {@link SECRET_BYTES_MIN} bytes */
  constructor(secret: Uint8Array) {
    assert(secret.length >= SECRET_BYTES_MIN, 'The secret is too short');
    const { constants, createHash } = process.getBuiltinModule('node:crypto');
    this.#key = createHash('sha256').update(secret).digest();
    // Session tickets are disabled to keep forward secrecy. A resumed session skips the key exchange, so a stolen
    // ticket key could decrypt it.
    this.#context = this.#tls.createSecureContext({ ...TLS_OPTIONS, secureOptions: constants.SSL_OP_NO_TICKET });
  }

  /** Connects with TLS, and calls `onReady` when the other end has proved that it has the secret. */
  dial(address: Address, onReady: () => void): Socket {
    const options = {
      ...address,
      secureContext: this.#context,
      ciphers: TLS_OPTIONS.ciphers,
      pskCallback: () => ({ psk: this.#key, identity: 'oxide-kv' }),
      // The pre-shared key authenticates the server, so there is no certificate to check.
      checkServerIdentity: () => undefined,
    };
    return this.#tls.connect(options, onReady);
  }

  /**
   * Runs the TLS handshake on an accepted connection, and calls `onReady` when the peer has proved that it has the
   * secret.
   */
  accept(socket: Socket, onReady: (tlsSocket: Socket) => void): Socket {
    const options = { isServer: true, secureContext: this.#context, pskCallback: () => this.#key };
    const tlsSocket = new this.#tls.TLSSocket(socket, options);
    return tlsSocket.once('secure', () => onReady(tlsSocket));
  }
}

/** Connects to a node, and calls `onReady` when the socket can be written to. */
export function dial(address: Address, secret: Secret | undefined, onReady: () => void): Socket {
  const socket = secret === undefined ? connect(address, onReady) : secret.dial(address, onReady);
  return socket.setNoDelay(true).setKeepAlive(true);
}

/**
 * Infers from a connection error what is wrong with the other end's secret. Returns undefined if the error has another
 * cause.
 */
export function diagnoseSecretError(error: unknown): 'no secret' | 'another secret' | undefined {
  const code = String(getErrorCode(error));
  if (!code.startsWith('ERR_SSL_')) return undefined;
  return /_MAC|DECRYPT|DIGEST/.test(code) ? 'another secret' : 'no secret';
}
