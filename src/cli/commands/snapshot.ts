/**
 * `oxide-kv snapshot`: makes nodes save a snapshot, backs up the cluster to a file, and restores a new cluster from it.
 */
import { OxideError } from '../../lib/errors.ts';
import { describeConnectFailure } from '../../net/address.ts';
import { type Args, checkActionArgs } from '../args.ts';
import { type CliCommand, type Context, CLIENT_OPTIONS } from '../command.ts';
import { EXIT, UsageError } from '../failure.ts';
import { restoreBackup, saveBackup } from '../snapshot-files.ts';
import { findClusters, readConnectOptions, withNode } from '../store.ts';
import { startWaitReporter } from '../waiting.ts';

/**
 * Exits with 1 if an endpoint rejected the request or the file is incomplete, and with 69 if no endpoint was reached or
 * sent a backup. An interrupted command exits with 130 and leaves no file.
 */
export const command: CliCommand = {
  name: 'snapshot',
  positionals: ['[ACTION]', '[FILE]'],
  description: [
    'Without ACTION: makes every endpoint save a snapshot of its state in its own data directory, and compact its log. Nodes do this by themselves as the log grows. Use it before you stop a node for a long time, or before a new one joins.',
    'save FILE: writes a consistent copy of all keys, with their revisions, history and leases, to FILE. It is the file that `etcdctl snapshot save` writes: an etcd database with a checksum. Remaining times to live are rounded up to seconds. For a readable copy, use `oxide-kv export`.',
    'restore FILE --data DIR: creates the data directories of a new cluster from FILE, and prints its NAME. Start the cluster with `oxide-kv serve --data DIR`, or each node with a command such as `oxide-kv node --data DIR/node-1 --id 1 --cluster NAME --addr HOST:PORT --peers 2=HOST:PORT 3=HOST:PORT`. Unlike with etcd, restore only once, and copy the directories to the other machines: nodes from separate restores refuse each other. Clients tell stores apart by name, so give --cluster a name that no other cluster has ever had. The first new revision is derived from the current time, so new revisions are higher than all earlier ones, including those of other restores. Keys with a time to live keep their remaining time; old revisions are not restored. FILE may also be a backup of an etcd, or the file member/snap/db of a stopped etcd.',
    'FILE "-" is standard output or input.',
  ],
  options: {
    '-d, --data DIR': 'With restore: the directory to create',
    '-n, --nodes N': 'With restore: number of nodes, 1 to 9 (default 3)',
    '--engine ENGINE': 'With restore: memory or lsm (default memory)',
    '--cluster NAME': 'With restore: name of the new cluster (default: random)',
    ...CLIENT_OPTIONS,
  },
  examples: {
    'oxide-kv snapshot -e 127.0.0.1:9001,127.0.0.1:9002': 'Make two nodes save a snapshot',
    'oxide-kv snapshot save backup.db': 'Save a backup',
    'oxide-kv snapshot restore backup.db --data restored': 'Create a new cluster from that backup',
  },
  async run(args, context) {
    const action = args.positional(0);
    const name = action === '' ? 'snapshot' : `snapshot ${action}`;
    if (action !== 'restore') checkActionArgs(args, name, 2, ['data', 'nodes', 'engine', 'cluster']);
    if (action === '') return await triggerNodeSnapshots(args, context);
    if (action !== 'save' && action !== 'restore') {
      throw new UsageError(`There is no action "${action}"`, 'Use save or restore, or no action');
    }
    if (args.positional(1) === '') {
      throw new UsageError(`"${name}" needs FILE`, `For example: oxide-kv ${name} backup.db`);
    }
    return action === 'save' ? await saveBackup(args, context) : await restoreBackup(args, context);
  },
};

async function triggerNodeSnapshots(args: Args, context: Context): Promise<number> {
  const isJson = args.has('json');
  const exitCodes = new Set<number>();

  for (const endpoint of (await findClusters(args, context)).flat()) {
    const stopWaitReporter = startWaitReporter(context, async () => `${endpoint} has not saved its snapshot yet`);
    try {
      const index = await withNode(endpoint, readConnectOptions(args, context), (client) => client.compact());
      if (isJson) context.out.json({ endpoint, index });
      else context.out.line(`${endpoint} has saved a snapshot up to index ${index}`);
      exitCodes.add(EXIT.ok);
    } catch (error) {
      if (!(error instanceof OxideError)) throw error;
      const connectFailure = describeConnectFailure(error);
      const message = connectFailure ?? error.message;
      if (isJson) context.out.json({ endpoint, code: error.code, message });
      else context.err.line(`${endpoint} has saved no snapshot: ${message}`);
      exitCodes.add(connectFailure === undefined ? EXIT.failed : EXIT.unavailable);
    } finally {
      stopWaitReporter();
    }
  }

  // If the endpoints had different outcomes, the command as a whole has failed.
  const [exitCode = EXIT.ok, otherExitCode] = exitCodes;
  return otherExitCode === undefined ? exitCode : EXIT.failed;
}
