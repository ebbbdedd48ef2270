/** `oxide-kv status`: queries the status of nodes, and prints it as a table. */
import type { ConnectOptions } from '../../client/connect.ts';
import {
  type MemberEntry,
  type StatusDocument,
  clusterIn,
  differentClustersText,
  membersIn,
} from '../../client/status-document.ts';
import { messageOf } from '../../lib/errors.ts';
import { valueAt } from '../../lib/validate.ts';
import { sanitize } from '../../lib/text.ts';
import { addressFrom, addressOf, connectFailure } from '../../net/address.ts';
import { isLoopback } from '../addresses.ts';
import { type CliCommand, type Context, CLIENT_OPTIONS } from '../command.ts';
import type { Args } from '../args.ts';
import { EXIT } from '../failure.ts';
import { clustersOf, connectOptionsOf, timeoutOf, unreadyAmong, withNode } from '../store.ts';
import { reportWait } from '../waiting.ts';
import { bytesText, tableLines } from '../../lib/units.ts';

/** The limit of queried endpoints, including the members that others name. */
const ENDPOINTS_MAX = 64;
/** With `--wait`: the timeout of one attempt, and the time between two. */
const ATTEMPT_MS_MAX = 1000;
const PAUSE_MS = 100;
/** So that a health check takes less than a second, including the start of Node.js. */
const HEALTH_MS_MAX = 600;
/** Limits the wait for a node that hangs. */
const ANSWER_MS_MAX = 2000;

/**
 * Exit code 69 if no node answered; 1 without a leader, or with nodes of two clusters; with `--node` or `--wait`, 1 unless all
 * endpoints are ready.
 */
export const command: CliCommand = {
  name: 'status',
  positionals: [],
  description: [
    'Shows role, term and log positions of every endpoint, and of the other members that they know. Each node reports its own view: in a partition two nodes may both claim to lead; the one with the higher term is the real leader.',
    'Below the table are the current problems that nodes report about themselves or their peers.',
    'Exit code 1 if there is no leader, or if two nodes belong to different clusters; 69 if none answered. With --wait it retries until every given endpoint is ready. A node is ready if it is a member, no peer refuses it, and it has applied all entries that were committed when the request arrived. So a script can wait for a new store, or upgrade one node after the other.',
    `With --node it queries only the endpoints, once, with a timeout of ${HEALTH_MS_MAX} ms unless --timeout is given: a health check. Exit code 0 if they are ready. Load balancers can use GET /readyz at the client port for the same, and GET /livez to check only whether the node runs.`,
  ],
  options: {
    '--wait TIME': 'Wait until the endpoints are ready, for at most this long, such as 30s',
    '--node': 'Show only the endpoints, and whether they are ready',
    ...CLIENT_OPTIONS,
    '--timeout MS': `Timeout for the response of a node (default ${ANSWER_MS_MAX})`,
  },
  examples: {
    'oxide-kv status': 'The node on this machine, and the others',
    'oxide-kv status --json': 'One JSON document for a script',
    'oxide-kv status --wait 30s': 'Wait until this node is ready',
    'oxide-kv status --node -e 127.0.0.1:9002': 'A health check of one node',
  },
  async run(args, context) {
    const untilMs = performance.now() + (args.time('wait') ?? 0);
    const isAboutNodes = args.has('node') || args.has('wait');
    const clusters = clustersOf(args, context.env);
    const options = connectOptionsOf(args, context, attemptMsOf(args));
    const queryAll = (): Promise<readonly (readonly Row[])[]> =>
      Promise.all(clusters.map((endpoints) => queryCluster(endpoints, args, context)));
    const look = (): Promise<readonly [readonly (readonly Row[])[], readonly string[]]> =>
      Promise.all([queryAll(), isAboutNodes ? unreadyAmong(clusters.flat(), options) : []]);
    let shards: readonly (readonly Row[])[] = [];
    let unready: readonly string[] = ['Not all nodes have answered yet'];
    const stopWaiting = reportWait(context, async () => unready[0]);
    try {
      [shards, unready] = await look();
      while (unready.length > 0 && performance.now() < untilMs) {
        await new Promise<void>((resolve) => void setTimeout(resolve, PAUSE_MS));
        [shards, unready] = await look();
      }
    } finally {
      stopWaiting();
    }
    // The rows may be from before the election, or before the nodes had caught up.
    if (args.has('wait') && unready.length === 0) shards = await queryAll();
    const isLed = shards.every((rows) => leaderOf(rows) !== undefined);
    if (args.has('json')) {
      const [first, ...others] = shards.map(documentOf);
      context.out.json(others.length === 0 ? (first ?? {}) : { shards: [first, ...others] });
    } else {
      for (const rows of shards) {
        for (const line of [...table(rows), ...clustersIn(rows), ...problemsIn(rows)]) context.out.line(line);
        if (leaderOf(rows) === undefined && !isAboutNodes)
          context.err.line('No leader among the nodes that answered');
      }
    }
    const mixed = shards.flatMap(mixedClustersIn);
    for (const line of [...mixed, ...unready]) context.err.line(line);
    if (shards.flat().every(({ status }) => status === undefined)) return EXIT.unavailable;
    const isWell = mixed.length + unready.length === 0;
    return isWell && (isAboutNodes || isLed) ? EXIT.ok : EXIT.failed;
  },
};

function documentOf(rows: readonly Row[]): object {
  const nodes = rows.map(({ endpoint, status, why }) => ({
    endpoint,
    ...(status ?? { code: 'unavailable', message: why }),
  }));
  return { leader: leaderOf(rows) ?? null, nodes };
}

function attemptMsOf(args: Args): number {
  const patientMs = args.has('node') ? HEALTH_MS_MAX : ANSWER_MS_MAX;
  const timeoutMs = args.has('timeout') ? timeoutOf(args) : patientMs;
  return args.has('wait') ? Math.min(ATTEMPT_MS_MAX, timeoutMs) : timeoutMs;
}

interface Row {
  readonly endpoint: string;
  /** The status of the node; undefined if it did not answer. */
  readonly status?: StatusDocument;
  readonly why?: string;
  /** The id of a member whose client port is open on its own machine only, which is not this one. */
  readonly distant?: number;
}

/** Queries all endpoints of a cluster at once; then, without `--node`, the other members that they name. */
async function queryCluster(given: readonly string[], args: Args, context: Context): Promise<readonly Row[]> {
  const options = connectOptionsOf(args, context, attemptMsOf(args));
  let endpoints = given;
  const queried = new Set<string>();
  const rows: Row[] = [];
  while (endpoints.length > 0 && queried.size < ENDPOINTS_MAX) {
    for (const endpoint of endpoints) queried.add(endpoint);
    rows.push(...(await Promise.all(endpoints.map((endpoint) => query(endpoint, options)))));
    if (args.has('node')) break;
    const ids = new Set(rows.map((row) => numberAt(row, 'raft', 'id')));
    const named = rows.flatMap(({ endpoint, status = {} }) =>
      membersIn(status)
        .filter((member) => member.client !== '' && !ids.has(member.id) && !isDistant(member, status))
        .map(({ client }) => addressFrom(endpoint, client)),
    );
    endpoints = [...new Set(named)].filter((endpoint) => !queried.has(endpoint));
  }
  return args.has('node') ? rows : [...rows, ...distantIn(rows)];
}

/**
 * Whether the client port of a member is open on its own machine only, as with a secret, and the node with this status runs on
 * another machine.
 */
function isDistant({ address, client }: MemberEntry, status: StatusDocument): boolean {
  const self = membersIn(status).find(({ id }) => id === valueAt(status, 'raft', 'id'));
  const [host, clientHost, own] = [address, client, self?.address ?? ''].map((text) => addressOf(text)?.host);
  if (host === undefined || clientHost === undefined || own === undefined) return false;
  return isLoopback(clientHost) && !isLoopback(host) && host !== own;
}

/** A row for each distant member. */
function distantIn(rows: readonly Row[]): readonly Row[] {
  const found = new Map<number, Row>();
  for (const { status = {} } of rows) {
    for (const member of membersIn(status).filter((each) => isDistant(each, status))) {
      const why = `accepts only local clients, on ${addressOf(member.address)?.host}`;
      found.set(member.id, { endpoint: member.client, why, distant: member.id });
    }
  }
  for (const row of rows) found.delete(idOf(row));
  return [...found.values()];
}

async function query(endpoint: string, options: ConnectOptions): Promise<Row> {
  try {
    return { endpoint, status: await withNode(endpoint, options, (client) => client.status()) };
  } catch (error) {
    return { endpoint, why: connectFailure(error) ?? messageOf(error) };
  }
}

/** The id of the leader with the highest term; without one, that of a distant member that others follow. */
function leaderOf(rows: readonly Row[]): number | undefined {
  const leaders = rows.filter((row) => textAt(row, 'raft', 'role') === 'leader');
  const highest = leaders.toSorted((a, b) => numberAt(b, 'raft', 'term') - numberAt(a, 'raft', 'term'))[0];
  if (highest !== undefined) return idOf(highest);
  const leadersOfOthers = new Set(rows.map((row) => numberAt(row, 'raft', 'leader')));
  return rows.find(({ distant }) => distant !== undefined && leadersOfOthers.has(distant))?.distant;
}

/** The id; 0 if the node did not answer. */
function idOf(row: Row): number {
  return row.distant ?? numberAt(row, 'raft', 'id');
}

const HEADER: readonly string[] =
  'NODE ENDPOINT ROLE TERM LEADER COMMIT APPLIED LAST WAL FREE ENGINE KEYS REVISION VERSION'.split(' ');

/** The names of the clusters, which joining nodes need. Normally there is one. */
function clustersIn(rows: readonly Row[]): readonly string[] {
  const names = rows.flatMap(({ status }) => (status === undefined ? [] : [clusterIn(status)]));
  return [...new Set(names)].map((name) => sanitize(`Cluster ${name}`));
}

/** An error if two endpoints of one cluster belong to different ones. */
function mixedClustersIn(rows: readonly Row[]): readonly string[] {
  const [first, ...others] = rows.filter(({ status }) => status !== undefined);
  const other = others.find(({ status = {} }) => clusterIn(status) !== clusterIn(first?.status ?? {}));
  return first === undefined || other === undefined
    ? []
    : [differentClustersText(first.endpoint, other.endpoint)];
}

/** A line for each problem, with the nodes that report it. */
function problemsIn(rows: readonly Row[]): readonly string[] {
  const reporters = new Map<string, string[]>();
  for (const row of rows) {
    const problems = row.status?.['problems'];
    if (!Array.isArray(problems)) continue;
    for (const problem of new Set(problems.map(String)))
      reporters.set(problem, [...(reporters.get(problem) ?? []), `n${numberAt(row, 'raft', 'id')}`]);
  }
  return Array.from(reporters, ([problem, ids]) => sanitize(`${ids.join(' ')}: ${problem}`));
}

const SHORTAGES: ReadonlyMap<string, string> = new Map([
  ['full', 'disk full'],
  ['short', 'cannot write'],
]);

function stateOf(row: Row): string {
  const storage = textAt(row, 'storage');
  if (storage === 'failed') return 'stopped';
  const shortage = SHORTAGES.get(storage);
  return `${roleOf(row)}${leadOf(row)}${shortage === undefined ? '' : `, ${shortage}`}`;
}

function table(rows: readonly Row[]): readonly string[] {
  const sorted = rows.toSorted((a, b) => idOf(a) - idOf(b));
  const cells = sorted.map((row) =>
    row.status === undefined
      ? [String(row.distant ?? '?'), row.endpoint, sanitize(row.why ?? '')]
      : [
          cell(row, 'raft', 'id'),
          row.endpoint,
          stateOf(row),
          cell(row, 'raft', 'term'),
          numberAt(row, 'raft', 'leader') === 0 ? '-' : cell(row, 'raft', 'leader'),
          cell(row, 'raft', 'commit'),
          cell(row, 'raft', 'applied'),
          cell(row, 'raft', 'last', 'index'),
          bytesIn(row.status['wal_bytes']),
          bytesIn(row.status['free_bytes']),
          textAt(row, 'engine', 'kind') || '?',
          cell(row, 'keys'),
          cell(row, 'revision'),
          textAt(row, 'version') || '?',
        ].map(sanitize),
  );
  return tableLines([HEADER, ...cells]);
}

/** Formats a number of bytes that not every node reports. */
function bytesIn(value: unknown): string {
  return typeof value === 'number' ? bytesText(value) : '?';
}

/** The role of a node; for a learner or a node that is no member, that instead. */
function roleOf(row: Row): string {
  const role = textAt(row, 'raft', 'role');
  if (role !== 'follower' || !Array.isArray(row.status?.['members'])) return role;
  const self = membersIn(row.status).find(({ id }) => id === numberAt(row, 'raft', 'id'));
  if (self === undefined) return 'no member';
  return self.role === 'learner' || self.role === 'promoting' ? 'learner' : role;
}

/** For a leader, the target of a transfer, or `(lease)` if it has one that outlasts the next heartbeat. */
function leadOf(row: Row): string {
  const to = numberAt(row, 'raft', 'transfer_to');
  if (to !== 0) return ` (transfers to ${to})`;
  const leaseUntilMs = numberAt(row, 'raft', 'lease_until_ms');
  return leaseUntilMs > numberAt(row, 'raft', 'deadline_ms') ? ' (lease)' : '';
}

function numberAt({ status }: Row, ...path: readonly string[]): number {
  const value = valueAt(status, ...path);
  return typeof value === 'number' ? value : 0;
}

function textAt({ status }: Row, ...path: readonly string[]): string {
  const value = valueAt(status, ...path);
  return typeof value === 'string' ? value : '';
}

function cell({ status }: Row, ...path: readonly string[]): string {
  const value = valueAt(status, ...path);
  return typeof value === 'number' ? String(value) : '?';
}
