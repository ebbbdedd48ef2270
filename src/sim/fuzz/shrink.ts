/**
 * Shrinks a failing run by omitting faults as long as the same invariant is violated. The algorithm is ddmin (Zeller and
 * Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002). Each fault has its own random number generator, so
 * omitting one does not change the others.
 */
import type { RunFailure, RunOptions, RunResult } from './report.ts';

/** The shortest failing run that was found. */
export interface ShrinkResult {
  /** The numbers of the faults to omit, sorted. */
  readonly omittedFaults: readonly number[];
  readonly failure: RunFailure;
  /** The number of runs that shrinking took. */
  readonly runCount: number;
}

/** Shrinks the run that failed with `options`, using at most `runsMax` further runs. */
export function shrink(
  run: (options: RunOptions) => RunResult,
  options: RunOptions,
  originalFailure: RunFailure,
  runsMax: number,
): ShrinkResult {
  let shortestFailure = originalFailure;
  let runCount = 0;
  const faultNumbers = originalFailure.script.map((fault) => fault.number);
  let keptFaults: readonly number[] = faultNumbers;
  const listOmitted = (numbers: readonly number[]): readonly number[] => [
    ...(options.omittedFaults ?? []),
    ...faultNumbers.filter((number) => !numbers.includes(number)),
  ];
  const tryWithFaults = (numbers: readonly number[]): boolean => {
    if (runCount >= runsMax) return false;
    runCount += 1;
    const { failure } = run({ ...options, omittedFaults: new Set(listOmitted(numbers)) });
    if (failure?.invariant !== originalFailure.invariant) return false;
    shortestFailure = failure;
    keptFaults = numbers;
    return true;
  };
  let chunkCount = 2;
  const canContinue = (): boolean => keptFaults.length > 0 && runCount < runsMax;
  while (canContinue()) {
    const chunkSize = Math.ceil(keptFaults.length / chunkCount);
    const before = keptFaults;
    let isShorter = false;
    for (let start = 0; start < before.length && !isShorter; start += chunkSize)
      isShorter = tryWithFaults([...before.slice(0, start), ...before.slice(start + chunkSize)]);
    if (isShorter) chunkCount = Math.max(2, chunkCount - 1);
    else if (chunkSize === 1) break;
    else chunkCount = Math.min(before.length, chunkCount * 2);
  }
  return { omittedFaults: listOmitted(keptFaults).toSorted((a, b) => a - b), failure: shortestFailure, runCount };
}
