/** Generates a self-signed certificate for `--auto-tls`. The build bundles this file with its libraries. */
// The X.509 library throws on import unless this polyfill is loaded first.
import 'reflect-metadata';
import { KeyObject, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import { SubjectAlternativeNameExtension, X509CertificateGenerator } from '@peculiar/x509';
import type { Certificates } from '../../net/tls/tls.ts';

const SIGNING_ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
/** The period is long, so that the certificate is also valid for a client whose clock is wrong or faked. */
const VALIDITY = { notBefore: new Date('2020-01-01T00:00:00Z'), notAfter: new Date('2049-12-31T23:59:59Z') };

/**
 * Returns a new key and its certificate, which is valid for `hosts` and for loopback. No authority has signed the
 * certificate, so clients must trust the certificate itself or skip verification, as with etcd.
 */
export async function generateCertificate(hosts: readonly string[]): Promise<Certificates> {
  const distinctHosts = [...new Set(['localhost', '127.0.0.1', '::1', ...hosts])];
  const names = distinctHosts.map((value) => ({ type: isIP(value) === 0 ? 'dns' : 'ip', value }) as const);

  const keys = await webcrypto.subtle.generateKey(SIGNING_ALGORITHM, true, ['sign', 'verify']);
  const certificate = await X509CertificateGenerator.createSelfSigned({
    name: 'CN=localhost',
    keys,
    signingAlgorithm: SIGNING_ALGORITHM,
    extensions: [new SubjectAlternativeNameExtension(names)],
    ...VALIDITY,
  });
  const key = KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' });
  return { cert: certificate.toString('pem'), key: key.toString() };
}
