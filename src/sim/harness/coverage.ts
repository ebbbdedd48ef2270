/** Reports what a simulation has not covered. Running out of time is the only result that depends on the speed of the machine. */
import { OxideError } from '../../lib/errors.ts';

/** How far a simulation got before its time ran out. */
interface Progress {
  readonly spentMs: number;
  readonly tried: number;
  /** The number of fault injection points, or undefined if no run has ended. */
  readonly places: number | undefined;
  /** Whether the simulation was still loading a module. */
  readonly isLoading: boolean;
  /** The events of the last run. */
  readonly lines: readonly string[];
}

/** The number of initial runs, which discover the fault injection points. */
const INITIAL_RUNS = 3;
/** The safety margin of the suggested timeout, since the machine has other work too. */
const SAFETY_FACTOR = 1.5;
/** The factor by which to suggest raising the timeout if not even one run has ended. */
const FALLBACK_FACTOR = 4;

/** Creates the error that says what was not covered, how much time the simulation needs, and how to set the timeout. */
export function createIncompleteError({ spentMs, tried, places, isLoading, lines }: Progress): OxideError {
  const factor =
    places === undefined
      ? FALLBACK_FACTOR
      : (SAFETY_FACTOR * (places + INITIAL_RUNS)) / (tried + INITIAL_RUNS);
  const seconds = 5 * Math.ceil((factor * spentMs) / 5000);
  const spent = `${spentMs / 1000} s`;
  const advice = `How far a simulation gets depends on the machine. This one stopped after ${spent}, before a test runner would time out.
With simulate({ timeoutMs: ${seconds}_000 }, …) it may take up to that long. Raise the test runner's timeout to match.`;
  const why =
    places !== undefined
      ? `No fault found, but only ${tried} of ${places} fault points were tried. Give the test ${seconds} s.`
      : isLoading
        ? `A module was still loading after ${spent}. Give the test ${seconds} s.`
        : `A run does not end in time: its test still waits after ${spent}. Does it wait for a server that never returns? If not, give the test ${seconds} s.`;
  const log = places === undefined && lines.length > 0 ? `So far:\n\n${lines.join('\n')}\n\n` : '';
  return new OxideError('simulation_incomplete', `${why}\n\n${log}${advice}\n`);
}

/** Returns the warning for a test that has passed without waiting for these processes. */
export function describeAbandoned(names: readonly string[]): string {
  return `A simulation passes, but its test ends before ${names.join(' and ')} could finish anything, so that code was not tested. Wait for a process with "await spawn(…).done", or let a server run with "await sleep(…)"`;
}
