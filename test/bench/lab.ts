/**
 * `npm run tool -- lab` measures whether the lab finds every known bug, how long it takes to find each, and whether it
 * wrongly rejects a correct solution.
 */

import { parseArgs } from 'node:util';
import type { LabResult } from '../../src/lab/protocol.ts';
import { BUGS, DEVIATIONS } from '../lab/bugs.ts';
import { type Fixture, SOLUTIONS } from '../lab/fixtures.ts';
import { commitCommands, runRandomFaults, withCluster } from '../lab/live/runs.ts';
import { createMutants } from '../lab/mutants.ts';
import { HARMLESS_BUGS, SHAPES, SHAPE_BUGS } from '../lab/shapes.ts';
import { SURVIVORS } from '../lab/survivors.ts';
import { checkFixture, isBugFound, hasExpectedNote, summarizeResult } from '../lab/verdicts.ts';

const HELP = `Usage: npm run tool -- lab [bugs] [solutions] [mutants] [shapes] [live] [hour] [options]

Measures "oxide-kv lab" on the Raft implementations in test/lab. All parts together take about an hour.
Exit code 1 when a line begins with WRONG.

  bugs            every seed must find each bug and note each deviation from the paper, in a median CPU time of at most 5 s, or 10 s for a pass
  solutions       each correct solution must pass every run
  mutants         each mutant of the reference solution must fail, unless test/lab/survivors.ts lists it
  shapes          every seed must find each mistake in each shape of node, unless test/lab/shapes.ts lists it as
                  harmless; the correct shapes must pass without a note
  live            in "lab run", the correct nodes must raise no alarm under random faults, and wrong nodes must be caught
  hour            "lab run" must survive the commands, heartbeats and restarts of an hour, in a few minutes

  --only PATTERN  only the implementations whose names match this regular expression
  --seeds N       seeds for each bug (default 5); each correct shape gets four times as many
  --first-seed N  the seed at which the shapes begin, to continue an interrupted measurement (default 1)
  --runs N        runs for each solution (default 20000)

Examples:
  npm run tool -- lab
  npm run tool -- lab bugs --only "Figure 8" --seeds 20
`;

const MEDIAN_CPU_MAX_MS = 5000;
/** A deviation passes, so its check takes all runs of all stages. */
const MEDIAN_PASS_CPU_MAX_MS = 10_000;
/** A false alarm is rarer than a miss, so a correct shape is checked with this many times as many seeds as a bug. */
const SHAPE_SEEDS_FACTOR = 4;

/**
 * Random faults in real time rarely produce two candidates at once, so the first of these nodes has nearly equal
 * timeouts.
 */
const LIVE_BUGS: readonly Fixture[] = [
  {
    name: 'votes twice',
    edits: [
      ['&& isFree ', ''],
      ['150 + 150 *', '150 + 30 *'],
    ],
  },
  { name: 'no persistence', edits: [['Object.assign(this, saved);', '']] },
];

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: 'string', default: '' },
    seeds: { type: 'string', default: '5' },
    'first-seed': { type: 'string', default: '1' },
    runs: { type: 'string', default: '20000' },
    help: { type: 'boolean', short: 'h', default: false },
  },
});

const isChosen = ({ name }: Fixture): boolean => new RegExp(values.only).test(name);
const findMedian = (numbers: readonly number[]): number => numbers.toSorted((a, b) => a - b)[numbers.length >> 1] ?? 0;

function printRow(isAsExpected: boolean, ...cells: readonly string[]): void {
  process.stdout.write(`${isAsExpected ? 'ok   ' : 'WRONG'} ${cells.join(' | ')}\n`);
  if (!isAsExpected) process.exitCode = 1;
}

async function measureBug(fixture: Fixture, isAsExpected: (result: LabResult) => boolean): Promise<void> {
  const results: LabResult[] = [];
  const cpuTimesMs: number[] = [];
  for (let seed = 1; seed <= Number(values.seeds); seed++) {
    const cpuAtStart = process.cpuUsage();
    results.push(await checkFixture(fixture, seed));
    const { user, system } = process.cpuUsage(cpuAtStart);
    cpuTimesMs.push((user + system) / 1000);
  }
  const isPass = results.every(({ outcome }) => outcome.kind === 'passed');
  const stepCounts = results.map(({ outcome }) => (outcome.kind === 'failed' ? outcome.failure.steps.length : 0));
  printRow(
    results.every(isAsExpected) && findMedian(cpuTimesMs) <= (isPass ? MEDIAN_PASS_CPU_MAX_MS : MEDIAN_CPU_MAX_MS),
    fixture.name,
    `${results.filter(isAsExpected).length} of ${results.length}`,
    `${(findMedian(cpuTimesMs) / 1000).toFixed(1)} s`,
    `${findMedian(stepCounts)} steps`,
    [...new Set(results.map(summarizeResult))].join(', '),
  );
}

async function measureBugs(): Promise<void> {
  for (const bug of BUGS.filter(isChosen)) await measureBug(bug, (result) => isBugFound(bug, result));
  for (const deviation of DEVIATIONS.filter(isChosen)) {
    await measureBug(deviation, (result) => hasExpectedNote(deviation, result));
  }
}

async function measureSolutions(): Promise<void> {
  for (const solution of SOLUTIONS.filter(isChosen)) {
    let runs = 0;
    let seed = 0;
    let result: LabResult;
    do {
      result = await checkFixture(solution, ++seed);
      for (const stage of result.passed) runs += stage.runs;
    } while (result.outcome.kind === 'passed' && runs < Number(values.runs));
    printRow(
      result.outcome.kind === 'passed',
      solution.name,
      `${runs} runs`,
      `seeds 1 to ${seed}`,
      summarizeResult(result),
    );
  }
}

async function measureMutants(): Promise<void> {
  for (const mutant of createMutants().filter(isChosen)) {
    const result = await checkFixture(mutant, 1);
    const verdict = SURVIVORS.find(({ mutants }) => mutants.includes(mutant.name))?.verdict;
    // A mutant listed in `SURVIVORS` is a correct solution. If such a mutant fails, either the lab has raised a false
    // alarm or the mutant should not be on that list.
    const isAsExpected = (result.outcome.kind === 'passed') === (verdict !== undefined);
    printRow(isAsExpected, mutant.name, summarizeResult(result), verdict ?? 'must fail');
  }
}

/** Goes through the whole matrix with one seed before it takes the next, so that a miss shows early. */
async function measureShapes(): Promise<void> {
  const bugSeedCount = Number(values.seeds);
  for (let seed = Number(values['first-seed']); seed <= SHAPE_SEEDS_FACTOR * bugSeedCount; seed++) {
    const measure = async (fixture: Fixture, isAsExpected: (result: LabResult) => boolean): Promise<void> => {
      const cpuAtStart = process.cpuUsage();
      const result = await checkFixture(fixture, seed, true);
      const { user, system } = process.cpuUsage(cpuAtStart);
      const cpuText = `${((user + system) / 1e6).toFixed(1)} s`;
      printRow(isAsExpected(result), fixture.name, `seed ${seed}`, cpuText, summarizeResult(result));
    };
    for (const shape of SHAPES.filter(isChosen)) {
      await measure(shape, ({ outcome, notes }) => outcome.kind === 'passed' && notes.length === 0);
    }
    for (const bug of seed <= bugSeedCount ? SHAPE_BUGS.filter(isChosen) : []) {
      await measure(bug, (result) =>
        HARMLESS_BUGS.has(bug.name) ? result.outcome.kind === 'passed' : isBugFound(bug, result),
      );
    }
  }
}

async function measureLive(): Promise<void> {
  const seed = Number(values['first-seed']);
  for (const fixture of [...SOLUTIONS, ...SHAPES, ...LIVE_BUGS].filter(isChosen)) {
    const isWrong = LIVE_BUGS.includes(fixture);
    await withCluster(fixture, async (cluster) => {
      const error = await runRandomFaults(cluster, seed, isWrong ? 2000 : 30).then(() => '', String);
      const { stepCount, committedCount, violation } = cluster.view;
      const counts = `${stepCount} steps, ${committedCount} commands`;
      printRow(isWrong ? violation !== undefined : error === '', fixture.name, counts, error);
    });
  }
}

/**
 * The dashboard writes two commands per second, and a usual leader sends 20 heartbeats. One node restarts each minute.
 */
async function measureHour(): Promise<void> {
  const fixture: Fixture = { name: 'reference', edits: [["'heartbeat', 50", "'heartbeat', 2"]] };
  await withCluster(fixture, async (cluster) => {
    for (let minute = 1; minute <= 60; minute++) {
      const startMs = performance.now();
      const id = 1 + (minute % 5);
      cluster.act('crash', id);
      await commitCommands(cluster, 120 * minute - 100, 8);
      cluster.act('restart', id);
      await commitCommands(cluster, 120 * minute, 8);
      // Each heartbeat is one step of the leader, and two steps for each follower.
      await cluster.waitUntil(({ stepCount }) => stepCount >= minute * 60 * 20 * 9);
      const { stepCount, committedCount } = cluster.view;
      const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
      if (minute % 5 === 0) {
        printRow(true, `minute ${minute}`, `${stepCount} steps, ${committedCount} commands`, `${seconds} s`);
      }
    }
    await cluster.recover();
  });
}

const PARTS = new Map([
  ['bugs', measureBugs],
  ['solutions', measureSolutions],
  ['mutants', measureMutants],
  ['shapes', measureShapes],
  ['live', measureLive],
  ['hour', measureHour],
]);

if (values.help) {
  process.stdout.write(HELP);
} else if (positionals.some((name) => !PARTS.has(name))) {
  process.stderr.write(HELP);
  process.exitCode = 64;
} else {
  for (const [name, measure] of PARTS) if (positionals.length === 0 || positionals.includes(name)) await measure();
}
