/**
 * Runs the test server, a simulated cluster that replaces etcd in the tests of other programs. `serve --test` and
 * `oxide-etcd` both use this module, and differ only in their flags and their output.
 */
import { networkInterfaces } from 'node:os';
import { type Address, isWildcardHost } from '../../net/address.ts';
import type { TestServer, TestServerOptions } from '../../sim/script/test-server.ts';
import type { Context } from '../command.ts';
import { EXIT, UsageError, awaitStart } from '../failure.ts';

/**
 * The setting is also available as an environment variable, because test frameworks often do not let the user add
 * flags.
 */
export const TIME_DESCRIPTION =
  'With running, the virtual clock of the test server runs from the start; with stopped, it advances only on command (default: $OXIDE_TIME or running)';

/** @param option the value of `--time` */
export function isTimeStopped(option: string | undefined, env: Context['env']): boolean {
  const time = option ?? (env['OXIDE_TIME'] || 'running');
  if (time === 'running' || time === 'stopped') return time === 'stopped';
  const source = option === undefined ? 'OXIDE_TIME' : 'Option --time';
  throw new UsageError(`${source} is "${time}", expected running or stopped`);
}

/**
 * Returns the addresses to bind, so that clients can connect over IPv4 and IPv6. `localhost` means both loopback
 * addresses, and a wildcard host includes IPv6, as in Go. With port 0, `localhost` means only IPv4, because two sockets
 * would get different ports.
 */
export function expandAddress<T extends Address>(address: T): readonly T[] {
  const hasIpv6 = Object.values(networkInterfaces()).some((list) => list?.some((each) => each.address === '::1'));
  if (isWildcardHost(address.host)) return [{ ...address, host: hasIpv6 ? '::' : '0.0.0.0' }];
  if (address.host !== 'localhost') return [address];
  return (hasIpv6 && address.port !== 0 ? ['127.0.0.1', '::1'] : ['127.0.0.1']).map((host) => ({
    ...address,
    host,
  }));
}

/**
 * Runs the test server until a signal arrives, and returns the exit code. Calls `onReady` once the server accepts
 * clients.
 */
export async function runTestServer(
  options: TestServerOptions,
  context: Context,
  onReady: (store: TestServer) => void,
): Promise<number> {
  const signal = context.watchSignals();
  let store: TestServer | undefined;
  try {
    // The server is imported on demand, so that the help and usage errors appear quickly.
    const serverModule = await import('../../sim/script/test-server.ts');
    store = await awaitStart(serverModule.TestServer.start(options));
    onReady(store);
    await signal.stopped;
    return EXIT.ok;
  } finally {
    await store?.stop();
    signal.release();
  }
}
