/** Tests the simulator that runs complete nodes, not only their Raft cores. `npm run sim:gate` runs more seeds. */

import { describe, expect, test } from 'vitest';
import type { RunResult } from '../../../src/sim/fuzz/report.ts';
import { simulate } from '../../../src/sim/fuzz/run-seeds.ts';

function runSeed(seed: number, omittedFaults: readonly number[] = []): RunResult {
  return simulate('full', { seed, omittedFaults: new Set(omittedFaults) });
}

/** This seed gives a short run with many kinds of faults. */
const SEED = 21;

describe('a run', () => {
  const baseline = runSeed(SEED);

  test('makes enough progress to test something, and passes', () => {
    expect(baseline.report.isVacuous).toBe(false);
    expect(baseline.failure).toBeUndefined();
  });

  test('is determined by its seed', () => {
    expect(runSeed(SEED)).toEqual(baseline);
    expect(runSeed(11).report.hash).not.toBe(baseline.report.hash);
  });

  test('has the same result with and without a trace', () => {
    const lines: string[] = [];
    const traced = simulate('full', { seed: SEED, trace: (line) => void lines.push(line) });
    expect(traced).toEqual(baseline);
    expect(lines.length).toBeGreaterThan(100);
  });

  test('injects no faults if all of them are omitted', () => {
    expect(Object.values(baseline.report.faults).reduce((sum, count) => sum + count, 0)).toBeGreaterThan(5);
    const faultlessRun = runSeed(
      SEED,
      Array.from({ length: 1000 }, (_, i) => i + 1),
    );
    expect(faultlessRun.report.faults).toEqual({});
    expect(faultlessRun.failure).toBeUndefined();
  });
});

describe('a run detects nodes that', () => {
  test.each(['truncates-on-every-append', 'commits-without-majority'])('have the injected bug %s', (mutantName) => {
    const hasFailed = Array.from({ length: 40 }, (_, i) => i + 2).some(
      (seed) => simulate('full', { seed, mutantName }).failure !== undefined,
    );
    expect(hasFailed).toBe(true);
  });

  test('have an injected bug, and reports the faults that led to the violation', () => {
    const { failure } = simulate('full', { seed: 1, mutantName: 'commits-without-majority' });
    expect(failure).toMatchObject({ invariant: expect.stringMatching(/^[a-z]+/), atMs: expect.any(Number) });
    const numbers = (failure?.script ?? []).map(({ number }) => number);
    expect(numbers).toEqual(numbers.toSorted((a, b) => a - b));
  });
});
