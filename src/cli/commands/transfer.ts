/** `oxide-kv transfer`: transfers leadership. */

import type { Command } from '@commander-js/extra-typings';
import type { CommandContext } from '../command.ts';
import { formatExamples, joinParagraphs } from '../help.ts';
import { reportSuccess } from '../io/report-success.ts';
import { parseNodeId } from '../options/addresses.ts';
import { CLIENT_OPTIONS } from '../options/client-options.ts';
import { addOptions } from '../options/options.ts';
import { withCluster } from '../store/store.ts';

const DESCRIPTION = joinParagraphs([
  'Transfers leadership to node ID, or to the follower with the most complete log. Writes are paused during the transfer, for about one network delay. If the target does not take over within an election timeout, the old leader continues to lead. The target may still win later: then the outcome is reported as unknown, and `oxide-kv status` shows the leader.',
]);

const EXAMPLES = {
  'oxide-kv transfer 2': 'Make node 2 the leader, before node 1 is stopped',
  'oxide-kv transfer': 'Transfer leadership to the follower with the most complete log',
};

/** Exits with 1 if the transfer was rejected, and with 75 if its outcome is unknown, as after a timeout. */
export function defineCommand(command: Command, context: CommandContext): void {
  addOptions(command, CLIENT_OPTIONS)
    .description(DESCRIPTION)
    .addHelpText('after', formatExamples(EXAMPLES))
    .argument('[ID]', '', parseNodeId)
    .action(async (targetId, flags) => {
      const leader = await withCluster(flags, context, (client) => client.transferLeader(targetId));
      reportSuccess(flags, context, { leader }, `Node ${leader} is the leader`);
    });
}
