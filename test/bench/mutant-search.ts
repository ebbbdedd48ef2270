/**
 * Checks that the simulator catches each mutant. A mutant is a deliberate bug in the Raft core or in the node code
 * around it (src/node/safety-hooks.ts). Simulations run with one seed after another until a check fails. If the
 * simulator missed a mutant, a simulation that passes would prove nothing.
 */

import { cpus } from 'node:os';
import { chooseProfiles } from '../../src/sim/fuzz/mutant-profiles.ts';
import type { ProfileName } from '../../src/sim/fuzz/report.ts';
import { shrinkFailure, simulate } from '../../src/sim/fuzz/run-seeds.ts';

/** The effort that it took to catch one mutant. */
export interface CaughtMutant {
  readonly name: string;
  readonly profile: ProfileName;
  readonly invariant: string;
  readonly seedCount: number;
  readonly cpuSeconds: number;
  /** The shortest fault script that was found, without the times of its steps. */
  readonly script: readonly string[];
}

/** The maximum number of runs that are spent on shrinking one script. */
const SHRINK_RUNS_MAX: Readonly<Record<'core' | 'nodes', number>> = { core: 60, nodes: 12 };

/**
 * Runs seeds from 1 up, with `budgetSeconds` of processor time for each profile. Returns undefined if the mutant
 * survives.
 */
export function searchMutant(name: string, budgetSeconds: number): CaughtMutant | undefined {
  let seedCount = 0;
  const start = process.cpuUsage();
  for (const profile of chooseProfiles(name)) {
    const profileStart = process.cpuUsage();
    for (let seed = 1; cpuSecondsSince(profileStart) < budgetSeconds; seed++) {
      seedCount += 1;
      const { failure } = simulate(profile, { seed, mutantName: name });
      if (failure === undefined) continue;
      const cpuSeconds = cpuSecondsSince(start);
      const runsMax = SHRINK_RUNS_MAX[profile === 'core' || profile === 'log' ? 'core' : 'nodes'];
      const shrunk = shrinkFailure(profile, { seed, mutantName: name }, failure, runsMax);
      const script = shrunk.failure.script.map((step) => step.text);
      return { name, profile, invariant: failure.invariant, seedCount, cpuSeconds, script };
    }
  }
  return undefined;
}

function cpuSecondsSince(start: NodeJS.CpuUsage): number {
  const { user, system } = process.cpuUsage(start);
  return (user + system) / 1_000_000;
}

export interface SearchResult {
  readonly machine: string;
  readonly budgetSeconds: number;
  readonly caught: readonly CaughtMutant[];
  readonly missed: readonly string[];
  readonly medianCpuSeconds: number;
  readonly worstCpuSeconds: number;
}

/** Searches for the mutants one after the other, and prints a table as it goes. */
export function searchMutants(
  names: readonly string[],
  budgetSeconds: number,
  print: (line: string) => void,
): SearchResult {
  const machine = `${cpus()[0]?.model ?? 'unknown'}, node ${process.version}`;
  print(`One thread of ${machine}; at most ${budgetSeconds} CPU-seconds per profile`);
  print(
    `${'mutant'.padEnd(33)} ${'profile'.padEnd(10)} ${'seeds'.padStart(6)} ${'CPU-s'.padStart(8)}  ${'caught by'.padEnd(28)} shortest script found`,
  );
  const caught: CaughtMutant[] = [];
  for (const name of names) {
    const caughtMutant = searchMutant(name, budgetSeconds);
    if (caughtMutant === undefined) {
      print(`${name.padEnd(33)} NOT CAUGHT`);
      continue;
    }
    caught.push(caughtMutant);
    print(formatRow(caughtMutant));
  }
  const sorted = caught.map(({ cpuSeconds }) => cpuSeconds).toSorted((a, b) => a - b);
  const medianCpuSeconds = sorted[Math.floor(sorted.length / 2)] ?? 0;
  const worstCpuSeconds = sorted.at(-1) ?? 0;
  print(
    `${caught.length} of ${names.length} caught; median ${medianCpuSeconds.toFixed(2)} CPU-seconds, worst ${worstCpuSeconds.toFixed(2)}`,
  );
  const missed = names.filter((name) => caught.every((mutant) => mutant.name !== name));
  return { machine, budgetSeconds, caught, missed, medianCpuSeconds, worstCpuSeconds };
}

function formatRow({ name, profile, seedCount, cpuSeconds, invariant, script }: CaughtMutant): string {
  const cells = [name.padEnd(33), profile.padEnd(10), String(seedCount).padStart(6), cpuSeconds.toFixed(2).padStart(8)];
  return `${cells.join(' ')}  ${invariant.padEnd(28)} ${script.join(', ') || 'no fault needed'}`;
}
