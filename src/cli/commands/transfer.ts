/** `oxide-kv transfer`: transfers leadership. */
import { type CliCommand, CLIENT_OPTIONS, reportSuccess } from '../command.ts';
import { parseNodeId } from '../addresses.ts';
import { withCluster } from '../store.ts';

/** Exits with 1 if the transfer was rejected, and with 75 if its outcome is unknown, as after a timeout. */
export const command: CliCommand = {
  name: 'transfer',
  positionals: ['[ID]'],
  description: [
    'Transfers leadership to node ID, or to the follower with the most complete log. Writes are paused during the transfer, for about one network delay. If the target does not take over within an election timeout, the old leader continues to lead. The target may still win later: then the outcome is reported as unknown, and `oxide-kv status` shows the leader.',
  ],
  options: CLIENT_OPTIONS,
  examples: {
    'oxide-kv transfer 2': 'Make node 2 the leader, before node 1 is stopped',
    'oxide-kv transfer': 'Transfer leadership to the follower with the most complete log',
  },
  async run(args, context) {
    const idText = args.positional(0);
    const targetId = idText === '' ? undefined : parseNodeId(idText, 'transfer');
    const leader = await withCluster(args, context, (client) => client.transferLeader(targetId));
    return reportSuccess(args, context, { leader }, `Node ${leader} is the leader`);
  },
};
