/** `oxide-kv node`: runs one node of a cluster whose nodes are separate processes, on one machine or several. */
import { resolve } from 'node:path';
import type { StandaloneNodeOptions } from '../../cluster/standalone-node.ts';
import { omitUndefined } from '../../lib/options.ts';
import { type Address, formatAddress, isLoopback } from '../../net/address.ts';
import {
  CONNECTIONS_OPTION,
  PROBES_OPTION,
  assignIds,
  assignJoinIds,
  checkListenHost,
  parseConnectionLimit,
  waitUntilResolvable,
  parseAddress,
  parseListenAddress,
  parseProbeAddress,
} from '../addresses.ts';
import type { Args } from '../args.ts';
import { followCertificates } from '../certificate-renewal.ts';
import { SERVER_TLS_OPTIONS, readServerTls, formatTlsFlags, warnAboutCertExpiry } from '../certificates.ts';
import type { CliCommand, Context } from '../command.ts';
import { JSON_EVENT_OPTIONS, printEvents, printJsonEvents, printWarnings } from '../event-line.ts';
import {
  ELECTION_OPTION,
  ENGINE_OPTION,
  HISTORY_OPTION,
  parseClusterName,
  parseElectionMs,
  parseEngine,
  parseHistoryRevisions,
} from '../engine-option.ts';
import { CommandError, EXIT, awaitStart, UsageError } from '../failure.ts';
import { SECRET_OPTION, readSecret } from '../secret.ts';

/** The default client port is the peer port plus this offset. */
const CLIENT_PORT_OFFSET = 1000;
const PUBLIC_PEER_PORT_HINT =
  'Give all nodes the same --secret FILE, or add --insecure-listen if the network is private';
const DEFAULT_SNAPSHOT_ENTRIES = 100_000;
const SNAPSHOT_ENTRIES_MAX = 1_000_000_000;

/** Runs until SIGINT, SIGTERM or SIGHUP (exit code 0), or until the node crashes or its disk fails (exit code 1). */
export const command: CliCommand = {
  name: 'node',
  positionals: [],
  description: [
    'Runs one node until Ctrl-C or SIGTERM. Start one node on every machine, all with the same set of addresses; a majority must run before the cluster accepts writes. The node advertises --addr to its peers and --client-addr to clients, so they must be able to reach these addresses. If the host name in --addr does not resolve yet, as in a new container, the node waits until it does; --listen 0.0.0.0 avoids the wait.',
    'Ids: without --id the nodes get 1, 2, 3… in the order of their addresses (--addr and --peers), sorted by host and then by port number. So every node must be given the same addresses, written the same way ("localhost" and "127.0.0.1" differ). With --id N this node has id N and the peers take the other ids in that order. Peers may carry their ids as ID=HOST:PORT. A node must keep its id as long as it keeps its data.',
    'With --cluster NAME the nodes identify each other by that name and their ids. So two nodes may use different addresses for the same peer, and addresses may change later: a node that has moved connects to the others and keeps working. To announce its new address to all nodes, run `oxide-kv member remove ID` and `member add ID ADDR`. Without --cluster, all addresses together identify the cluster: a node whose address has changed is refused.',
    'With --join the node joins a running cluster: it waits until `oxide-kv member add ID ADDR` adds it, and learns everything else from the log. It needs an --id that no node ever had. With --cluster, any one member is enough for --peers. Without it, --peers must list all initial members, written as in their own options. The other nodes need no new options: in a running cluster the log defines the members, and --peers only supplies their addresses.',
    'A node that has lost its data must be removed with `oxide-kv member remove ID`, and added again. Start it with the same options as before and --join. If those options include --id but not --cluster, add the address of the node itself to --peers.',
    'Data stays in ./oxide-kv-node-HOST-PORT (from --addr) unless --data says otherwise. With --json, standard output has one line once the node listens: {"event":"ready","id":2,"addr":"127.0.0.1:8002","client":"127.0.0.1:9002"}.',
  ],
  options: {
    '-a, --addr HOST:PORT': 'The peer address that this node advertises (required)',
    '--client-addr HOST:PORT': `The address that this node advertises to clients, including etcd clients (default: --addr with its port plus ${CLIENT_PORT_OFFSET})`,
    '--listen HOST[:PORT]':
      'The address to listen on for peers, if it differs from --addr, such as 0.0.0.0 in a container',
    '--client-listen HOST[:PORT]': 'The address to listen on for clients (default: the host of --listen)',
    '-p, --peers HOST:PORT…':
      'The other nodes, separated by spaces or commas; the list may include this node. Without peers, the node forms a single-node cluster after five seconds, unless members of an existing cluster contact it first',
    '--id N': 'Id of this node (default: from the order of the addresses)',
    '--cluster NAME':
      'Name of the cluster, the same on all its nodes, as `oxide-kv status` shows it; needs --id and peers as ID=HOST:PORT (default: the set of addresses identifies the cluster)',
    '--join':
      'Wait to be added to a running cluster. A new node needs --id and --peers; a node that has lost its data needs its old options',
    '-d, --data DIR': 'The data directory of the node',
    ...SECRET_OPTION,
    ...ENGINE_OPTION,
    ...HISTORY_OPTION,
    ...CONNECTIONS_OPTION,
    ...SERVER_TLS_OPTIONS,
    ...PROBES_OPTION,
    '--no-forward':
      'Instead of forwarding requests, followers reject them with "Not a leader" and the address of the leader',
    ...ELECTION_OPTION,
    '--heartbeat-ms MS': 'Heartbeat interval (default 50, or a fifth of --election-ms if that is less)',
    '--lease-reads':
      'Serve reads under a leader lease, without a round trip to a majority; requires a clock drift below 10 %; set it on all nodes or on none',
    '--snapshot-entries N': `Take a snapshot and compact the log after this many entries (default ${DEFAULT_SNAPSHOT_ENTRIES})`,
    '--insecure-listen':
      'Let other machines reach the client port without --client-ca, and the peer port without --secret',
    ...JSON_EVENT_OPTIONS,
  },
  examples: {
    'oxide-kv node --addr 127.0.0.1:8001 --peers 127.0.0.1:8002 127.0.0.1:8003':
      'One of three nodes on this machine; clients connect to port 9001',
    'oxide-kv node --addr 10.0.0.1:8001 --peers 10.0.0.2:8001,10.0.0.3:8001 --insecure-listen':
      'One of three machines in a private network',
    'oxide-kv node --addr 10.0.0.1:8001 --peers 10.0.0.2:8001,10.0.0.3:8001 --secret secret':
      'The same in an untrusted network: nodes encrypt their traffic, and accept only local clients',
    'oxide-kv node --addr 10.0.0.1:8001 --peers 1=10.0.0.1:8001 2=10.0.0.2:8001 3=10.0.0.3:8001 --insecure-listen':
      'The same --peers on all nodes, with explicit ids',
    'oxide-kv node --addr 127.0.0.1:8004 --id 4 --join --peers 127.0.0.1:8001 127.0.0.1:8002 127.0.0.1:8003':
      'A fourth node for the first example; then: oxide-kv member add 4 127.0.0.1:8004',
    'oxide-kv node --addr 10.0.0.4:8001 --id 4 --join --cluster blue --peers 1=10.0.0.1:8001 --insecure-listen':
      'Join a named cluster: one peer is enough',
  },
  async run(args, context) {
    if (args.has('events') && !args.has('json')) throw new UsageError('Option --events needs --json');
    const nodeOptions = parseNodeOptions(args);
    const signal = context.watchSignals();
    try {
      const secret = await readSecret(args);
      return await runNode({ ...nodeOptions, ...omitUndefined({ secret }) }, args, context, signal.stopped);
    } finally {
      signal.release();
    }
  },
};

/** Parses the options of a node. Throws a {@link UsageError}. */
export function parseNodeOptions(args: Args): StandaloneNodeOptions {
  const { advertisedPeerAddress, advertisedClientAddress, peerListenAddress, clientListenAddress } =
    readAddresses(args);
  const id = args.integer('id', { min: 1, max: 0x7fff_ffff }, undefined);

  const electionMs = parseElectionMs(args);
  const heartbeatMs = args.integer('heartbeat-ms', { min: 1, max: 60_000 }, Math.min(50, Math.floor(electionMs / 5)));
  if (heartbeatMs * 2 > electionMs) {
    throw new UsageError(`Heartbeats every ${heartbeatMs} ms are too rare for election timeouts of ${electionMs} ms`);
  }

  const join = args.has('join');
  const assign = join ? assignJoinIds : assignIds;
  const { self, ...membership } = assign(formatAddress(advertisedPeerAddress), args.list('peers'), id);
  const clientAddr = formatAddress(advertisedClientAddress);
  if (membership.peers.some((peer) => peer.addr === clientAddr)) {
    throw new UsageError(`Peer ${clientAddr} is the client address of this node`, 'Give the --addr of each peer');
  }

  return {
    ...self,
    ...membership,
    clusterName: readClusterName(args),
    join,
    snapshotEntries: args.integer('snapshot-entries', { min: 1, max: SNAPSHOT_ENTRIES_MAX }, DEFAULT_SNAPSHOT_ENTRIES),
    clientAddr,
    listen: formatAddress(peerListenAddress),
    clientListen: formatAddress(clientListenAddress),
    dataDir: resolve(
      args.text('data') ??
        `oxide-kv-node-${advertisedPeerAddress.host.replaceAll(':', '-')}-${advertisedPeerAddress.port}`,
    ),
    electionMs,
    heartbeatMs,
    leaseReads: args.has('lease-reads'),
    forward: !args.has('no-forward'),
    ...parseConnectionLimit(args),
    ...readServerTls(args),
    ...parseProbeAddress(args),
    ...parseEngine(args),
    ...parseHistoryRevisions(args),
  };
}

interface Addresses {
  readonly advertisedPeerAddress: Address;
  readonly advertisedClientAddress: Address;
  readonly peerListenAddress: Address;
  readonly clientListenAddress: Address;
}

function readAddresses(args: Args): Addresses {
  const addrText = args.text('addr');
  if (addrText === undefined) {
    throw new UsageError('Command "node" needs --addr HOST:PORT', 'See: oxide-kv help node');
  }
  const advertisedPeerAddress = parseAddress(addrText, 'Option --addr');

  const clientText = args.text('client-addr');
  if (clientText === undefined && advertisedPeerAddress.port + CLIENT_PORT_OFFSET > 65_535) {
    throw new UsageError(
      `Port ${advertisedPeerAddress.port} plus ${CLIENT_PORT_OFFSET} is not a valid client port`,
      'Give --client-addr',
    );
  }
  // The secret protects only the peer port. Unless the client port has its own protection, it accepts local connections
  // only.
  const isClientPortLocal = args.has('secret') && !args.has('insecure-listen') && !args.has('client-ca');
  const needsLoopback = isClientPortLocal && !isLoopback(advertisedPeerAddress.host);
  const defaultClientAddress = {
    host: needsLoopback ? '127.0.0.1' : advertisedPeerAddress.host,
    port: advertisedPeerAddress.port + CLIENT_PORT_OFFSET,
  };
  const advertisedClientAddress =
    clientText === undefined ? defaultClientAddress : parseAddress(clientText, 'Option --client-addr');

  const peerListenAddress = parseListenAddress(args.text('listen'), advertisedPeerAddress, 'Option --listen');
  const clientListenHost =
    args.has('listen') && !isClientPortLocal ? peerListenAddress.host : advertisedClientAddress.host;
  const clientListenAddress = parseListenAddress(
    args.text('client-listen'),
    { host: clientListenHost, port: advertisedClientAddress.port },
    'Option --client-listen',
  );

  for (const [peerAddress, clientAddress] of [
    [advertisedPeerAddress, advertisedClientAddress],
    [peerListenAddress, clientListenAddress],
  ] as const) {
    const text = formatAddress(peerAddress);
    if (text === formatAddress(clientAddress)) {
      throw new UsageError(`Clients and nodes cannot both use ${text}`, 'Give another --client-addr');
    }
  }

  const isInsecureAllowed = args.has('insecure-listen');
  if (!args.has('secret')) checkListenHost(peerListenAddress.host, isInsecureAllowed, PUBLIC_PEER_PORT_HINT);
  checkListenHost(clientListenAddress.host, isInsecureAllowed || args.has('client-ca'));
  return { advertisedPeerAddress, advertisedClientAddress, peerListenAddress, clientListenAddress };
}

/**
 * Reads `--cluster`, and requires explicit peer ids with it. In a named cluster, nodes may use different addresses for
 * the same peer, so ids cannot be derived from the order of addresses.
 */
function readClusterName(args: Args): string | undefined {
  const name = parseClusterName(args);
  if (name !== undefined && args.list('peers').some((peer) => !peer.includes('='))) {
    throw new UsageError('Option --cluster needs explicit node ids', 'Give --id N, and the peers as ID=HOST:PORT');
  }
  return name;
}

/**
 * Returns the `member` commands that the user must run to add this node to the cluster after starting it with `--join`.
 */
function formatAddCommands({ id, addr, wasInitialMember }: StandaloneNodeOptions): string {
  const addCommand = `oxide-kv member add ${id} ${addr}`;
  return wasInitialMember === true
    ? `oxide-kv member remove ${id}, then ${addCommand} (run both only if this node has lost its data)`
    : `${addCommand}, unless it is a member already`;
}

async function runNode(
  nodeOptions: StandaloneNodeOptions,
  args: Args,
  context: Context,
  stopped: Promise<void>,
): Promise<number> {
  const { out, err } = context;
  const { id, addr, peers, clientAddr, dataDir, listen = addr, clientListen = clientAddr } = nodeOptions;
  const unprotectedAddresses = [
    ...(nodeOptions.secret === undefined ? [listen] : []),
    ...(args.has('client-ca') ? [] : [clientListen]),
  ];
  const publicAddresses = [...new Set(unprotectedAddresses)].filter(
    (address) => !isLoopback(parseAddress(address, 'Address').host),
  );
  if (publicAddresses.length > 0) {
    err.line(`Warning: every machine that reaches ${publicAddresses.join(' or ')} can read and change all data`);
  }
  if (args.has('client-ca') && nodeOptions.secret === undefined) {
    err.line(`Warning: without --secret, the peer port ${listen} serves all keys to programs that have no certificate`);
  }
  warnAboutCertExpiry(nodeOptions.tls, err);

  for (const address of [listen, clientListen]) {
    const isResolvable = await waitUntilResolvable(parseAddress(address, 'Address').host, err, stopped);
    if (!isResolvable) return EXIT.ok;
  }

  const { startStandaloneNode } = await import('../../cluster/standalone-node.ts');
  const startedMs = Date.now();
  const node = await awaitStart(startStandaloneNode(nodeOptions));
  try {
    printWarnings(node, startedMs, err);
    void followCertificates(args, nodeOptions.tls, node, err);

    if (args.has('json')) {
      out.json({ event: 'ready', id, addr, client: clientAddr });
    } else {
      const peersText = peers.map((peer) => `${peer.id} at ${peer.addr}`).join(', ');
      const sizeText = nodeOptions.join ? '' : ` of ${peers.length + 1}`;
      out.line(`Oxide-KV node ${id}${sizeText}, data in ${dataDir}. Press Ctrl-C to stop`);
      const etcdctl = `etcdctl --endpoints ${clientAddr}${formatTlsFlags(args, '--cacert')}`;
      out.line(`  for clients  ${clientAddr}; etcd clients too: ${etcdctl} endpoint status`);
      out.line(
        `  for nodes    ${addr}${peersText === '' ? ' (no peers: a single-node cluster)' : `; peers ${peersText}`}`,
      );
      if (nodeOptions.join) out.line(`  to add it    ${formatAddCommands(nodeOptions)}`);
    }

    if (args.has('events')) {
      printJsonEvents(node, out);
    } else {
      const stopLogging = printEvents(node, startedMs, args, context);
      // Logging ends at the stop signal, so that the events of the shutdown are not logged.
      void stopped.then(stopLogging);
    }
    if (!args.has('json')) void stopped.then(() => out.line('Stopping'));

    const reason = await Promise.race([node.exited, stopped.then(() => undefined)]);
    if (reason !== undefined) throw new CommandError('stopped', `Node ${id} stopped: ${reason}`);
    return EXIT.ok;
  } finally {
    await node.stop();
  }
}
