/**
 * Follows the files of `--cert` and `--key`, so that a renewed certificate is served without a restart. The files are
 * read by their names at intervals, because a watch on a file would miss a swapped symbolic link, as in a Kubernetes
 * secret.
 */

import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { getErrorMessage } from '../../lib/errors.ts';
import { RenewableCertificates } from '../../net/tls/renewable-certificates.ts';
import type { Certificates } from '../../net/tls/tls.ts';
import type { CliOutput } from '../io/output.ts';
import type { ServerTlsFlags } from '../options/security-options.ts';
import { isPipe, warnAboutCertExpiry } from './certificates.ts';

const POLL_INTERVAL_MS = 500;

interface TlsServer {
  setCertificates(certificates: Certificates): void;
}

/** What the files held at one moment, or why they could not be read. */
type Reading = Certificates | { readonly problem: string };

/**
 * Gives `server` each new matching pair of certificate and key, once it is valid. The authority of the clients stays
 * the one in `initial`. The polling does not keep the process alive, and ends with it.
 *
 * @param initial the certificates with which the server has started, or undefined if it does not use TLS
 */
export async function followCertificates(
  flags: ServerTlsFlags,
  initial: Certificates | undefined,
  server: TlsServer,
  err: CliOutput,
): Promise<void> {
  const certPath = flags.cert ?? '';
  const keyPath = flags.key ?? '';
  if (initial === undefined || isPipe(certPath) || isPipe(keyPath)) return;

  const warn = (message: string): void => err.line(`Warning: ${message} (${certPath}, ${keyPath})`);
  const certificates = new RenewableCertificates(initial, warn);
  let served = initial;
  let previous: Reading = initial;
  for (;;) {
    await sleep(POLL_INTERVAL_MS, undefined, { ref: false });
    const reading = await readPair(certPath, keyPath, initial);

    // A renewal writes one file after the other, so the files count only once they have stopped changing.
    const isSettled = isDeepStrictEqual(reading, previous);
    previous = reading;
    if (!isSettled) continue;

    const renewed = certificates.renew(() => {
      if ('problem' in reading) throw new Error(reading.problem);
      return reading;
    });
    if (renewed === served) continue;

    served = renewed;
    server.setCertificates(renewed);
    err.line(`Loaded the certificate in ${certPath}`);
    warnAboutCertExpiry(renewed, err);
  }
}

async function readPair(certPath: string, keyPath: string, initial: Certificates): Promise<Reading> {
  try {
    return { ...initial, cert: await readFile(certPath, 'utf8'), key: await readFile(keyPath, 'utf8') };
  } catch (error) {
    return { problem: getErrorMessage(error) };
  }
}
