/** `npm run tool -- mutants` prints a table of all mutants, with the effort that it took to catch each. */

import { parseArgs } from 'node:util';
import { MUTANTS } from '../../src/sim/mutants/index.ts';
import { searchMutants } from './mutant-search.ts';

const HELP = `Usage: npm run tool -- mutants [options]

Enables each mutant (a deliberate bug in Raft or in a node) in turn, and runs simulations until a check fails.
Exit code 1 if a mutant is not caught.

  --only NAMES    only these mutants, comma-separated; see "oxide-kv sim --broken list"
  --budget N      processor seconds for each profile that is tried (default 200)
  --json          print one JSON object instead of the table

Examples:
  npm run tool -- mutants
  npm run tool -- mutants --only forgets-its-vote,never-syncs
`;

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    budget: { type: 'string', default: '200' },
    json: { type: 'boolean', default: false },
    help: { type: 'boolean', short: 'h', default: false },
  },
});
const selectedNames = values.only?.split(',');
const allNames = MUTANTS.map(({ name }) => name);
const unknownName = selectedNames?.find((name) => !allNames.includes(name));
const names = allNames.filter((name) => selectedNames === undefined || selectedNames.includes(name));
const print = (line: string): void => void process.stdout.write(`${line}\n`);
if (values.help) {
  print(HELP);
} else if (unknownName !== undefined) {
  process.stderr.write(
    `Unknown mutant "${unknownName}" in --only. Run "oxide-kv sim --broken list" to see the names\n`,
  );
  process.exitCode = 64;
} else {
  const result = searchMutants(names, Number(values.budget), values.json ? () => undefined : print);
  if (values.json) print(JSON.stringify(result));
  if (result.missed.length > 0) process.exitCode = 1;
}
