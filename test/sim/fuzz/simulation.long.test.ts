/** Whole nodes in virtual time. Most seeds are in the corpus. */
import { describe, expect, test } from 'vitest';
import { breaker } from '../../../src/sim/mutants/index.ts';
import type { RunResult } from '../../../src/sim/fuzz/report.ts';
import { runNodes } from '../../../src/sim/fuzz/simulation.ts';

function run(seed: number, omit: readonly number[] = []): RunResult {
  return runNodes('full')({ seed, omit: new Set(omit) }, breaker);
}

/** A short one, with faults of many kinds. */
const SEED = 14;

describe('a run', () => {
  const sound = run(SEED);

  test('is a function of its seed', () => {
    expect(run(SEED)).toEqual(sound);
    expect(run(11).report.hash).not.toBe(sound.report.hash);
  });

  test('tells the same whether somebody reads its trace or not', () => {
    const lines: string[] = [];
    const traced = runNodes('full')({ seed: SEED, trace: (line) => void lines.push(line) }, breaker);
    expect(traced).toEqual(sound);
    expect(lines.length).toBeGreaterThan(100);
  });

  test('without some of its disturbances has the others at their times', () => {
    expect(Object.values(sound.report.faults).reduce((sum, count) => sum + count, 0)).toBeGreaterThan(5);
    const none = run(
      SEED,
      Array.from({ length: 1000 }, (_, i) => i + 1),
    );
    expect(none.report.faults).toEqual({});
    expect(none.failure).toBeUndefined();
  });
});

describe('a run finds out when nodes', () => {
  test.each(['cuts-on-every-append', 'commits-one-short'])('follow the broken rule %s', (broken) => {
    const failed = Array.from({ length: 40 }, (_, i) => i + 2).some(
      (seed) => runNodes('full')({ seed, broken }, breaker).failure !== undefined,
    );
    expect(failed).toBe(true);
  });

  test('do so, and tells which disturbances led there', () => {
    const { failure } = runNodes('full')({ seed: 1, broken: 'commits-one-short' }, breaker);
    expect(failure).toMatchObject({ invariant: expect.stringMatching(/^[a-z]+/), atMs: expect.any(Number) });
    const numbers = (failure?.script ?? []).map(({ number }) => number);
    expect(numbers).toEqual(numbers.toSorted((a, b) => a - b));
  });
});
