/** Reads the TLS files that the command line names, for a client or for the client port of a node. */

import { readFileSync, statSync } from 'node:fs';
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import { omitUndefined } from '../../lib/options.ts';
import { describeCertExpiry } from '../../net/tls/cert-expiry.ts';
import { RenewableCertificates } from '../../net/tls/renewable-certificates.ts';
import { type Certificates, checkCertificates } from '../../net/tls/tls.ts';
import { UsageError } from '../failure.ts';
import { isEvidentPath, rejectDirectory } from '../io/input-file.ts';
import type { CliOutput } from '../io/output.ts';
import type { ClientTlsFlags, ServerTlsFlags } from '../options/security-options.ts';

type CertificateFiles = { readonly [Name in keyof Certificates]: string | undefined };

/** The texts of the pipes that have been read, by path. */
const PIPE_TEXTS: Map<string, string> = new Map();

/**
 * Reads the files named by the flags or the environment, and returns a function that reads them again.
 * A command may have several clients, so the function itself remembers the last usable files. The result is empty if
 * TLS is not used.
 */
export function readClientTls(
  flags: ClientTlsFlags,
  env: NodeJS.ProcessEnv,
  warn: (message: string) => void,
): { readonly readCertificates?: () => Certificates } {
  const files = {
    ca: flags.ca ?? env['OXIDE_KV_CA'],
    cert: flags.cert ?? env['OXIDE_KV_CERT'],
    key: flags.key ?? env['OXIDE_KV_KEY'],
  };
  const initial = readCertificates(files);
  if (Object.keys(initial).length === 0) return {};

  const certificates = new RenewableCertificates(initial, (message) => warn(`${message} (${listFileNames(files)})`));
  return { readCertificates: () => certificates.renew(() => readPemFiles(files)) };
}

/** Reads the files named by the flags of a server. */
export function readServerTls(flags: ServerTlsFlags): { readonly tls?: Certificates } {
  const files = { ca: flags.clientCa, cert: flags.cert, key: flags.key };
  if (files.cert !== undefined && files.key !== undefined) return { tls: readCertificates(files) };
  if (Object.keys(omitUndefined(files)).length === 0) return {};
  throw new UsageError('TLS needs --cert and --key', 'Give the certificate of the nodes and its private key');
}

/** Prints a warning if a certificate is not valid or will expire soon. */
export function warnAboutCertExpiry(tls: Certificates | undefined, err: CliOutput): void {
  const problem = describeCertExpiry(tls ?? {}, Date.now());
  if (problem !== undefined) err.line(`Warning: ${problem}`);
}

/**
 * Formats the TLS options for a suggested client command. Returns an empty string if TLS is not used.
 *
 * @param caFlag the name of the CA option in that client
 */
export function formatTlsFlags(flags: ServerTlsFlags, caFlag: '--ca' | '--cacert'): string {
  if (flags.cert === undefined) return '';
  return flags.clientCa !== undefined ? ` ${caFlag} CA --cert CERT --key KEY` : ` ${caFlag} CA`;
}

/** Reads and checks the PEM files. An empty name means no file. */
function readCertificates(files: CertificateFiles): Certificates {
  try {
    const certificates = readPemFiles(files);
    checkCertificates(certificates);
    return certificates;
  } catch (error) {
    if (error instanceof OxideError) throw new UsageError(`${error.message} (${listFileNames(files)})`);
    throw new UsageError(`Cannot use TLS: ${getErrorMessage(error)}`);
  }
}

function listFileNames(files: CertificateFiles): string {
  return Object.values(omitUndefined(files)).join(', ');
}

function readPemFiles({ ca, cert, key }: CertificateFiles): Certificates {
  return omitUndefined({
    ca: readPemFile(ca, 'certificate authority'),
    cert: readPemFile(cert, 'certificate'),
    key: readPemFile(key, 'private key'),
  });
}

function readPemFile(path: string | undefined, description: string): string | undefined {
  if (path === undefined || path === '') return undefined;
  const pipeText = PIPE_TEXTS.get(path);
  if (pipeText !== undefined) return pipeText;
  if (!isEvidentPath(path)) throw new Error(`no such file for the ${description}. Give its path, not its content`);

  rejectDirectory(path);
  const text = readFileSync(path, 'utf8');
  if (isPipe(path)) PIPE_TEXTS.set(path, text);
  return text;
}

/** A pipe, as from `--key <(command)`, can be read only once. */
export function isPipe(path: string): boolean {
  try {
    return statSync(path).isFIFO();
  } catch {
    return false; // Reading the file reports the error.
  }
}
