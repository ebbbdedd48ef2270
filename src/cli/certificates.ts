/** Reads the TLS files that the command line names, for a client or for the client port of a node. */
import { readFileSync, statSync } from 'node:fs';
import { OxideError, getErrorMessage } from '../lib/errors.ts';
import { omitUndefined } from '../lib/options.ts';
import { describeCertExpiry } from '../net/cert-expiry.ts';
import { RenewableCertificates } from '../net/renewable-certificates.ts';
import { type Certificates, checkCertificates } from '../net/tls.ts';
import { type Args, type Options, rejectDirectory } from './args.ts';
import type { CliOutput } from './output.ts';
import { UsageError } from './failure.ts';

type CertificateFiles = { readonly [Name in keyof Certificates]: string | undefined };

/** The texts of the pipes that have been read, by path. */
const PIPE_TEXTS: Map<string, string> = new Map();

export const CLIENT_TLS_OPTIONS: Options = {
  '--ca FILE': 'Use TLS, and verify the nodes with this CA certificate (default $OXIDE_KV_CA)',
  '--cert FILE': 'The certificate of this client, if the nodes require one (default $OXIDE_KV_CERT)',
  '--key FILE': 'The private key for --cert (default $OXIDE_KV_KEY)',
};

/**
 * Reads the files named by {@link CLIENT_TLS_OPTIONS} or the environment, and returns a function that reads them again.
 * A command may have several clients, so the function itself remembers the last usable files. The result is empty if
 * TLS is not used.
 */
export function readClientTls(
  args: Args,
  env: NodeJS.ProcessEnv,
  warn: (message: string) => void,
): { readonly readCertificates?: () => Certificates } {
  const files = {
    ca: args.text('ca') ?? env['OXIDE_KV_CA'],
    cert: args.text('cert') ?? env['OXIDE_KV_CERT'],
    key: args.text('key') ?? env['OXIDE_KV_KEY'],
  };
  const initial = readCertificates(files);
  if (Object.keys(initial).length === 0) return {};

  const certificates = new RenewableCertificates(initial, (message) => warn(`${message} (${listFileNames(files)})`));
  return { readCertificates: () => certificates.renew(() => readPemFiles(files)) };
}

export const SERVER_TLS_OPTIONS: Options = {
  '--cert FILE': 'Require TLS from clients, and use this server certificate; a renewed one needs no restart',
  '--key FILE': 'The private key for --cert',
  '--client-ca FILE': 'Require client certificates signed by this CA',
};

/** Reads the files named by {@link SERVER_TLS_OPTIONS}. */
export function readServerTls(args: Args): { readonly tls?: Certificates } {
  const files = { ca: args.text('client-ca'), cert: args.text('cert'), key: args.text('key') };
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
export function formatTlsFlags(args: Args, caFlag: '--ca' | '--cacert'): string {
  if (!args.has('cert')) return '';
  return args.has('client-ca') ? ` ${caFlag} CA --cert CERT --key KEY` : ` ${caFlag} CA`;
}

/** Reads and checks the PEM files. An empty name means no file. */
export function readCertificates(files: CertificateFiles): Certificates {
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
  return omitUndefined({ ca: readPemFile(ca), cert: readPemFile(cert), key: readPemFile(key) });
}

function readPemFile(path: string | undefined): string | undefined {
  if (path === undefined || path === '') return undefined;
  rejectDirectory(path);
  const text = PIPE_TEXTS.get(path) ?? readFileSync(path, 'utf8');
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
