/**
 * Shrinks a failing run by omitting faults as long as the same invariant is violated. The algorithm is ddmin (Zeller
 * and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002). Each fault has its own random number
 * generator, so omitting one does not change the others.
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
  let omittedFaults = [...(options.omittedFaults ?? [])];
  let runCount = 0;

  const tryWithout = (faults: RunFailure['script']): boolean => {
    if (runCount >= runsMax) return false;
    runCount += 1;
    const numbers = [...omittedFaults, ...faults.map((fault) => fault.number)];
    const { failure } = run({ ...options, omittedFaults: new Set(numbers) });
    if (failure?.invariant !== originalFailure.invariant) return false;
    // A run that fails later meets faults that the earlier runs did not reach, so its script may be longer.
    if (failure.script.length >= shortestFailure.script.length) return false;

    shortestFailure = failure;
    omittedFaults = numbers;
    return true;
  };

  let chunkCount = 2;
  const canContinue = (): boolean => shortestFailure.script.length > 0 && runCount < runsMax;
  while (canContinue()) {
    const { script } = shortestFailure;
    const chunkSize = Math.ceil(script.length / chunkCount);
    let isShorter = false;
    for (let start = 0; start < script.length && !isShorter; start += chunkSize) {
      isShorter = tryWithout(script.slice(start, start + chunkSize));
    }

    if (isShorter) chunkCount = Math.max(2, chunkCount - 1);
    else if (chunkSize === 1) break;
    else chunkCount = Math.min(script.length, chunkCount * 2);
  }

  return { omittedFaults: omittedFaults.toSorted((a, b) => a - b), failure: shortestFailure, runCount };
}
