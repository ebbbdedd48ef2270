/** Implements `npm run tool -- quiet`, which the help text below describes. */
import { countElections } from './quiet-run.ts';
import { describeMachine, printResult, printProgress, readArguments } from './report.ts';

const DESCRIPTION = `Counts elections while nothing is wrong: a third of the time idle, a third at full load, a third with followers that
freeze for a second. There must be none. Exit code 1 when there was one, or when an acknowledged write is lost.`;

const args = readArguments('quiet', DESCRIPTION, {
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
const isQuiet = result.phases.every((phase) => phase.elections === 0);
process.exitCode = isQuiet && result.violations.length === 0 ? 0 : 1;
