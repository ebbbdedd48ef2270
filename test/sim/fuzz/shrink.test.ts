/** Tests that shrinking finds the shortest list of faults that still causes the same failure. */

import { describe, expect, it } from 'vitest';
import type { RunFailure, RunOptions, RunResult } from '../../../src/sim/fuzz/report.ts';
import { shrink } from '../../../src/sim/fuzz/shrink.ts';

const FAULT_COUNT = 40;

/**
 * Creates a system that violates the invariant "target" when all of `neededFaults` are injected. Otherwise it violates
 * another invariant when all of `otherFaults` are injected.
 */
function createFailingSystem(
  neededFaults: readonly number[],
  otherFaults: readonly number[] = [],
): (options: RunOptions) => RunResult {
  return ({ seed, omittedFaults }) => {
    const injectedFaults = Array.from({ length: FAULT_COUNT }, (_, number) => number).filter(
      (number) => omittedFaults?.has(number) !== true,
    );
    const script = injectedFaults.map((number) => ({ number, atMs: number, text: `fault ${number}` }));
    const report = {
      profile: 'core',
      seed,
      simulatedMs: 1,
      events: 1,
      hash: '',
      operations: { ok: 1, failed: 0, unknown: 0 },
      faults: {},
      paths: [],
      pausedReadCount: 0,
      isVacuous: false,
    } as const;
    const areAllInjected = (numbers: readonly number[]): boolean =>
      numbers.every((number) => injectedFaults.includes(number));
    const createFailure = (invariant: string): RunFailure => ({
      invariant,
      message: '',
      atMs: 1,
      event: 1,
      script,
    });
    if (areAllInjected(neededFaults)) return { report, failure: createFailure('target') };
    return {
      report,
      failure: otherFaults.length > 0 && areAllInjected(otherFaults) ? createFailure('another') : undefined,
    };
  };
}

/** Ends at the failure, as a real run does. The failure comes with fault 9, or with fault 15 if fault 9 is omitted. */
function runUntilFailure(options: RunOptions): RunResult {
  const last = options.omittedFaults?.has(9) === true ? 15 : 9;
  const { report, failure } = createFailingSystem([last])(options);
  return { report, failure: failure && { ...failure, script: failure.script.filter((step) => step.number <= last) } };
}

function shrinkAndListFaults(
  neededFaults: readonly number[],
  otherFaults?: readonly number[],
  runsMax = 1000,
): readonly number[] {
  const run = createFailingSystem(neededFaults, otherFaults);
  const { failure } = run({ seed: 1 });
  if (failure === undefined) throw new Error('Expected the run with all faults to fail');
  const shrinkResult = shrink(run, { seed: 1 }, failure, runsMax);
  const replay = run({ seed: 1, omittedFaults: new Set(shrinkResult.omittedFaults) });
  expect(replay.failure, 'a replay without the omitted faults fails in the same way').toEqual(shrinkResult.failure);
  return shrinkResult.failure.script.map((step) => step.number);
}

describe('shrink()', () => {
  it('finds the faults that cause the failure, whether there is one or several that are far apart', () => {
    expect(shrinkAndListFaults([17])).toEqual([17]);
    expect(shrinkAndListFaults([0, 20, 39])).toEqual([0, 20, 39]);
  });

  it('returns no faults if the failure needs none', () => {
    expect(shrinkAndListFaults([])).toEqual([]);
  });

  it('does not switch to a different violation', () => {
    expect(shrinkAndListFaults([3, 30], [5])).toEqual([3, 30]);
  });

  it('also shrinks the later faults that a run meets when it fails later', () => {
    const run = runUntilFailure;
    const { failure } = run({ seed: 1 });
    if (failure === undefined) throw new Error('Expected the run with all faults to fail');
    const shrinkResult = shrink(run, { seed: 1 }, failure, 1000);
    expect(shrinkResult.failure.script).toHaveLength(1);
    expect(run({ seed: 1, omittedFaults: new Set(shrinkResult.omittedFaults) }).failure).toEqual(shrinkResult.failure);
  });

  it('returns the best result so far when it reaches the limit on runs', () => {
    const run = createFailingSystem([3, 30]);
    const { failure } = run({ seed: 1 });
    if (failure === undefined) throw new Error('Expected the run with all faults to fail');
    const shrinkResult = shrink(run, { seed: 1 }, failure, 3);
    expect(shrinkResult.runCount).toBe(3);
    expect(shrinkResult.failure.script.length).toBeGreaterThan(2);
  });
});
