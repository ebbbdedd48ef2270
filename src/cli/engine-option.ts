/** The storage and timing options that are shared by all commands that start nodes. */
import { omitUndefined } from '../lib/options.ts';
import { SERVER_TIMING } from '../raft/config.ts';
import type { Args, Options } from './args.ts';
import { UsageError } from './failure.ts';

const HISTORY_REVISIONS_MAX = 1_000_000_000;
/**
 * A name must not contain spaces, commas or equal signs, because they are separators in the string that identifies a
 * cluster.
 */
const CLUSTER_NAME_PATTERN = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

export const ENGINE_OPTION: Options = {
  '--engine ENGINE':
    'memory (data in memory, with human-readable snapshots on disk) or lsm (a log-structured merge tree on disk); must be the same on all nodes (default: the engine of the existing data, otherwise memory)',
};

export const HISTORY_OPTION: Options = {
  '--history-revisions N':
    'Number of old revisions to keep for reads and watches; fewer if they take too much space (default 100000)',
};

export const ELECTION_OPTION: Options = {
  '--election-ms MS': `Election timeouts are random, from MS to twice that (default ${SERVER_TIMING.electionMs}); raise it for slow disks or networks, to the same value on all nodes`,
};

export function parseElectionMs(args: Args): number {
  return args.integer('election-ms', { min: 10, max: 60_000 }, SERVER_TIMING.electionMs);
}

export function parseEngine(args: Args): { readonly engine?: 'memory' | 'lsm' } {
  const engine = args.text('engine');
  if (engine === undefined) return {};
  if (engine !== 'memory' && engine !== 'lsm') {
    throw new UsageError(`Option --engine is "${engine}", expected memory or lsm`);
  }
  return { engine };
}

export function parseClusterName(args: Args): string | undefined {
  const name = args.text('cluster');
  if (name === undefined || CLUSTER_NAME_PATTERN.test(name)) return name;
  throw new UsageError(`Option --cluster is "${name}", expected 1 to 64 letters, digits, ".", "_" or "-"`);
}

export function parseHistoryRevisions(args: Args): { readonly historyRevisions?: number } {
  return omitUndefined({
    historyRevisions: args.integer('history-revisions', { min: 1, max: HISTORY_REVISIONS_MAX }, undefined),
  });
}
