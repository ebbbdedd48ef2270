/** Tests the warnings about expiring certificates. */
import { expect, test } from 'vitest';
import { describeCertExpiry } from '../../src/net/cert-expiry.ts';
import { EXPIRED, NODE } from '../support/certificates.ts';

test.each([
  ['one for a century, three weeks before its end', NODE, '2119-12-10', undefined],
  ['one for a century, ten days before', NODE, '2119-12-22', 'expires at 2120-01-01T00:00:00.000Z'],
  ['one for a day, in the afternoon', EXPIRED, '2020-01-01T18:00Z', undefined],
  ['one for a day, late in the evening', EXPIRED, '2020-01-01T23:00Z', 'expires at 2020-01-02T00:00:00.000Z'],
  ['one for a day, on the next', EXPIRED, '2020-01-02T01:00Z', 'has expired at 2020-01-02T00:00:00.000Z'],
  ['none', {}, '2020-01-02T01:00Z', undefined],
])('describeCertExpiry() of a certificate: %s', (_name, certificates, date, says) => {
  const problem = describeCertExpiry(certificates, Date.parse(date));
  if (says === undefined) expect(problem).toBeUndefined();
  else expect(problem).toContain(`Its certificate for clients ${says}`);
});
