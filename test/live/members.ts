/** Implements `npm run tool -- members`, which the help text below describes. */

import { measureMemberChanges } from './members-run.ts';
import { describeMachine, printResult, printProgress, readArguments } from './report.ts';

const DESCRIPTION = `Adds two nodes to an in-process cluster under load, removes two nodes, replaces the initial nodes and transfers
leadership. Measures the longest gap between acknowledged writes during each change. On an idle machine, the gap
should be below the election timeout of 250 ms. Exit code 1 when an acknowledged write is lost.`;

const args = readArguments('members', DESCRIPTION, {
  rounds: { help: 'how many times the sequence of changes runs', value: '3' },
  nodes: { help: 'initial number of nodes', value: '3' },
  inflight: { help: 'number of concurrent writes', value: '64' },
  snapshot: { help: 'entries between two snapshots of a node', value: '5000' },
  seed: { help: 'seed of the election timeouts and the writers', value: '1' },
});
const settings = {
  rounds: args.number('rounds'),
  nodes: args.number('nodes'),
  inflight: args.number('inflight'),
  snapshotEntries: args.number('snapshot'),
  seed: args.number('seed'),
};
const result = await measureMemberChanges(settings, printProgress);
printResult({ machine: describeMachine(), settings, ...result }, args.json);
process.exitCode = result.violations.length === 0 ? 0 : 1;
