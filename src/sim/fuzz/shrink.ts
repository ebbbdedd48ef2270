/**
 * Shrinks a failing run by omitting faults as long as the same invariant is violated (ddmin, Zeller and Hildebrandt, "Simplifying
 * and Isolating Failure-Inducing Input", 2002). Each fault has a random stream of its own, so omitting one does not change the
 * others.
 */
import type { RunFailure, RunOptions, RunResult } from './report.ts';

/** The shortest failing run that was found. */
export interface ShrinkResult {
  /** The numbers of the faults to omit, sorted. */
  readonly omit: readonly number[];
  readonly failure: RunFailure;
  /** The number of runs that shrinking took. */
  readonly runs: number;
}

/** Shrinks the run that failed with `options`, using at most `runsMax` further runs. */
export function shrink(
  run: (options: RunOptions) => RunResult,
  options: RunOptions,
  failing: RunFailure,
  runsMax: number,
): ShrinkResult {
  let best = failing;
  let runs = 0;
  const faultNumbers = failing.script.map((fault) => fault.number);
  let keptFaults: readonly number[] = faultNumbers;
  const listOmitted = (numbers: readonly number[]): readonly number[] => [
    ...(options.omit ?? []),
    ...faultNumbers.filter((number) => !numbers.includes(number)),
  ];
  const tryWithFaults = (numbers: readonly number[]): boolean => {
    if (runs >= runsMax) return false;
    runs += 1;
    const { failure } = run({ ...options, omit: new Set(listOmitted(numbers)) });
    if (failure?.invariant !== failing.invariant) return false;
    best = failure;
    keptFaults = numbers;
    return true;
  };
  let pieces = 2;
  const canContinue = (): boolean => keptFaults.length > 0 && runs < runsMax;
  while (canContinue()) {
    const size = Math.ceil(keptFaults.length / pieces);
    const before = keptFaults;
    let isShorter = false;
    for (let start = 0; start < before.length && !isShorter; start += size)
      isShorter = tryWithFaults([...before.slice(0, start), ...before.slice(start + size)]);
    if (isShorter) pieces = Math.max(2, pieces - 1);
    else if (size === 1) break;
    else pieces = Math.min(before.length, pieces * 2);
  }
  return { omit: listOmitted(keptFaults).toSorted((a, b) => a - b), failure: best, runs };
}
