/** Implements `npm run tool -- spurious-elections`, which the help text below describes. */

import { describeMachine, printResult, printProgress, readArguments } from './report.ts';
import { countElections } from './spurious-elections-run.ts';

const DESCRIPTION = `Counts elections while the leader is healthy, in three phases of equal length: idle, at full load, and with followers that
freeze for a second. Exit code 1 when an election takes place, or when an acknowledged write is lost.`;

const args = readArguments('spurious-elections', DESCRIPTION, {
  seconds: { help: 'total duration of all phases', value: '120' },
  nodes: { help: 'number of nodes', value: '3' },
  inflight: { help: 'writes in flight at full load', value: '256' },
  seed: { help: 'seed of the election timeouts and the writers', value: '1' },
});
const settings = {
  seconds: args.number('seconds'),
  nodes: args.number('nodes'),
  inflight: args.number('inflight'),
  seed: args.number('seed'),
};
const result = await countElections(settings, printProgress);
printResult({ machine: describeMachine(), settings, ...result }, args.json);
const hadNoElections = result.phases.every((phase) => phase.elections === 0);
process.exitCode = hadNoElections && result.violations.length === 0 ? 0 : 1;
