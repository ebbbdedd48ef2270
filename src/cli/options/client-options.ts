/** The options that the client commands share. */

import { InvalidArgumentError, Option } from '@commander-js/extra-typings';
import { LEASE_TTL_SECONDS_MAX } from '../../kv/operation.ts';
import { parseDuration } from '../../lib/duration.ts';
import { type FlagsOf, HEADINGS, collectList, parseDurationMs } from './options.ts';
import { CLIENT_TLS_OPTIONS } from './security-options.ts';

export const DEFAULT_TIMEOUT_MS = 10_000;
const TIMEOUT_MS_MAX = 3_600_000;

// The variables that these descriptions name are read from the context of the command. `Option.env` is not used, because
// it reads only `process.env`, and takes an empty variable for a value.
export const ENDPOINT_OPTION = new Option(
  '-e, --endpoint <HOST:PORT>',
  'A node to connect to. For several nodes, repeat the option or use commas; + separates the clusters of a sharded store. It may begin with http://, or with https:// for TLS. etcd://HOST:PORT connects to a real etcd (default: $OXIDE_KV_ENDPOINT or the store at 127.0.0.1:9001)',
)
  .argParser(collectList)
  .helpGroup(HEADINGS.connection);

export const USER_OPTION = new Option(
  '--user <NAME:PASSWORD>',
  'Credentials for an etcd with authentication (default: $OXIDE_KV_USER)',
).helpGroup(HEADINGS.connection);

const TIMEOUT_OPTION = new Option(
  '--timeout <TIME>',
  'Give up after this long, such as 5s; a bare number is milliseconds',
)
  .argParser(parseTimeoutMs)
  .default<number>(DEFAULT_TIMEOUT_MS)
  .helpGroup(HEADINGS.connection);

export const JSON_OPTION = new Option('--json', 'Print JSON, errors included');
export type JsonFlags = FlagsOf<[typeof JSON_OPTION]>;

export const CLIENT_OPTIONS = [
  JSON_OPTION,
  ENDPOINT_OPTION,
  TIMEOUT_OPTION,
  ...CLIENT_TLS_OPTIONS,
  USER_OPTION,
] as const;
export type ClientFlags = FlagsOf<typeof CLIENT_OPTIONS>;
export type EndpointFlags = FlagsOf<[typeof ENDPOINT_OPTION]>;

export const BASE64_KEY_OPTION = new Option('--base64-key', 'Keys are base64, as arguments and in the output');
export const BASE64_OPTIONS = [
  new Option('--base64', 'Values are base64, as arguments and in the output'),
  BASE64_KEY_OPTION,
] as const;
export type Base64Flags = FlagsOf<typeof BASE64_OPTIONS>;

/** Parses a time such as `5s`, or a number of milliseconds. */
export function parseTimeoutMs(text: string): number {
  const timeoutMs = /^[0-9]+$/.test(text) ? Number(text) : parseDuration(text);
  if (timeoutMs !== undefined && timeoutMs >= 1 && timeoutMs <= TIMEOUT_MS_MAX) return timeoutMs;
  throw new InvalidArgumentError('Expected a time from 1ms to 1h, such as 5s, or a number of milliseconds');
}

export function parseTtlMs(text: string): number {
  const ttlMs = parseDurationMs(text);
  const daysMax = Math.floor(LEASE_TTL_SECONDS_MAX / 86_400);
  if (ttlMs >= 1 && ttlMs <= 86_400_000 * daysMax) return ttlMs;
  throw new InvalidArgumentError(`Expected a time from 1ms to ${daysMax}d`);
}
