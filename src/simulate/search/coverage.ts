/** Builds the messages that report what a simulation did not cover. */
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import { type FaultPlan, RESUME_MARGIN_MS, type SingleFault } from './faults.ts';

/** How far a simulation has got. */
export interface Progress {
  readonly limitMs: number;
  readonly elapsedMs: number;
  /** The planned faults, or undefined if no run has finished yet. */
  readonly plannedFaults: readonly FaultPlan[] | undefined;
  readonly randomRunCount: number;
  /** The number of finished runs, without the initial ones. */
  readonly triedCount: number;
  /** Whether the simulation was still loading a module. */
  readonly isLoading: boolean;
  /** The events of the last run. */
  readonly traceLines: readonly string[];
}

/** The number of initial runs, which discover the fault points. */
const INITIAL_RUNS = 3;
/** The real time that each kind of run takes, roughly, compared to a run with a single fault. */
const RUN_COSTS: Readonly<Record<FaultPlan['kind'], number>> = {
  none: 1,
  single: 1,
  requestFailure: 1,
  longPause: 4,
  random: 3,
};
/** The safety margin of the suggested timeout, in case the machine is busy with other work. */
const SAFETY_FACTOR = 1.5;
/** If no run has finished, the suggested timeout is the elapsed time multiplied by this factor. */
const FALLBACK_FACTOR = 4;
/** If no run has finished, the number of runs is unknown too, so at least the guide's timeout is suggested. */
const FALLBACK_SECONDS_MIN = 60;

/** Creates the error that says what was not covered, how much time the simulation needs, and how to set the timeout. */
export function createIncompleteError(progress: Progress): OxideError {
  const { limitMs, plannedFaults, triedCount, isLoading, traceLines } = progress;
  const pointCount = plannedFaults?.length;
  const seconds = estimateSeconds(progress);
  const elapsedText = `${limitMs / 1000} s`;
  const advice = `How far a simulation gets depends on the machine. This one stopped after ${elapsedText}, before a test runner would time out.
With simulate({ timeoutMs: ${seconds}_000 }, …) the simulation may run for up to ${seconds} s. Raise the test runner's timeout to match.`;

  let reason: string;
  if (pointCount !== undefined) {
    const triedText = `only ${triedCount} of ${pointCount} fault points were tried`;
    reason = `No failure found, but ${triedText}. Give the test ${seconds} s.`;
  } else if (isLoading) {
    reason = `A module was still loading after ${elapsedText}. Give the test ${seconds} s.`;
  } else {
    const problem = `A run did not finish in time: the test body was still waiting after ${elapsedText}.`;
    reason = `${problem} Is it waiting for a server that never returns? If not, give the test ${seconds} s.`;
  }

  const traceText = pointCount === undefined && traceLines.length > 0 ? `So far:\n\n${traceLines.join('\n')}\n\n` : '';
  return new OxideError('simulation_incomplete', `${reason}\n\n${traceText}${advice}\n`);
}

/** Says what a simulation without a time limit is doing. */
export function describeProgress({
  elapsedMs,
  plannedFaults,
  randomRunCount,
  triedCount,
  isLoading,
}: Progress): string {
  const heading = `simulate() is still running after ${Math.round(elapsedMs / 1000)} s`;
  if (plannedFaults !== undefined) {
    return `${heading}: ${triedCount} of ${plannedFaults.length + randomRunCount} runs with faults have passed.`;
  }
  if (isLoading) return `${heading}: a module is still loading.`;
  return `${heading}: no run has passed yet. Is the test waiting for a server that never returns?`;
}

/** Returns the warning for a simulation whose time ran out after the required faults. */
export function describeUntriedFaults(progress: Progress): string {
  const { plannedFaults = [], randomRunCount, triedCount } = progress;
  const seconds = estimateSeconds(progress);
  const untriedCount = plannedFaults.length + randomRunCount - triedCount;
  const kindsText =
    triedCount < plannedFaults.length ? 'failed requests, long pauses or random faults' : 'random faults';
  const untriedText = `${untriedCount} of its runs with ${kindsText}`;
  const remedy = `Use simulate({ timeoutMs: ${seconds}_000 }, …), and raise the test runner's timeout to match`;
  return `The simulation passed, but its time ran out before ${untriedText} were tried. ${remedy}`;
}

/** Returns the warning for an error of the test during a long pause, which no shorter pause could confirm or refute. */
export function describeEarlyCheck(error: unknown): string {
  const problem = 'a check that failed while a process was still paused was not counted';
  const remedy = 'Call "await settle()" and let the processes finish before the test checks their work';
  return `The simulation passed, but ${problem}. ${remedy}. The error was: ${getErrorMessage(error)}`;
}

/** Estimates the timeout that is enough for all runs. */
function estimateSeconds(progress: Progress): number {
  // Code that computes without waiting delays the timer, so more time than the limit may have passed.
  const elapsedMs = Math.max(progress.limitMs, progress.elapsedMs);
  const seconds = 5 * Math.ceil((estimateTimeFactor(progress) * elapsedMs) / 5000);
  return progress.plannedFaults === undefined ? Math.max(seconds, FALLBACK_SECONDS_MIN) : seconds;
}

/** Estimates how many times longer than the finished runs all runs will take. */
function estimateTimeFactor({ plannedFaults, randomRunCount, triedCount }: Progress): number {
  if (plannedFaults === undefined) return FALLBACK_FACTOR;

  const plannedCosts = plannedFaults.map(({ kind }) => RUN_COSTS[kind]);
  const costs = [...plannedCosts, ...Array.from({ length: randomRunCount }, () => RUN_COSTS.random)];
  const sumCosts = (count: number): number => costs.slice(0, count).reduce((sum, cost) => sum + cost, INITIAL_RUNS);
  return (SAFETY_FACTOR * sumCosts(costs.length)) / sumCosts(triedCount);
}

/** Finds the places in the code at which the test was too short for any process to be paused until its lock expired. */
export class LockCoverage {
  readonly #missingMsByPlace: Map<string, number> = new Map();

  /** @param unfinishedFaultMs see `RunResult` */
  record(fault: SingleFault, unfinishedFaultMs: number | undefined): void {
    const { faultKind, place, durationMs, fallbackDurationsMs } = fault;
    const isPauseOfHolder = faultKind === 'freeze' && fallbackDurationsMs.length > 0;
    if (!isPauseOfHolder) return;

    const key = `${place} ${durationMs}`;
    const missingMs = unfinishedFaultMs === undefined ? 0 : durationMs - unfinishedFaultMs + RESUME_MARGIN_MS;
    this.#missingMsByPlace.set(key, Math.min(missingMs, this.#missingMsByPlace.get(key) ?? Infinity));
  }

  warnIfTestIsTooShort(): void {
    const seconds = Math.ceil(Math.max(0, ...this.#missingMsByPlace.values()) / 1000);
    if (seconds === 0) return;
    const problem = 'the test ended before the lock of a paused process could expire and be taken over';
    const remedy = `Let the test run ${seconds} s longer in virtual time, before any settle(), or use a shorter ttlMs`;
    const note = 'A claim or a counter with ttlMs counts as a lock too';
    process.emitWarning(`The simulation passed, but ${problem}. ${note}. ${remedy}`);
  }
}

export function warnOfMissedCode(observation: string): void {
  process.emitWarning(`The simulation passed, but ${observation}. A process gets faults only where it waits.
Code that the test calls runs as the test, without faults. Pass callbacks through service() or an EventEmitter`);
}

/** Returns the warning for a test that has passed without waiting for these processes. */
export function describeAbandonedProcesses(names: readonly string[]): string {
  const problem = `the test body returned before ${names.join(' and ')} could finish anything`;
  const remedy = 'Wait for a process with "await spawn(…).done", or let a server run with "await sleep(…)"';
  return `The simulation passed, but ${problem}, so their code was not tested. ${remedy}`;
}
