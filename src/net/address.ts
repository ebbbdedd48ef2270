/** Addresses of nodes, `host:port`, and the reasons why listening or connecting there fails, in words. */
import { codeOf, messageOf } from '../lib/errors.ts';

/** An IPv6 host is held without its brackets. */
export interface Address {
  readonly host: string;
  readonly port: number;
}

const ADDRESS = /^(?:\[((?=[^:\]]*:[^:\]]*:)[0-9a-fA-F:.]+(?:%[\w.-]+)?)\]|([\w.-]+)):(\d{1,5})$/;

/** Splits `host:port`; an IPv6 host stands in brackets. @returns undefined for anything else */
export function addressOf(text: string): Address | undefined {
  const match = ADDRESS.exec(text);
  const port = Number(match?.[3]);
  const host = match?.[1] ?? match?.[2];
  return host !== undefined && port >= 1 && port <= 65_535 ? { host, port } : undefined;
}

/** Prefix of the address of a real etcd. */
export const ETCD = 'etcd://';

/** The address in an endpoint, and whether it has the prefix {@link ETCD}. */
export function splitEndpoint(text: string): { readonly isEtcd: boolean; readonly place: string } {
  const isEtcd = text.startsWith(ETCD);
  return { isEtcd, place: isEtcd ? text.slice(ETCD.length) : text };
}

/** A server may listen on a Unix domain socket. As in libpq, the host is then its absolute path. */
export function isSocketPath(host: string): boolean {
  return host.startsWith('/');
}

/** The text that {@link addressOf} reads, or the path of a socket. */
export function addressText({ host, port }: Address): string {
  if (isSocketPath(host)) return host;
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Whether this host is a wildcard address: others cannot connect to it. */
export function isEverywhere(host: string): boolean {
  return host === '0.0.0.0' || host === '::';
}

/**
 * The address of a node that the node at `source` reports as `text`. A wildcard host is replaced by the host of `source`.
 */
export function addressFrom(source: string, text: string): string {
  const { isEtcd, place } = splitEndpoint(source);
  if (isEtcd) return ETCD + addressFrom(place, text);
  const [from, reported] = [addressOf(source), addressOf(text)];
  if (from === undefined || reported === undefined || !isEverywhere(reported.host)) return text;
  return addressText({ host: from.host, port: reported.port });
}

const REASONS: ReadonlyMap<unknown, string> = new Map([
  ['EADDRINUSE', 'the port is taken'],
  ['EADDRNOTAVAIL', 'this machine does not have that address'],
  ['ERR_SOCKET_BAD_PORT', 'the highest port is 65535'],
]);

/** The port could not be opened. `code` is the system's: `EADDRINUSE`, `EACCES`, `EADDRNOTAVAIL`… */
export class ListenError extends Error {
  override readonly name = 'ListenError';
  readonly code: string;

  constructor(address: Address, cause: unknown) {
    const code = codeOf(cause);
    super(`Cannot listen on ${addressText(address)}: ${REASONS.get(code) ?? messageOf(cause)}`, { cause });
    this.code = String(code);
  }
}

const UNREACHED: ReadonlyMap<string, string> = new Map([
  ['ECONNREFUSED', 'connection refused'],
  ['ENOTFOUND', 'no such host'],
  ['EAI_AGAIN', 'no such host'],
  ['EHOSTUNREACH', 'host unreachable'],
  ['ENETUNREACH', 'network unreachable'],
  ['ETIMEDOUT', 'no answer'],
]);

/** Why a connection failed, from a chain of causes, in words; undefined when something else failed. */
export function connectFailure(error: unknown): string | undefined {
  let link: unknown = error;
  for (let depth = 0; depth < 8 && link instanceof Error; depth++) {
    const code = 'code' in link ? String(link.code) : '';
    const reason = UNREACHED.get(code);
    if (reason !== undefined) return reason;
    link = link instanceof AggregateError && link.errors.length > 0 ? link.errors[0] : link.cause;
  }
  return undefined;
}
