/**
 * Generates a self-signed certificate for `--auto-tls`. Node.js can sign but has no X.509 encoder, so this file writes
 * the DER encoding of RFC 5280, §4.1.
 */
import { X509Certificate, generateKeyPairSync, sign } from 'node:crypto';
import type { Certificates } from '../../net/tls.ts';

const DER_TAG = {
  integer: 0x02,
  bitString: 0x03,
  oid: 0x06,
  utf8String: 0x0c,
  utcTime: 0x17,
  sequence: 0x30,
  set: 0x31,
};
const OID = { commonName: '550403', ecdsaWithSha256: '2a8648ce3d040302' };

/**
 * Returns a new key and its certificate. No authority has signed the certificate, so clients must skip verification, as
 * with etcd.
 */
export function generateCertificate(): Certificates {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });

  const algorithm = encodeDer(DER_TAG.sequence, encodeDer(DER_TAG.oid, Buffer.from(OID.ecdsaWithSha256, 'hex')));
  const attribute = [
    encodeDer(DER_TAG.oid, Buffer.from(OID.commonName, 'hex')),
    encodeDer(DER_TAG.utf8String, Buffer.from('localhost')),
  ];
  const name = encodeDer(DER_TAG.sequence, encodeDer(DER_TAG.set, encodeDer(DER_TAG.sequence, ...attribute)));
  const validity = ['200101000000Z', '491231235959Z'].map((time) => encodeDer(DER_TAG.utcTime, Buffer.from(time)));
  const serial = encodeDer(DER_TAG.integer, Buffer.of(1));
  const spki = publicKey.export({ type: 'spki', format: 'der' });

  // These are the fields of a TBSCertificate (RFC 5280 §4.1). The issuer and the subject are the same.
  const body = encodeDer(
    DER_TAG.sequence,
    serial,
    algorithm,
    name,
    encodeDer(DER_TAG.sequence, ...validity),
    name,
    spki,
  );

  const signature = encodeDer(DER_TAG.bitString, Buffer.of(0), sign('sha256', body, privateKey));
  return {
    cert: new X509Certificate(encodeDer(DER_TAG.sequence, body, algorithm, signature)).toString(),
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
  };
}

function encodeDer(tag: number, ...parts: Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const lengthBytes = length < 0x100 ? [length] : [length >> 8, length & 0xff];
  return Buffer.concat([
    Buffer.of(tag, ...(length < 0x80 ? [] : [0x80 + lengthBytes.length]), ...lengthBytes),
    content,
  ]);
}
