/** The options that name certificates, keys and secrets. */

import { Option } from '@commander-js/extra-typings';
import { SECRET_BYTES_MIN } from '../../net/tls/secret.ts';
import { type FlagsOf, HEADINGS, parseFilePath } from './options.ts';

function createFileOption<Usage extends `--${string} <FILE>`>(
  usage: Usage,
  description: string,
  heading: string,
): Option<Usage, undefined, undefined, string> {
  return new Option(usage, description).argParser(parseFilePath).helpGroup(heading);
}

export const CLIENT_KEY_OPTION = createFileOption(
  '--key <FILE>',
  'The private key for --cert (default: $OXIDE_KV_KEY)',
  HEADINGS.connection,
);

export const CLIENT_TLS_OPTIONS = [
  createFileOption(
    '--ca <FILE>',
    'Use TLS, and verify the nodes with this CA certificate (default: $OXIDE_KV_CA)',
    HEADINGS.connection,
  ),
  createFileOption(
    '--cert <FILE>',
    'The certificate of this client, if the nodes require one (default: $OXIDE_KV_CERT)',
    HEADINGS.connection,
  ),
  CLIENT_KEY_OPTION,
] as const;
export type ClientTlsFlags = FlagsOf<typeof CLIENT_TLS_OPTIONS>;

export const SERVER_KEY_OPTION = createFileOption('--key <FILE>', 'The private key for --cert', HEADINGS.security);

export const SERVER_TLS_OPTIONS = [
  createFileOption(
    '--cert <FILE>',
    'Require TLS from clients, and use this server certificate; a renewed one needs no restart',
    HEADINGS.security,
  ),
  SERVER_KEY_OPTION,
  createFileOption('--client-ca <FILE>', 'Require client certificates signed by this CA', HEADINGS.security),
] as const;
export type ServerTlsFlags = FlagsOf<typeof SERVER_TLS_OPTIONS>;

export const SECRET_OPTION = createFileOption(
  '--secret <FILE>',
  `A file of at least ${SECRET_BYTES_MIN} random bytes, the same on all nodes. They use it to encrypt their traffic, and reject peers that do not have it`,
  HEADINGS.security,
);
