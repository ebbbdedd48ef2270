/**
 * `npm run tool -- attack` runs three fault injection tests, called attacks, against the storage layer: power cuts,
 * failing file system calls, and bit rot. It prints a table of results for each.
 */

import { parseArgs } from 'node:util';
import { type CrashResult, FULL_CRASH_LIMITS, attackByCrashes } from './crash-attack.ts';
import { type FaultResult, attackByFaults } from './fault-attack.ts';
import { type FlipResult, attackByFlips } from './flip-attack.ts';
import { createFlipTargets } from './flip-targets.ts';
import { SCENARIOS } from './scenarios.ts';

const HELP = `Usage: npm run tool -- attack [options]

Runs short storage scenarios. Restarts from every disk state that a power cut could leave, makes every file
system call fail in turn, flips every bit, and truncates the files at every length. Exit code 1 if there is a violation.

  --only TEXT     only scenarios and files whose names contain TEXT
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
let totalViolations = 0;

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
  let violationCount = 0;
  for (const row of rows) {
    const cells = getCells(row);
    for (const [i, cell] of cells.entries()) sums[i] = (sums[i] ?? 0) + (typeof cell === 'number' ? cell : 0);
    print(formatLine([...cells, row.violations.length]));
    for (const violation of row.violations) print(`    ${violation}`);
    violationCount += row.violations.length;
  }
  print(`${formatLine(['all', ...sums.slice(1), violationCount])}\n`);
  totalViolations += violationCount;
}

function* mapLazily<A, R>(list: readonly A[], run: (item: A) => R): IterableIterator<R> {
  for (const item of list) yield run(item);
}

function isChosen(name: string, part: string): boolean {
  return (values.part === undefined || values.part === part) && name.includes(values.only);
}

function main(): void {
  const crashScenarios = SCENARIOS.filter(({ name }) => isChosen(name, 'crashes'));
  if (crashScenarios.length > 0) {
    printTable(
      ['power cuts', 'calls', 'effects', 'images'],
      mapLazily(crashScenarios, (scenario): CrashResult => attackByCrashes(scenario, FULL_CRASH_LIMITS)),
      ({ scenario, callCount, effectCount, imageCount }) => [scenario, callCount, effectCount, imageCount],
    );
  }
  const faultScenarios = SCENARIOS.filter(({ name }) => isChosen(name, 'faults'));
  if (faultScenarios.length > 0) {
    printTable(
      ['failing calls', 'calls', 'runs', 'completed'],
      mapLazily(faultScenarios, (scenario): FaultResult => attackByFaults(scenario, 1)),
      ({ scenario, callCount, runCount, completedCount }) => [scenario, callCount, runCount, completedCount],
    );
  }
  const targets = createFlipTargets().filter(({ name }) => isChosen(name, 'flips'));
  if (targets.length > 0) {
    printTable(
      ['bit rot', 'bytes', 'flips', 'truncated', 'rejected', 'flip loss', 'trunc loss', 'unchanged'],
      mapLazily(targets, (target): FlipResult => attackByFlips(target, 1)),
      ({
        target,
        bytes,
        flipCount,
        truncationCount,
        rejectedCount,
        tailLostByFlipCount,
        tailLostByTruncationCount,
        unchangedCount,
      }) => [
        target,
        bytes,
        flipCount,
        truncationCount,
        rejectedCount,
        tailLostByFlipCount,
        tailLostByTruncationCount,
        unchangedCount,
      ],
    );
  }
  if (totalViolations > 0) process.exitCode = 1;
}

if (values.help) print(HELP);
else main();
