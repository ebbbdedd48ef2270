/** Tests that shrinking finds the shortest list of faults that still causes the same failure. */
import { describe, expect, it } from 'vitest';
import type { RunFailure, RunOptions, RunResult } from '../../../src/sim/fuzz/report.ts';
import { shrink } from '../../../src/sim/fuzz/shrink.ts';

const STEPS = 40;

/** Creates a system that violates `invariant` when all of these faults are injected. */
function createFailingSystem(
  needed: readonly number[],
  other: readonly number[] = [],
): (options: RunOptions) => RunResult {
  return ({ seed, omit }) => {
    const done = Array.from({ length: STEPS }, (_, number) => number).filter(
      (number) => omit?.has(number) !== true,
    );
    const script = done.map((number) => ({ number, atMs: number, text: `fault ${number}` }));
    const report = {
      profile: 'core',
      seed,
      simulatedMs: 1,
      events: 1,
      hash: '',
      operations: { ok: 1, failed: 0, unknown: 0 },
      faults: {},
      paths: [],
      isVacuous: false,
    } as const;
    const fails = (numbers: readonly number[]): boolean => numbers.every((number) => done.includes(number));
    const failure = (invariant: string): RunFailure => ({
      invariant,
      message: '',
      atMs: 1,
      event: 1,
      script,
    });
    if (fails(needed)) return { report, failure: failure('wanted') };
    return { report, failure: other.length > 0 && fails(other) ? failure('another') : undefined };
  };
}

function shrinkScript(
  needed: readonly number[],
  other?: readonly number[],
  runsMax = 1000,
): readonly number[] {
  const run = createFailingSystem(needed, other);
  const { failure } = run({ seed: 1 });
  if (failure === undefined) throw new Error('the whole script fails');
  const shrunk = shrink(run, { seed: 1 }, failure, runsMax);
  const again = run({ seed: 1, omit: new Set(shrunk.omit) });
  expect(again.failure, 'what is told to be left out shows the same failure').toEqual(shrunk.failure);
  return shrunk.failure.script.map((step) => step.number);
}

describe('shrink()', () => {
  it('finds a single cause, and several that are far apart', () => {
    expect(shrinkScript([17])).toEqual([17]);
    expect(shrinkScript([0, 20, 39])).toEqual([0, 20, 39]);
  });

  it('returns an empty script when no fault is needed', () => {
    expect(shrinkScript([])).toEqual([]);
  });

  it('does not switch to a different violation', () => {
    expect(shrinkScript([3, 30], [5])).toEqual([3, 30]);
  });

  it('returns the best result so far when it reaches the limit on runs', () => {
    const run = createFailingSystem([3, 30]);
    const { failure } = run({ seed: 1 });
    if (failure === undefined) throw new Error('the whole script fails');
    const shrunk = shrink(run, { seed: 1 }, failure, 3);
    expect(shrunk.runCount).toBe(3);
    expect(shrunk.failure.script.length).toBeGreaterThan(2);
  });
});
