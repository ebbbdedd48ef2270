/** Formats the progress and the results of a fuzz run, as text and as JSON. */

import { formatCount } from '../../lib/units.ts';
import { OPERATOR_PATH } from '../../sim/fuzz/mistakes.ts';
import { LOSS_PATH, OUTAGE_PATH } from '../../sim/fuzz/outage.ts';
import type { ProfileName } from '../../sim/fuzz/report.ts';
import type { SeedRange } from '../../sim/fuzz/seeds.ts';
import type { ShrinkResult } from '../../sim/fuzz/shrink.ts';
import { ADVERSITY_PATH } from '../../sim/fuzz/steady.ts';
import type { SeedFailure, Totals } from '../../sim/fuzz/totals.ts';

/** At most this many seeds are listed in a summary. */
const LISTED_SEEDS_MAX = 12;

export interface FuzzRun {
  readonly profile: ProfileName;
  readonly seeds: readonly SeedRange[];
  /** The name of the mutant (a variant of the code with one safety rule disabled) that `--broken` selects, if any. */
  readonly mutantName: string | undefined;
  /** The numbers of the faults that `--omit` removes from the run's fault schedule. */
  readonly omittedFaults: ReadonlySet<number>;
  readonly threadCount: number;
  /** Every Nth seed is run twice, to check that the simulation is deterministic. 0 disables this check. */
  readonly rerunEvery: number;
}

export function formatProgress(totals: Totals, seedCount: number, elapsedMs: number): string {
  const fraction = totals.seeds / seedCount;
  const filledCells = Math.round(fraction * 24);
  const remainingSeconds = Math.round((elapsedMs / 1000) * (1 / Math.max(fraction, 1e-9) - 1));
  const bar = '█'.repeat(filledCells).padEnd(24, '░');
  const failuresText = totals.failures.length === 0 ? '' : `, ${totals.failures.length} failed`;
  return `${bar} ${totals.seeds} of ${seedCount} seeds, ${remainingSeconds} s left${failuresText}`;
}

export function describeTotals(
  profile: ProfileName,
  totals: Totals,
  seconds: number,
  threadCount: number,
): readonly string[] {
  const seedsPerMinute = Math.round((totals.seeds / seconds) * 60);
  const hours = totals.simulatedMs / 3_600_000;
  const speedup = Math.round(totals.simulatedMs / 1000 / seconds / threadCount);
  const vacuousPercent = ((100 * totals.vacuous) / Math.max(1, totals.seeds)).toFixed(1);

  const rateText = `${formatCount(totals.seeds, 'seed')} in ${seconds.toFixed(1)} s (${seedsPerMinute} a minute)`;
  const threadsText = threadCount === 1 ? '1 thread' : `each of ${threadCount} threads`;
  const lines = [
    `${profile}: ${rateText}, ${hours.toFixed(2)} simulated hours, ${speedup} × real time on ${threadsText}`,
    `  events      ${totals.events}`,
    `  operations  ${totals.ok} ok, ${totals.failed} failed, ${totals.unknown} unknown`,
    // The faults are sorted by name, so that two reports can be compared line by line.
    `  faults      ${formatCounts([...totals.faults].toSorted(([a], [b]) => (a < b ? -1 : 1)))}`,
    `  rare paths  ${totals.paths.size} reached; least often: ${formatRarest(totals.paths)}`,
    `  paused      ${formatCount(totals.pausedReadCount, 'read')} continued in a later turn`,
    `  run twice   ${formatCount(totals.rerunSeedCount, 'seed')}, compared event by event`,
    `  vacuous     ${formatCount(totals.vacuous, 'seed')} (${vacuousPercent} %) made too little progress to test anything`,
  ];

  const prefixes = { 'lost logs': LOSS_PATH, outages: OUTAGE_PATH, adversity: ADVERSITY_PATH, operator: OPERATOR_PATH };
  for (const [label, prefix] of Object.entries(prefixes)) {
    const paths = [...totals.paths].filter(([path]) => path.startsWith(prefix)).toSorted((a, b) => b[1] - a[1]);
    for (const [path, count] of paths) {
      lines.push(`  ${label.padEnd(12)}${formatCount(count, 'seed')}: ${path.slice(prefix.length)}`);
    }
  }

  const failedSeeds = totals.failures.slice(0, LISTED_SEEDS_MAX).map(({ seed }) => seed);
  if (failedSeeds.length > 0) {
    lines.push(`  ${formatCount(totals.failures.length, 'seed')} found a violation: ${failedSeeds.join(' ')}`);
  } else if (totals.vacuous < totals.seeds) {
    lines.push('  every invariant held');
  }
  return lines;
}

/** Describes the violation, the shortest script that reproduces it, and the command that repeats the run. */
export function describeFailure(
  seedFailure: SeedFailure,
  shrinkResult: ShrinkResult | undefined,
  fuzzRun: FuzzRun,
): readonly string[] {
  const { seed, failure } = seedFailure;
  const { invariant, message, atMs, event, script } = shrinkResult?.failure ?? failure;
  const omittedFaults = shrinkResult?.omittedFaults ?? [...fuzzRun.omittedFaults];
  const lines = [
    '',
    `Seed ${seed} violates ${invariant}`,
    `  ${message}`,
    `  at ${(atMs / 1000).toFixed(3)} s, event ${event}`,
  ];

  const shrinkText =
    shrinkResult === undefined
      ? ''
      : `, shrunk from ${failure.script.length} in ${formatCount(shrinkResult.runCount, 'run')}`;
  lines.push(`Script (${formatCount(script.length, 'fault')}${shrinkText}):`);
  for (const step of script) lines.push(`  ${(step.atMs / 1000).toFixed(3).padStart(9)} s  ${step.text}`);

  const options = [
    `--profile ${fuzzRun.profile}`,
    ...(fuzzRun.mutantName === undefined ? [] : [`--broken ${fuzzRun.mutantName}`]),
    ...(omittedFaults.length === 0 ? [] : [`--omit ${omittedFaults.join(',')}`]),
  ];
  lines.push(`To reproduce: oxide-kv sim --seed ${seed} ${options.join(' ')} --trace`);
  return lines;
}

export function convertTotalsToJson(totals: Totals): Readonly<Record<string, unknown>> {
  return {
    seedsRun: totals.seeds,
    clusterHours: totals.simulatedMs / 3_600_000,
    events: totals.events,
    operations: { ok: totals.ok, failed: totals.failed, unknown: totals.unknown },
    faults: [...totals.faults],
    paths: [...totals.paths],
    seedsRunTwice: totals.rerunSeedCount,
    pausedReads: totals.pausedReadCount,
    vacuous: totals.vacuous,
    failures: totals.failures,
  };
}

function formatCounts(counts: readonly (readonly [name: string, count: number])[]): string {
  return counts.map(([name, count]) => `${name} ${count}`).join(', ') || 'none';
}

function formatRarest(counts: ReadonlyMap<string, number>): string {
  const sorted = [...counts].toSorted((a, b) => a[1] - b[1] || (a[0] < b[0] ? -1 : 1));
  return formatCounts(sorted.slice(0, 3));
}
