/**
 * Generates a self-signed certificate for `--auto-tls`. Node.js can sign but has no X.509 encoder, so this file writes the DER
 * encoding of RFC 5280, §4.1.
 */
import { X509Certificate, generateKeyPairSync, sign } from 'node:crypto';
import type { Certificates } from '../../net/tls.ts';

const TAG = { integer: 0x02, bits: 0x03, oid: 0x06, text: 0x0c, time: 0x17, sequence: 0x30, set: 0x31 };
const OID = { commonName: '550403', ecdsaWithSha256: '2a8648ce3d040302' };

/** Returns a new key and its certificate. No authority has signed the certificate, so clients must skip verification, as with etcd. */
export function generateCertificate(): Certificates {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const algorithm = encodeDer(TAG.sequence, encodeDer(TAG.oid, Buffer.from(OID.ecdsaWithSha256, 'hex')));
  const attribute = [
    encodeDer(TAG.oid, Buffer.from(OID.commonName, 'hex')),
    encodeDer(TAG.text, Buffer.from('localhost')),
  ];
  const name = encodeDer(TAG.sequence, encodeDer(TAG.set, encodeDer(TAG.sequence, ...attribute)));
  const validity = ['200101000000Z', '491231235959Z'].map((time) => encodeDer(TAG.time, Buffer.from(time)));
  const serial = encodeDer(TAG.integer, Buffer.of(1));
  const spki = publicKey.export({ type: 'spki', format: 'der' });
  const body = encodeDer(TAG.sequence, serial, algorithm, name, encodeDer(TAG.sequence, ...validity), name, spki);
  const signature = encodeDer(TAG.bits, Buffer.of(0), sign('sha256', body, privateKey));
  return {
    cert: new X509Certificate(encodeDer(TAG.sequence, body, algorithm, signature)).toString(),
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
