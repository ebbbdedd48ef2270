/** Tests the warnings about expiring certificates. */

import { expect, test } from 'vitest';
import { describeCertExpiry } from '../../../src/net/tls/cert-expiry.ts';
import { CHAIN, EXPIRED_CERT, NODE_CERT } from '../../support/certificates.ts';

// The warning begins 14 days before a certificate expires. For a short-lived certificate, it begins when a fifth of the
// validity period remains.
test.each([
  ['valid for a century, three weeks before it expires', NODE_CERT, '2119-12-10', undefined],
  ['valid for a century, ten days before it expires', NODE_CERT, '2119-12-22', 'expires at 2120-01-01T00:00:00.000Z'],
  ['valid for a day, six hours before it expires', EXPIRED_CERT, '2020-01-01T18:00Z', undefined],
  [
    'valid for a day, one hour before it expires',
    EXPIRED_CERT,
    '2020-01-01T23:00Z',
    'expires at 2020-01-02T00:00:00.000Z',
  ],
  [
    'valid for a day, one hour after it expired',
    EXPIRED_CERT,
    '2020-01-02T01:00Z',
    'has expired at 2020-01-02T00:00:00.000Z',
  ],
  ['not valid yet', NODE_CERT, '2019-12-31', 'is not valid before 2020-01-01T00:00:00.000Z'],
  ['with an expired issuer', { cert: CHAIN.leaf + CHAIN.expiredIssuer }, '2030-01-01', 'has an issuer whose'],
  ['with a renewed issuer', { cert: CHAIN.leaf + CHAIN.expiredIssuer + CHAIN.issuer }, '2030-01-01', undefined],
  ['none configured', {}, '2020-01-02T01:00Z', undefined],
])('describeCertExpiry() of a certificate: %s', (_name, certificates, date, expectedText) => {
  const problem = describeCertExpiry(certificates, Date.parse(date));
  if (expectedText === undefined) expect(problem).toBeUndefined();
  else expect(problem).toContain(`Its certificate for clients ${expectedText}`);
});
