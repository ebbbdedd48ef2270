/**
 * Certificates for tests, valid from 2020 to 2120. They were made by `openssl genpkey -algorithm ed25519`,
 * `openssl req -new` and `openssl ca -startdate 20200101000000Z -enddate 21200101000000Z`, and protect nothing.
 */

import type { Certificates } from '../../src/net/tls/tls.ts';

function formatPem(label: string, base64: string): string {
  return `-----BEGIN ${label}-----\n${base64.replaceAll(/.{64}/g, '$&\n').trimEnd()}\n-----END ${label}-----\n`;
}

function createKeyPair(cert: string, key: string): Required<Pick<Certificates, 'cert' | 'key'>> {
  return { cert: formatPem('CERTIFICATE', cert), key: formatPem('PRIVATE KEY', key) };
}

/** The certificate authority that signed all certificates below, except for the self-signed ones. */
export const CA_CERT: string = formatPem(
  'CERTIFICATE',
  'MIIBCjCBvaADAgECAgEBMAUGAytlcDAUMRIwEAYDVQQDDAlhdXRob3JpdHkwIBcNMjAwMTAxMDAwMDAwWhgPMjEyMDAxMDEwMDAwMDBaMBQxEjAQBgNVBAMMCWF1dGhvcml0eTAqMAUGAytlcAMhAMFDnRjjJup4r4ge5dmPoUUQQtoJ67GVhzkRyIGPm3HMozIwMDAPBgNVHRMBAf8EBTADAQH/MB0GA1UdDgQWBBRt2trf4GnDaesLkLk71ea6ZluH2jAFBgMrZXADQQBulx5NWpKzx8nGd8u/qfoU+Tq0ekJX5byuQ4FqIqcBpEMh18DK/Ub7dNVw6JS4xPVnYBE3+fL2BkboZz9NdDAG',
);

/** A self-signed authority that nobody trusts. */
export const UNTRUSTED_CERT = createKeyPair(
  'MIIBCDCBu6ADAgECAgECMAUGAytlcDATMREwDwYDVQQDDAhzdHJhbmdlcjAgFw0yMDAxMDEwMDAwMDBaGA8yMTIwMDEwMTAwMDAwMFowEzERMA8GA1UEAwwIc3RyYW5nZXIwKjAFBgMrZXADIQAMBrhayVzu9uOpZRkkfc+6PCx49u1C2whHgBv23MfqGaMyMDAwDwYDVR0TAQH/BAUwAwEB/zAdBgNVHQ4EFgQUr02Wk5YmPMRRZtxWQSMA/+3B9SMwBQYDK2VwA0EAsYzV+oGqxuvKJCi76Do1Tbr7xa2Y4MZCIkCVUEIXhBUc41dhipoW0BkmLU4YmTq8As86MTxLVRVBUUhE2Ao+BQ==',
  'MC4CAQAwBQYDK2VwBCIEIClRuGq3QikmQ+aTqIYrRw09sxycVHeQQdiCDfgPgpvr',
);

/** A certificate for 127.0.0.1 and localhost. */
export const NODE_CERT = createKeyPair(
  'MIIBMTCB5KADAgECAgEDMAUGAytlcDAUMRIwEAYDVQQDDAlhdXRob3JpdHkwIBcNMjAwMTAxMDAwMDAwWhgPMjEyMDAxMDEwMDAwMDBaMA8xDTALBgNVBAMMBG5vZGUwKjAFBgMrZXADIQDw4bQV+nZ8rC7Xucw8E45DBxv9AYo6eXJeHM1vVT0cg6NeMFwwGgYDVR0RBBMwEYcEfwAAAYIJbG9jYWxob3N0MB0GA1UdDgQWBBTgUSG8mZHkMAxRS+MoFSewpQ89RzAfBgNVHSMEGDAWgBRt2trf4GnDaesLkLk71ea6ZluH2jAFBgMrZXADQQAx7uVsGXH25rAaAYRb3g52EB0BL8w8F8XUzUvLF9r4o70spoc7Lg74+Wo3M40XKJa5H7Qmph87eLzSeZChT5EL',
  'MC4CAQAwBQYDK2VwBCIEIAPVPcWB4HlCb7djMGKzJdfoXXEs8LJVIigTqOMPAVQb',
);

/** A certificate for 127.0.0.1 that expired on 2 January 2020. */
export const EXPIRED_CERT = createKeyPair(
  'MIIBJzCB2qADAgECAgEEMAUGAytlcDAUMRIwEAYDVQQDDAlhdXRob3JpdHkwHhcNMjAwMTAxMDAwMDAwWhcNMjAwMTAyMDAwMDAwWjASMRAwDgYDVQQDDAdleHBpcmVkMCowBQYDK2VwAyEArV7WpQi/0f/A7PdaStyvPCYUrcbFIKPmZXn6EMeyBxajUzBRMA8GA1UdEQQIMAaHBH8AAAEwHQYDVR0OBBYEFI9YLfoBESWTxnU5lgejz4PxzWMrMB8GA1UdIwQYMBaAFG3a2t/gacNp6wuQuTvV5rpmW4faMAUGAytlcANBAA+65bW4GxmMlHvLxt+eqcXmS4KeDB9ax1t8/SHlaLgmaTL6WibxPImBGFKlSUBWHGGfqktUnYASQ8rFGLgLHAM=',
  'MC4CAQAwBQYDK2VwBCIEIHWkKGvaPP2DPFeFrrPrndnZw07xf28OmNbeodtEEi8Z',
);

/** A certificate for 10.0.0.1. */
export const OTHER_HOST_CERT = createKeyPair(
  'MIIBKzCB3qADAgECAgEFMAUGAytlcDAUMRIwEAYDVQQDDAlhdXRob3JpdHkwIBcNMjAwMTAxMDAwMDAwWhgPMjEyMDAxMDEwMDAwMDBaMBQxEjAQBgNVBAMMCWVsc2V3aGVyZTAqMAUGAytlcAMhALRXepqRp6xPGhoWcB2IUecwPboDWKobcWDFjTp+jUIio1MwUTAPBgNVHREECDAGhwQKAAABMB0GA1UdDgQWBBQ7BJbZzZy8smQZCdApgFfxkwwtKjAfBgNVHSMEGDAWgBRt2trf4GnDaesLkLk71ea6ZluH2jAFBgMrZXADQQApOy655mv2qFyznOa5WjZpYznp953xrlRUEJNcuiCdWE4/d2aKjahSAXcvTShfyqgGBVuxPtboq4to4YrZ2nUK',
  'MC4CAQAwBQYDK2VwBCIEIE21opwYLkd2EvN62htwONfqvRWed2SGjHhs+tUM8kGd',
);

/** A self-signed certificate for browsers, which do not support Ed25519. */
export const BROWSER_CERT = createKeyPair(
  'MIIBRjCB7aADAgECAgEHMAoGCCqGSM49BAMCMBIxEDAOBgNVBAMMB2Jyb3dzZXIwIBcNMjAwMTAxMDAwMDAwWhgPMjEyMDAxMDEwMDAwMDBaMBIxEDAOBgNVBAMMB2Jyb3dzZXIwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAQGX1Xut/49ne1fNL6pXD/WyBUiK9C08Rd2XFJrNvNMixfauSxxZfuKWJnMoohwvtEDgdhwZvAZ3otgxaoLgfwCozIwMDAPBgNVHREECDAGhwR/AAABMB0GA1UdDgQWBBTByzbCFj6TYn1lwtvMLpIdpkS9kDAKBggqhkjOPQQDAgNIADBFAiEA+zhs5PWqnWBhDJ3LnaVToBpqSXoU66CiQ6rsvjSBKoICIB5ZPocHaFsSHZXX4cBpi4TIV9lKkldLqcmwWzO8TJVk',
  'MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQghcGJiXWXhz5kOpEY4w07hCqfPbBSGYIO8xSHjMZ5/kyhRANCAAQGX1Xut/49ne1fNL6pXD/WyBUiK9C08Rd2XFJrNvNMixfauSxxZfuKWJnMoohwvtEDgdhwZvAZ3otgxaoLgfwC',
);

/**
 * A certificate, and two of the intermediate authority that signed it, of which one expired on 2 January 2020. Their
 * root is not {@link CA_CERT}.
 */
export const CHAIN = {
  leaf: formatPem(
    'CERTIFICATE',
    'MIHPMIGCAgETMAUGAytlcDAXMRUwEwYDVQQDDAxpbnRlcm1lZGlhdGUwIBcNMjAwMTAxMDAwMDAwWhgPMjEyMDAxMDEwMDAwMDBaMA8xDTALBgNVBAMMBGxlYWYwKjAFBgMrZXADIQAoSS1/rI7ULPm7pezD/wnYQH7ZyLyfg/uRLbHoX32TtTAFBgMrZXADQQARwL3L4wzje9eQ73+W4deFNtOrBHG79kGXGSy1RBNELzR7dZuO4hhKq3Cyicx6SmJedHlFKqRUlDjqQXcSRqsB',
  ),
  issuer: formatPem(
    'CERTIFICATE',
    'MIIBJjCB2aADAgECAgESMAUGAytlcDAPMQ0wCwYDVQQDDARyb290MCAXDTIwMDEwMTAwMDAwMFoYDzIxMjAwMTAxMDAwMDAwWjAXMRUwEwYDVQQDDAxpbnRlcm1lZGlhdGUwKjAFBgMrZXADIQACeHhcW+a446ZQtuelPE0yRjbJ9lN3Y1qRcIltJqZ2vaNQME4wDAYDVR0TBAUwAwEB/zAdBgNVHQ4EFgQU11du48cINy8k9a2yaG7MjJ79BJEwHwYDVR0jBBgwFoAU5gJ2Xdh+vbXebSnEKEqW70u/ax0wBQYDK2VwA0EAn6Ib6dyCwKyxO7TtWxwwFwudT79YL0OhHZ5zkWrpk4prrEw/NuTCjRjXqBMfIzdgQXp6HHRw78eNyWJSTsx5Bg==',
  ),
  expiredIssuer: formatPem(
    'CERTIFICATE',
    'MIIBJDCB16ADAgECAgERMAUGAytlcDAPMQ0wCwYDVQQDDARyb290MB4XDTIwMDEwMTAwMDAwMFoXDTIwMDEwMjAwMDAwMFowFzEVMBMGA1UEAwwMaW50ZXJtZWRpYXRlMCowBQYDK2VwAyEAAnh4XFvmuOOmULbnpTxNMkY2yfZTd2NakXCJbSamdr2jUDBOMAwGA1UdEwQFMAMBAf8wHQYDVR0OBBYEFNdXbuPHCDcvJPWtsmhuzIye/QSRMB8GA1UdIwQYMBaAFOYCdl3Yfr213m0pxChKlu9Lv2sdMAUGAytlcANBALA2TEUM35apfoueSYvueOl1TxoTNRRSBA4biksCVKdcQaW1P94rlNlvzxmbhGV1GC5AgxyEdlD9IOwBAF2uSAU=',
  ),
};
