/** Turns the URL flags and the TLS flags of etcd into the addresses of the test server. */
import { hostname, networkInterfaces } from 'node:os';
import { resolve } from 'node:path';
import { omitUndefined } from '../../lib/options.ts';
import { type Address, tryParseAddress, formatAddress, hideCredentials, isWildcardHost } from '../../net/address.ts';
import type { Certificates } from '../../net/tls/tls.ts';
import type { TestServerOptions } from '../../sim/script/test-server.ts';
import { readCertificates } from '../security/certificates.ts';
import { UsageError } from '../failure.ts';
import { expandAddress } from '../run/test-server.ts';
import type { EtcdArgs, FlagName } from './flags.ts';

interface Url extends Address {
  readonly scheme: string;
}

/**
 * Returns the addresses to listen on, of which there is at least one.
 *
 * @throws UsageError if a URL or a TLS flag is invalid
 */
export async function readListeners(args: EtcdArgs): Promise<TestServerOptions['listen']> {
  const requestedUrls = readUrls(args, 'listen-client-urls');
  const urls = [
    ...(requestedUrls.length > 0 ? requestedUrls : [{ scheme: 'http', host: 'localhost', port: 2379 }]),
    ...readUrls(args, 'listen-client-http-urls'),
  ];

  const metricsUrls = expandAndDeduplicate(readUrls(args, 'listen-metrics-urls'));
  if (metricsUrls.some(({ scheme }) => scheme === 'https')) {
    throw new UsageError(
      'Cannot use https in --listen-metrics-urls: use http, or fetch /metrics from an https client URL',
    );
  }

  // As in etcd, the TLS flags are ignored unless there is an https URL.
  const tls = urls.some(({ scheme }) => scheme === 'https') ? await readTls(args, urls) : undefined;
  return expandAndDeduplicate(urls).map(({ scheme, host, port }, i) => ({
    host,
    port,
    ...omitUndefined({ tls: scheme === 'https' ? tls : undefined, probes: i === 0 ? metricsUrls : undefined }),
  }));
}

/**
 * Returns the client URLs to advertise. An empty list means that each client is told the address that it has dialled.
 * That is not possible on a Unix socket, so in that case the listen URLs are advertised.
 */
export function readAdvertisedUrls(args: EtcdArgs): readonly string[] {
  if (readUrls(args, 'advertise-client-urls').length > 0) return args.list('advertise-client-urls');
  const urls = args.list('listen-client-urls');
  return urls.some((url) => url.startsWith('unix:')) ? urls.filter((url) => !url.endsWith(':0')) : [];
}

/** Parses a list of URLs. A URL without a host means all interfaces. @throws UsageError */
function readUrls(args: EtcdArgs, flag: FlagName): readonly Url[] {
  return args.list(flag).map((url) => {
    const [, scheme = '', rest = ''] = /^(https?|unix):(?:\/\/)?(.+)$/.exec(url) ?? [];
    if (scheme === 'unix') return { scheme, host: resolve(rest), port: 0 };
    const [, host, port] = /^(.*):(\d{1,5})\/?$/.exec(rest) ?? [];
    // `tryParseAddress` rejects port 0, which is allowed here, so port 1 is validated in its place.
    const address = tryParseAddress(`${host || '0.0.0.0'}:${Number(port) === 0 ? 1 : port}`);
    if (address !== undefined) return { scheme, host: address.host, port: Number(port) };
    throw new UsageError(
      `Option --${flag} has "${hideCredentials(url)}", expected http://HOST:PORT, https://HOST:PORT or unix://PATH`,
    );
  });
}

/**
 * Expands the URLs and removes duplicates, so that there is one URL for each socket. For example, `localhost` and
 * `127.0.0.1` may both be given, and name the same socket.
 */
function expandAndDeduplicate(urls: readonly Url[]): readonly Url[] {
  const sockets = new Map<string, Url>();
  for (const url of urls.flatMap(expandAddress)) {
    const address = formatAddress(url);
    const key = url.port === 0 ? `${url.scheme} ${address}` : address;
    if ((sockets.get(key) ?? url).scheme !== url.scheme) {
      throw new UsageError(`Cannot serve both http and https on ${address}: give each a port of its own`);
    }
    sockets.set(key, url);
  }
  return [...sockets.values()];
}

/**
 * As in etcd, `--trusted-ca-file` alone already requires client certificates, and files take precedence over
 * `--auto-tls`.
 */
async function readTls(args: EtcdArgs, listenUrls: readonly Url[]): Promise<Certificates> {
  const files = {
    ca: args.text('trusted-ca-file'),
    cert: args.text('cert-file'),
    key: args.text('key-file'),
  };
  if (args.has('client-cert-auth') && files.ca === undefined) {
    throw new UsageError('Option --client-cert-auth needs --trusted-ca-file');
  }
  const certificates = readCertificates(files);
  if (certificates.cert !== undefined) return certificates;
  if (args.has('auto-tls')) {
    // The X.509 library is slow to load, and only this flag needs it.
    const { generateCertificate } = await import('./self-signed.ts');
    const hosts = [...listenUrls, ...readUrls(args, 'advertise-client-urls')].flatMap(listCertificateHosts);
    return { ...certificates, ...(await generateCertificate(hosts)) };
  }
  throw new UsageError('An https URL needs --cert-file and --key-file, or --auto-tls');
}

/** Returns the hosts under which clients reach a URL over TLS. A certificate has no place for the zone of an address. */
function listCertificateHosts({ scheme, host }: Url): readonly string[] {
  if (scheme !== 'https') return [];
  if (!isWildcardHost(host)) return [host.replace(/%.*/, '')];
  const interfaces = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  return [host, hostname(), ...interfaces.map(({ address }) => address)];
}
