/** Tests which renewals replace the certificates in use. */

import { afterEach, expect, test, vi } from 'vitest';
import { RenewableCertificates } from '../../../src/net/tls/renewable-certificates.ts';
import { EXPIRED_CERT, NODE_CERT, UNTRUSTED_CERT } from '../../support/certificates.ts';

afterEach(() => void vi.useRealTimers());

function startWithNodeCert(): { readonly certificates: RenewableCertificates; readonly warnings: readonly string[] } {
  const warnings: string[] = [];
  return { certificates: new RenewableCertificates(NODE_CERT, (message) => void warnings.push(message)), warnings };
}

test.each([
  ['has expired', () => EXPIRED_CERT, 'has expired at 2020-01-02'],
  ['does not match its key', () => ({ ...UNTRUSTED_CERT, key: NODE_CERT.key }), 'belongs to another certificate'],
  ['cannot be read', () => expect.unreachable('no such file'), 'no such file'],
])('a renewed certificate that %s is not taken up, and causes one warning', (_, read, reason) => {
  const { certificates, warnings } = startWithNodeCert();
  expect([certificates.renew(read), certificates.renew(read)]).toEqual([NODE_CERT, NODE_CERT]);
  expect(warnings).toEqual([expect.stringContaining(reason)]);
});

test('a renewed certificate is taken up once it is valid, and its later expiry is not a failed renewal', () => {
  const { certificates, warnings } = startWithNodeCert();
  const renewAt = (time: string): unknown => {
    vi.setSystemTime(time);
    return certificates.renew(() => ({ ...EXPIRED_CERT }));
  };

  expect(renewAt('2019-12-31T23:59:59Z')).toEqual(NODE_CERT);
  expect(renewAt('2020-01-01T00:00:00Z')).toEqual(EXPIRED_CERT);
  expect(renewAt('2020-01-03T00:00:00Z')).toEqual(EXPIRED_CERT);
  expect(warnings).toEqual([expect.stringContaining('is not valid before 2020-01-01T00:00:00.000Z')]);
});
