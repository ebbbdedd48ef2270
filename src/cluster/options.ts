/** Validates the options of a cluster in this process, and supplies their defaults. */
import { OxideError } from '../lib/errors.ts';
import { type OptionShapes, checkOptions, given } from '../lib/options.ts';
import { flag, misfit, natural, number, oneOf, shown, text } from '../lib/validate.ts';
import type {
  AddNodeOptions,
  MemberChangeOptions,
  ClusterOptions,
  ClientPortOptions,
  RemoveNodeOptions,
} from './api.ts';
import type { LinkFaults } from './view.ts';
import type { ClientOptions } from '../client/api.ts';
import { addressOf } from '../net/address.ts';
import type { Certificates } from '../net/tls.ts';
import type { WorkerStart } from './control.ts';

/** The options that are passed on to each node. */
export type NodeSettings = Pick<
  ClusterOptions,
  'electionMs' | 'heartbeatMs' | 'leaseReads' | 'snapshotEntries' | 'historyRevisions'
>;

const ELECTION_MS = 250;
const HEARTBEAT_MS_MAX = 50;
/** The longest delay of a timer. A timer with a longer delay fires at once. */
const TIMER_MS_MAX = 2 ** 31 - 1;
const filled = text(/[^]/);
const TIMEOUT = number(1, TIMER_MS_MAX);

const portsShape = (value: unknown, name: string): boolean | ClientPortOptions =>
  typeof value === 'boolean' || (typeof value === 'object' && value !== null)
    ? value
    : misfit(value, name, 'true, false or { basePort }');

const CLUSTER: OptionShapes<ClusterOptions> = {
  nodes: natural(1, 9),
  dataDir: filled,
  seed: natural(0),
  engine: oneOf('memory', 'lsm'),
  transport: oneOf('channel', 'tcp'),
  clientPorts: portsShape,
  electionMs: number(1, TIMER_MS_MAX),
  heartbeatMs: number(1, TIMER_MS_MAX),
  leaseReads: flag,
  autoRestart: flag,
  snapshotEntries: natural(1),
  historyRevisions: natural(0),
};

const CERTIFICATES: OptionShapes<Certificates> = { ca: text(), cert: text(), key: text() };

const CLIENT_PORTS: OptionShapes<ClientPortOptions> = {
  basePort: natural(0, 65_535),
  host: filled,
  strict: flag,
  forward: flag,
  connectionsPerAddress: natural(1, 1024),
  tls: (value, name) =>
    typeof value === 'object' && value !== null
      ? checkOptions(name, value, CERTIFICATES)
      : misfit(value, name, '{ cert, key }'),
  probes: (value, name) =>
    typeof value === 'string' && addressOf(value) !== undefined ? value : misfit(value, name, 'host:port'),
};

export const CLIENT_RULES: OptionShapes<ClientOptions> = {
  timeoutMs: TIMEOUT,
  node: natural(1),
  atMostOnce: flag,
};

/** The validators for methods whose only option is a timeout. */
export const WAIT_RULES: OptionShapes<MemberChangeOptions> = { timeoutMs: TIMEOUT };

export const ADD_RULES: OptionShapes<AddNodeOptions> = { ...WAIT_RULES, learner: flag };

export const REMOVE_RULES: OptionShapes<RemoveNodeOptions> = { ...WAIT_RULES, keepData: flag };

export const LINK_RULES: OptionShapes<LinkFaults> = {
  loss: number(0, 1),
  delayMs: number(0, 60_000),
  blocked: flag,
};

/** Creates the error for an id that belongs to no node. */
export function noNode(id: unknown): OxideError {
  const isId = typeof id === 'number';
  return new OxideError(
    'bad_request',
    isId ? `There is no node ${id}` : `A node id must be a number, not ${shown(id)}`,
  );
}

/** Validates the options and returns a copy. Invalid options throw `bad_request`. */
export function checkClusterOptions(passed: ClusterOptions): ClusterOptions {
  const options = checkOptions('Cluster.start()', passed, CLUSTER);
  const { clientPorts } = options;
  const copy = {
    ...options,
    ...given({
      clientPorts:
        typeof clientPorts === 'object'
          ? checkOptions('clientPorts', clientPorts, CLIENT_PORTS)
          : clientPorts,
    }),
  };
  const { electionMs, heartbeatMs } = timesOf(options);
  if (heartbeatMs * 2 <= electionMs) return copy;
  const message = `Heartbeats every ${heartbeatMs} ms are too rare for election timeouts of ${electionMs} ms`;
  throw new OxideError('bad_request', message);
}

/** Builds the part of a thread's configuration that follows from the options of its cluster. */
export function settingsOf({
  leaseReads = false,
  snapshotEntries = 100_000,
  historyRevisions,
  ...times
}: NodeSettings): Pick<WorkerStart, 'raft' | 'requestTimeoutMs' | 'snapshotEntries' | 'historyRevisions'> {
  return {
    raft: { ...timesOf(times), leaseReads },
    requestTimeoutMs: 10_000,
    snapshotEntries,
    ...given({ historyRevisions }),
  };
}

function timesOf({
  electionMs = ELECTION_MS,
  heartbeatMs = Math.min(HEARTBEAT_MS_MAX, electionMs / 5),
}: Pick<ClusterOptions, 'electionMs' | 'heartbeatMs'>): {
  readonly electionMs: number;
  readonly heartbeatMs: number;
} {
  return { electionMs, heartbeatMs };
}
