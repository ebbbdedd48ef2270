/** `oxide-kv member`: shows and changes the members of the cluster. */
import { type StatusDocument, getClusterName, parseStatusMembers } from '../../client/status-document.ts';
import { getErrorCode } from '../../lib/errors.ts';
import { getValueAtPath } from '../../lib/validate.ts';
import { sanitize } from '../../lib/text.ts';
import { formatAddress } from '../../net/address.ts';
import { parseNodeId, parseAddress } from '../addresses.ts';
import { type Args, checkActionArgs } from '../args.ts';
import { type CliCommand, type Context, CLIENT_OPTIONS, reportSuccess } from '../command.ts';
import { CommandError, EXIT, UsageError } from '../failure.ts';
import { withCluster } from '../store.ts';
import { formatTable } from '../../lib/units.ts';

const ACTIONS_TEXT = 'list, add, promote or remove';
/** The number of arguments that each action takes, counting the action's name. */
const ARGUMENT_COUNTS: ReadonlyMap<string, number> = new Map([
  ['list', 1],
  ['add', 3],
  ['promote', 2],
  ['remove', 2],
]);

/** Exits with 1 if the change was rejected. */
export const command: CliCommand = {
  name: 'member',
  positionals: ['ACTION', '[ID]', '[ADDR]'],
  description: [
    'Shows or changes the members of the cluster. ACTION is list, add ID ADDR, promote ID or remove ID.',
    'An added node first receives the log as a learner, which does not count towards a majority, and becomes a voter once it has caught up. With --learner it stays a learner until it is promoted. Start the node with `oxide-kv node --id ID --addr ADDR --join …`, before or after you add it. ADDR is its peer address.',
    'The cluster makes one change at a time; the next one waits, up to --timeout. The leader can be removed, too: it leads until the change is committed, and another node takes over.',
  ],
  options: {
    '--learner': 'With add: the node stays a learner',
    ...CLIENT_OPTIONS,
  },
  examples: {
    'oxide-kv member list': 'All members and their roles',
    'oxide-kv member add 4 127.0.0.1:8004': 'Add a fourth node',
    'oxide-kv member remove 2': 'Remove node 2',
  },
  async run(args, context) {
    const action = args.positional(0);
    const argumentCount = ARGUMENT_COUNTS.get(action);
    if (argumentCount === undefined) throw new UsageError(`There is no action "${action}"`, `Use ${ACTIONS_TEXT}`);
    checkActionArgs(args, `member ${action}`, argumentCount, action === 'add' ? [] : ['learner']);

    switch (action) {
      case 'list':
        return await listMembers(args, context);
      case 'add': {
        const id = parseNodeId(args.positional(1), 'member add');
        if (args.positional(2) === '') {
          throw new UsageError('"member add" needs ADDR', 'For example: oxide-kv member add 4 127.0.0.1:8004');
        }
        const addr = formatAddress(parseAddress(args.positional(2), 'ADDR'));
        const learner = args.has('learner');

        const index = await withCluster(args, context, async (client) => {
          try {
            return await client.addNode(id, addr, { learner });
          } catch (error) {
            if (getErrorCode(error) !== 'already_member') throw error;
            throw createAlreadyMemberError(await client.status(), id, addr);
          }
        });

        const roleText = learner ? 'as a learner' : 'and becomes a voter once it has caught up';
        return reportSuccess(args, context, { index }, `Node ${id} is a member ${roleText}`);
      }
      case 'promote': {
        const id = parseNodeId(args.positional(1), 'member promote');
        const index = await withCluster(args, context, (client) => client.promoteNode(id));
        return reportSuccess(args, context, { index }, `Node ${id} is a voter`);
      }
      default: {
        const id = parseNodeId(args.positional(1), 'member remove');
        const index = await withCluster(args, context, (client) => client.removeNode(id));
        return reportSuccess(args, context, { index }, `Node ${id} is no longer a member; its process can be stopped`);
      }
    }
  },
};

/** `addr` is the address given on the command line, which may differ from the member's current address. */
function createAlreadyMemberError(status: StatusDocument, id: number, addr: string): CommandError {
  const { address = '' } = parseStatusMembers(status).find((member) => member.id === id) ?? {};
  const addressText = address === '' || address === addr ? '' : `, at ${address}`;
  const hint = `If it has moved or lost its data, run \`oxide-kv member remove ${id}\`, and add it again`;
  return new CommandError('already_member', `Node ${id} is a member already${addressText}. ${hint}`);
}

async function listMembers(args: Args, context: Context): Promise<number> {
  const status = await withCluster(args, context, (client) => client.status());
  if (!Array.isArray(status['members'])) {
    throw new CommandError('unknown', 'Cannot read the response: it has no members');
  }

  const members = parseStatusMembers(status);
  const leader = Number(getValueAtPath(status, 'leader', 'id') ?? 0);
  if (args.has('json')) {
    context.out.json({ cluster: getClusterName(status), leader, members });
    return EXIT.ok;
  }

  const rows = [
    ['NODE', 'ROLE', 'ADDRESS', 'CLIENTS', ''],
    ...members.map(({ id, role, address, client }) => [
      String(id),
      role,
      address === '' ? '-' : address,
      client === '' ? '-' : client,
      id === leader ? 'leader' : '',
    ]),
  ];
  for (const line of formatTable(rows.map((row) => row.map(sanitize)))) context.out.line(line);
  context.out.line(sanitize(`Cluster ${getClusterName(status)}`));
  return EXIT.ok;
}
