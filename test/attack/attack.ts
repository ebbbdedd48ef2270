/** `npm run tool -- attack` tests the storage against power cuts, failing calls and bit rot, and prints tables of the results. */
import { parseArgs } from 'node:util';
import { type CrashResult, CRASH_EVERYTHING, attackByCrashes } from './crash-attack.ts';
import { type FaultResult, attackByFaults } from './fault-attack.ts';
import { type FlipResult, attackByFlips } from './flip-attack.ts';
import { createFlipTargets } from './flip-targets.ts';
import { SCENARIOS } from './scenarios.ts';

const HELP = `Usage: npm run tool -- attack [options]

Restarts every disk that a power cut could leave at any moment of short lives of the storage, lets every call of the file
system fail in turn, flips every bit and cuts every length of its files. Exit code 1 when something came out wrong.

  --only TEXT     only scenarios and files whose names have this in them
  --part PART     crashes, faults or flips; all three by default
`;

type Cell = string | number;

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: '' },
    part: { type: 'string' },
    help: { type: 'boolean', short: 'h', default: false },
  },
});
let violationsCount = 0;

function print(text: string): void {
  process.stdout.write(`${text}\n`);
}

function formatLine(cells: readonly Cell[]): string {
  return cells.map((cell, i) => (i === 0 ? String(cell).padEnd(54) : String(cell).padStart(11))).join('');
}

/** Prints each row of a table as soon as it is available, and the totals at the end. */
function printTable<T extends { readonly violations: readonly string[] }>(
  titles: readonly string[],
  rows: Iterable<T>,
  getCells: (row: T) => readonly Cell[],
): void {
  print(formatLine([...titles, 'violations']));
  const sums: number[] = titles.map(() => 0);
  let bad = 0;
  for (const row of rows) {
    const cells = getCells(row);
    for (const [i, cell] of cells.entries()) sums[i] = (sums[i] ?? 0) + (typeof cell === 'number' ? cell : 0);
    print(formatLine([...cells, row.violations.length]));
    for (const violation of row.violations) print(`    ${violation}`);
    bad += row.violations.length;
  }
  print(`${formatLine(['all', ...sums.slice(1), bad])}\n`);
  violationsCount += bad;
}

function* mapLazily<A, R>(list: readonly A[], run: (item: A) => R): IterableIterator<R> {
  for (const item of list) yield run(item);
}

function isChosen(name: string, part: string): boolean {
  return (values.part === undefined || values.part === part) && name.includes(values.only);
}

function main(): void {
  const crashed = SCENARIOS.filter(({ name }) => isChosen(name, 'crashes'));
  if (crashed.length > 0)
    printTable(
      ['power cuts', 'calls', 'moments', 'states'],
      mapLazily(crashed, (scenario): CrashResult => attackByCrashes(scenario, CRASH_EVERYTHING)),
      ({ scenario, calls, moments, states }) => [scenario, calls, moments, states],
    );
  const failed = SCENARIOS.filter(({ name }) => isChosen(name, 'faults'));
  if (failed.length > 0)
    printTable(
      ['failing calls', 'calls', 'runs', 'survived'],
      mapLazily(failed, (scenario): FaultResult => attackByFaults(scenario, 1)),
      ({ scenario, calls, runs, survived }) => [scenario, calls, runs, survived],
    );
  const targets = createFlipTargets().filter(({ name }) => isChosen(name, 'flips'));
  if (targets.length > 0)
    printTable(
      ['rot', 'bytes', 'flips', 'lengths', 'refused', 'shortened', 'by cut', 'unchanged'],
      mapLazily(targets, (target): FlipResult => attackByFlips(target, 1)),
      ({ target, bytes, flips, lengths, rejected, shortened, shortenedByCut, unchanged }) => [
        target,
        bytes,
        flips,
        lengths,
        rejected,
        shortened,
        shortenedByCut,
        unchanged,
      ],
    );
  if (violationsCount > 0) process.exitCode = 1;
}

if (values.help) print(HELP);
else main();
