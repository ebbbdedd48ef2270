/** Implements `npm run tool -- failover`, which the help text below describes. */

import { measureFailover } from './failover-run.ts';
import { describeMachine, printResult, printProgress, readArguments } from './report.ts';

const DESCRIPTION = `Crashes the leader of a running cluster under load and measures how long a client in the same process waits for
its next acknowledged write. The nodes use the default timeouts. On an idle machine, p50 should be below 600 ms and p99 below
1500 ms. Exit code 1 when an acknowledged write is lost.`;

const args = readArguments('failover', DESCRIPTION, {
  rounds: { help: 'number of leader crashes', value: '50' },
  nodes: { help: 'number of nodes', value: '3' },
  inflight: { help: 'number of concurrent writes', value: '64' },
  seed: { help: 'seed of the election timeouts and the writers', value: '1' },
});
const settings = {
  rounds: args.number('rounds'),
  nodes: args.number('nodes'),
  inflight: args.number('inflight'),
  seed: args.number('seed'),
  electionMs: 250,
  heartbeatMs: 50,
};
const result = await measureFailover(settings, printProgress);
printResult({ machine: describeMachine(), settings, ...result }, args.json);
process.exitCode = result.violations.length === 0 ? 0 : 1;
