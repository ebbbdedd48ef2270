/** Tests the explanations of TLS alerts, whose codes differ between the versions of OpenSSL in Node.js. */

import { expect, test } from 'vitest';
import { CertificateAlertError, TlsError, explainTlsError } from '../../../src/net/tls/tls.ts';

const createError = (code: string): Error => Object.assign(new Error('from OpenSSL'), { code });
const REQUIRED = new TlsError('it requires a client certificate (cert and key)');

test.each(['SSLV3', 'TLSV1', 'TLSV13', 'SSL/TLS', 'SSL_TLS'])(
  'alerts that are spelled with %s are explained',
  (name) => {
    for (const alert of ['BAD_CERTIFICATE', 'CERTIFICATE_EXPIRED', 'UNKNOWN_CA']) {
      const error = createError(`ERR_SSL_${name}_ALERT_${alert}`);
      expect(explainTlsError(error, { cert: 'PEM' })).toBeInstanceOf(CertificateAlertError);
      expect(explainTlsError(error, {})).toEqual(REQUIRED);
    }
    expect(explainTlsError(createError(`ERR_SSL_${name}_ALERT_CERTIFICATE_REQUIRED`), {})).toEqual(REQUIRED);

    const otherError = createError(`ERR_SSL_${name}_ALERT_INTERNAL_ERROR`);
    expect(explainTlsError(otherError, {})).toBe(otherError);
  },
);
