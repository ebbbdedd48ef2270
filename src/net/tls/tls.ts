/**
 * TLS for clients. This module checks certificates, connects to a node with or without TLS, and explains TLS errors.
 * Like the other modules for TLS, it looks up `node:tls` and `node:crypto` where it uses them. Loading `node:tls`
 * parses all root certificates, which takes half as long as the start of Node.js.
 */

import type { X509Certificate } from 'node:crypto';
import { type Socket, connect, isIP } from 'node:net';
import { OxideError, PermanentError, getErrorCode, getErrorMessage } from '../../lib/errors.ts';
import { omitUndefined } from '../../lib/options.ts';
import type { Address } from '../address.ts';

/** The certificates and the key of one end, each as the text of a PEM file. */
export interface Certificates {
  /** The certificate authorities, one of which must have signed the certificate of the other end. */
  readonly ca?: string;
  /** The certificate of this end, followed by any intermediate certificates, and its private key. */
  readonly cert?: string;
  readonly key?: string;
}

/**
 * Checks that the certificates and the key are usable.
 *
 * @throws OxideError `bad_request` if a PEM text is invalid, or if the key does not belong to the first certificate of
 *   the chain
 */
export function checkCertificates({ ca, cert, key }: Certificates): void {
  if ((cert === undefined) !== (key === undefined)) {
    throw new OxideError('bad_request', 'A certificate and its private key must be given together');
  }
  checkPem('certificate authority', { ca });
  checkPem('certificate', { cert });
  checkPem('private key', { key });
  if (cert !== undefined && key !== undefined) checkKeyMatchesCertificate(cert, key);
  checkPem('private key', { cert, key });
}

/**
 * Checks that the key belongs to the first certificate of the chain. OpenSSL checks this only if both have the same key
 * type. If the types differ, the port would open but every handshake would fail.
 */
function checkKeyMatchesCertificate(cert: string, key: string): void {
  const privateKey = process.getBuiltinModule('node:crypto').createPrivateKey(key);
  const position = parseCertificateChain(cert).findIndex((each) => each.checkPrivateKey(privateKey));
  if (position === 0) return;
  const reason =
    position < 0
      ? 'it belongs to another certificate'
      : `its certificate is number ${position + 1} in the file, and must come first, before the CA certificates`;
  throw new OxideError('bad_request', `Cannot use the private key: ${reason}`);
}

/** Parses all certificates in a PEM text. */
export function parseCertificateChain(pem: string): readonly X509Certificate[] {
  const texts = pem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  return texts.map((text) => new (process.getBuiltinModule('node:crypto').X509Certificate)(text));
}

function checkPem(
  description: string,
  { ca, cert, key }: { [K in keyof Certificates]: Certificates[K] | undefined },
): void {
  if ((ca ?? cert ?? key) === undefined) return;

  const texts = [ca, cert].filter((text) => text !== undefined);
  try {
    // OpenSSL would treat text without a certificate as an empty list of authorities.
    if (!texts.every((text) => text.includes('-----BEGIN CERTIFICATE-----'))) {
      throw new Error('none found in PEM format');
    }
    process.getBuiltinModule('node:tls').createSecureContext(omitUndefined({ ca, cert, key }));
  } catch (cause) {
    const reason = FAILURE_REASONS.get(getErrorCode(cause)) ?? getErrorMessage(cause);
    throw new OxideError('bad_request', `Cannot use the ${description}: ${reason}`, { cause });
  }
}

const UNTRUSTED_CERT =
  'its certificate is not signed by the authority that was given (ca) or, without one, by one that Node.js trusts';
const CERT_REQUIRED = 'it requires a client certificate (cert and key)';

/** Explanations for the error codes of Node.js and OpenSSL. */
const FAILURE_REASONS: ReadonlyMap<unknown, string> = new Map([
  ['ERR_OSSL_X509_KEY_VALUES_MISMATCH', 'it belongs to another certificate'],
  ['ERR_OSSL_UNSUPPORTED', 'none found in PEM format'],
  ['ERR_OSSL_PEM_NO_START_LINE', 'none found in PEM format'],
  ['CERT_HAS_EXPIRED', 'its certificate has expired'],
  ['CERT_NOT_YET_VALID', 'its certificate is not valid yet'],
  ['DEPTH_ZERO_SELF_SIGNED_CERT', UNTRUSTED_CERT],
  ['SELF_SIGNED_CERT_IN_CHAIN', UNTRUSTED_CERT],
  ['UNABLE_TO_GET_ISSUER_CERT', UNTRUSTED_CERT],
  ['UNABLE_TO_GET_ISSUER_CERT_LOCALLY', UNTRUSTED_CERT],
  ['UNABLE_TO_VERIFY_LEAF_SIGNATURE', UNTRUSTED_CERT],
  ['CERT_SIGNATURE_FAILURE', UNTRUSTED_CERT],
  ['ERR_TLS_CERT_ALTNAME_INVALID', 'its certificate is not valid for this address'],
  ['ERR_SSL_WRONG_VERSION_NUMBER', 'it does not speak TLS'],
  ['ERR_SSL_PACKET_LENGTH_TOO_LONG', 'it does not speak TLS'],
]);

/**
 * Finds the name of an alert in an error code. What stands before it depends on the version of OpenSSL, as in
 * `ERR_SSL_SSLV3_ALERT_BAD_CERTIFICATE` and `ERR_SSL_SSL/TLS_ALERT_BAD_CERTIFICATE`.
 */
const ALERT_CODE = /^ERR_SSL_.*ALERT_(\w+)$/;
/** The alerts with which the other end rejects the certificate of this end. */
const CERTIFICATE_ALERTS: ReadonlySet<unknown> = new Set(['UNKNOWN_CA', 'BAD_CERTIFICATE', 'CERTIFICATE_EXPIRED']);

/** The TLS handshake failed, and would fail again on a retry. */
export class TlsError extends PermanentError {}

/** The other end has sent a TLS alert because it rejects the certificate of this end. */
export class CertificateAlertError extends TlsError {}

/**
 * Connects to a node, and returns the socket for application data. The connection does not keep the process alive.
 *
 * @param certificates undefined to connect without TLS
 * @param onReady called once, when the other end is authenticated. Nothing may be written before that.
 * @param onError called with each error, which is a {@link TlsError} if the TLS handshake failed
 */
export function dial(
  address: Address,
  certificates: Certificates | undefined,
  onReady: () => void,
  onError: (error: Error) => void,
): Socket {
  const { host } = address;
  const tcpSocket = connect({ ...address, noDelay: true, keepAlive: true });
  // SNI does not allow IP addresses. `ALPNProtocols` is set because Go servers speak HTTP/2 only if the client offers
  // it.
  const sniOptions = isIP(host) === 0 ? { servername: host } : {};
  const tlsOptions = { ...certificates, ...sniOptions, host, socket: tcpSocket, ALPNProtocols: ['h2'] };
  const socket =
    certificates === undefined
      ? tcpSocket.once('connect', onReady)
      : process.getBuiltinModule('node:tls').connect(tlsOptions, onReady);

  for (const layer of new Set([tcpSocket, socket])) {
    layer.unref();
    layer.on('error', (error) => onError(explainTlsError(error, certificates)));
  }
  return socket;
}

/** Replaces an error of OpenSSL with one that names the cause. Other errors are returned as they are. */
export function explainTlsError(error: Error, certificates: Certificates | undefined): Error {
  const code = getErrorCode(error);
  const alert = ALERT_CODE.exec(String(code))?.[1];
  if (alert === 'CERTIFICATE_REQUIRED') return new TlsError(CERT_REQUIRED, { cause: error });
  if (CERTIFICATE_ALERTS.has(alert)) {
    return certificates?.cert === undefined
      ? new TlsError(CERT_REQUIRED, { cause: error })
      : new CertificateAlertError('it rejects the client certificate', { cause: error });
  }

  const reason = FAILURE_REASONS.get(code);
  if (reason !== undefined) return new TlsError(reason, { cause: error });

  // A Go server without TLS closes the connection during the handshake. But so does a server that is stopping, so
  // another attempt may succeed, and this is not a TlsError.
  const wasClosedInHandshake = error.message.includes('before secure TLS connection was established');
  return wasClosedInHandshake
    ? new Error('it closed the connection during the TLS handshake: does it speak TLS?', { cause: error })
    : error;
}
