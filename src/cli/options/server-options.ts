/** The options that are shared by the commands that start nodes. */

import { InvalidArgumentError, Option } from '@commander-js/extra-typings';
import { tryParseAddress } from '../../net/address.ts';
import { SERVER_TIMING } from '../../raft/settings.ts';
import { type FlagsOf, HEADINGS, createIntegerParser, parsePort } from './options.ts';

const HISTORY_REVISIONS_MAX = 1_000_000_000;
/**
 * A name must not contain spaces, commas or equal signs, because they are separators in the string that identifies a
 * cluster.
 */
const CLUSTER_NAME_PATTERN = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

export const ENGINES = ['memory', 'lsm'] as const;
/** A demo has ports of its own, so that the programs of a stopped store do not write to it. */
export const DEMO_CLIENT_PORT = 9101;

export const ENGINE_OPTION = new Option(
  '--engine <ENGINE>',
  'memory (data in memory, with human-readable snapshots on disk) or lsm (a log-structured merge tree on disk); must be the same on all nodes. The default is the engine of the existing data, otherwise memory',
)
  .choices(ENGINES)
  .helpGroup(HEADINGS.storage);

export const HISTORY_OPTION = new Option(
  '--history-revisions <N>',
  'Number of old revisions to keep for reads and watches; fewer if they take too much space (default: 100000)',
)
  .argParser(createIntegerParser(1, HISTORY_REVISIONS_MAX))
  .helpGroup(HEADINGS.storage);

export const FORGET_REFUSALS_OPTION = new Option(
  '--forget-refusals',
  'Forget that a peer has refused a node for lost data. Use it for one start, and only if the refusal was false or you want an empty store: otherwise acknowledged writes can be lost',
).helpGroup(HEADINGS.storage);

export const ELECTION_OPTION = new Option(
  '--election-ms <MS>',
  'Election timeouts are random, from MS to twice that; raise it for slow disks or networks, to the same value on all nodes',
)
  .argParser(createIntegerParser(10, 60_000))
  .default<number>(SERVER_TIMING.electionMs)
  .helpGroup(HEADINGS.timing);

export const TRANSPORT_OPTION = new Option(
  '--transport <KIND>',
  'How the threads of the nodes reach each other: by MessageChannel, which is the default, or by gRPC on free ports of 127.0.0.1',
)
  .choices(['channel', 'tcp'])
  .helpGroup(HEADINGS.cluster);

/** Creates the option that sets the client ports of a cluster that runs in one process. */
export function createClientPortOption(
  defaultPort: number,
): Option<'--client-port <PORT>', undefined, undefined, number> {
  const description = `Client port of the first node; the others use the next ports (default: ${defaultPort}; 0: any free ports)`;
  return new Option('--client-port <PORT>', description).argParser(parsePort).helpGroup(HEADINGS.clients);
}

export const CONNECTIONS_OPTION = new Option(
  '--connections-per-address <N>',
  'Maximum number of connections to a node from one remote address; raise it if clients connect through a proxy (default: 256)',
)
  .argParser(createIntegerParser(1, 1024))
  .helpGroup(HEADINGS.clients);

export const NO_FORWARD_OPTION = new Option(
  '--no-forward',
  'Instead of forwarding requests, followers reject them with "Not a leader" and the address of the leader',
).helpGroup(HEADINGS.clients);

/**
 * The option that opens a port without TLS for probes, that is, health checks and metrics requests. It has the same
 * name in etcd.
 */
export const PROBES_OPTION = new Option(
  '--listen-metrics-urls <URL>',
  'An extra http://HOST:PORT, without TLS, that serves only /readyz, /livez, /health and /metrics. PORT alone means 127.0.0.1:PORT. Several nodes use consecutive ports (default: only the client port serves these paths)',
)
  .argParser(parseProbeAddress)
  .helpGroup(HEADINGS.clients);

const EVENTS_OPTION = new Option(
  '--events',
  'With --json, also print every event as a JSON line; "level" 1 marks role changes, new terms and crashes',
).helpGroup(HEADINGS.output);

export const JSON_EVENT_OPTIONS = [
  new Option('--json', 'Print one JSON line when ready; events go to standard error').helpGroup(HEADINGS.output),
  EVENTS_OPTION,
] as const;
export type EventFlags = FlagsOf<typeof JSON_EVENT_OPTIONS>;

/** Returns the `host:port` of a URL or a port. */
function parseProbeAddress(url: string): string {
  const hostAndPort = url.replace(/^http:\/\//, '').replace(/\/$/, '');
  const address = /^\d+$/.test(hostAndPort) ? `127.0.0.1:${hostAndPort}` : hostAndPort;
  if (tryParseAddress(address) !== undefined) return address;
  throw new InvalidArgumentError('Expected one http://HOST:PORT with a port from 1 to 65535');
}

export function parseClusterName(name: string): string {
  if (CLUSTER_NAME_PATTERN.test(name)) return name;
  throw new InvalidArgumentError('Expected 1 to 64 letters, digits, ".", "_" or "-"');
}
