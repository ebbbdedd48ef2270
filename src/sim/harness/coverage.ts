/** Builds the messages that report what a simulation did not cover. */
import { OxideError } from '../../lib/errors.ts';

/** How far a simulation got before its time ran out. */
interface Progress {
  readonly elapsedMs: number;
  readonly triedPointCount: number;
  /** The number of fault points, or undefined if no run has finished yet. */
  readonly pointCount: number | undefined;
  /** Whether the simulation was still loading a module. */
  readonly isLoading: boolean;
  /** The events of the last run. */
  readonly traceLines: readonly string[];
}

/** The number of initial runs, which discover the fault points. */
const INITIAL_RUNS = 3;
/** The safety margin of the suggested timeout, in case the machine is busy with other work. */
const SAFETY_FACTOR = 1.5;
/** If no run has finished, the suggested timeout is the elapsed time multiplied by this factor. */
const FALLBACK_FACTOR = 4;

/** Creates the error that says what was not covered, how much time the simulation needs, and how to set the timeout. */
export function createIncompleteError({
  elapsedMs,
  triedPointCount,
  pointCount,
  isLoading,
  traceLines,
}: Progress): OxideError {
  const factor =
    pointCount === undefined
      ? FALLBACK_FACTOR
      : (SAFETY_FACTOR * (pointCount + INITIAL_RUNS)) / (triedPointCount + INITIAL_RUNS);
  const seconds = 5 * Math.ceil((factor * elapsedMs) / 5000);
  const elapsedText = `${elapsedMs / 1000} s`;
  const advice = `How far a simulation gets depends on the machine. This one stopped after ${elapsedText}, before a test runner would time out.
With simulate({ timeoutMs: ${seconds}_000 }, …) the simulation may run for up to ${seconds} s. Raise the test runner's timeout to match.`;
  const reason =
    pointCount !== undefined
      ? `No failure found, but only ${triedPointCount} of ${pointCount} fault points were tried. Give the test ${seconds} s.`
      : isLoading
        ? `A module was still loading after ${elapsedText}. Give the test ${seconds} s.`
        : `A run did not finish in time: the test body was still waiting after ${elapsedText}. Is it waiting for a server that never returns? If not, give the test ${seconds} s.`;
  const traceText = pointCount === undefined && traceLines.length > 0 ? `So far:\n\n${traceLines.join('\n')}\n\n` : '';
  return new OxideError('simulation_incomplete', `${reason}\n\n${traceText}${advice}\n`);
}

export function warnOfMissedCode(observation: string): void {
  process.emitWarning(`The simulation passed, but ${observation}. A process gets faults only where it waits.
Code that the test calls runs as the test, without faults. Pass callbacks through service() or an EventEmitter`);
}

/** Returns the warning for a test that has passed without waiting for these processes. */
export function describeAbandonedProcesses(names: readonly string[]): string {
  return `The simulation passed, but the test body returned before ${names.join(' and ')} could finish anything, so their code was not tested. Wait for a process with "await spawn(…).done", or let a server run with "await sleep(…)"`;
}
