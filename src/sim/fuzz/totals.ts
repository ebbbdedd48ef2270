/** Adds up the reports of many runs. Totals are plain data, so that worker threads can send them to the main thread. */

import type { RunFailure, RunResult } from './report.ts';

/**
 * `ok`, `failed` and `unknown` count client operations by outcome. `vacuous` counts the seeds whose run made too little
 * progress to test anything. `rerunSeedCount` counts the seeds that were run twice to check determinism.
 */
const COUNTER_NAMES = [
  'seeds',
  'simulatedMs',
  'events',
  'ok',
  'failed',
  'unknown',
  'pausedReadCount',
  'vacuous',
  'rerunSeedCount',
] as const;

export interface Totals extends Readonly<Record<(typeof COUNTER_NAMES)[number], number>> {
  /** How often each kind of fault happened. */
  readonly faults: ReadonlyMap<string, number>;
  /** For each rarely executed code path, the number of seeds that reached it. */
  readonly paths: ReadonlyMap<string, number>;
  readonly failures: readonly SeedFailure[];
}

export interface SeedFailure {
  readonly seed: number;
  readonly failure: RunFailure;
}

/** The maximum number of failures to keep. Those with the lowest seeds are kept. */
const FAILURES_MAX = 100;

export const EMPTY_TOTALS: Totals = {
  seeds: 0,
  simulatedMs: 0,
  events: 0,
  ok: 0,
  failed: 0,
  unknown: 0,
  pausedReadCount: 0,
  vacuous: 0,
  rerunSeedCount: 0,
  faults: new Map(),
  paths: new Map(),
  failures: [],
};

/** Returns the totals of a single run. */
export function createTotals(result: RunResult, wasRerun: boolean): Totals {
  const { report, failure } = result;
  return {
    seeds: 1,
    simulatedMs: report.simulatedMs,
    events: report.events,
    ...report.operations,
    pausedReadCount: report.pausedReadCount,
    vacuous: report.isVacuous ? 1 : 0,
    rerunSeedCount: wasRerun ? 1 : 0,
    faults: new Map(Object.entries(report.faults)),
    paths: new Map(report.paths.map((name) => [name, 1])),
    failures: failure === undefined ? [] : [{ seed: report.seed, failure }],
  };
}

export function addTotals(a: Totals, b: Totals): Totals {
  let sum: Totals = {
    ...a,
    faults: addCounts(a.faults, b.faults),
    paths: addCounts(a.paths, b.paths),
    failures: [...a.failures, ...b.failures].toSorted((x, y) => x.seed - y.seed).slice(0, FAILURES_MAX),
  };
  for (const name of COUNTER_NAMES) sum = { ...sum, [name]: a[name] + b[name] };
  return sum;
}

function addCounts(a: ReadonlyMap<string, number>, b: ReadonlyMap<string, number>): ReadonlyMap<string, number> {
  const sum = new Map(a);
  for (const [name, count] of b) sum.set(name, (sum.get(name) ?? 0) + count);
  return sum;
}
