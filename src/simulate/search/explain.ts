/** Explains a failure: finds the fewest faults that lead to it, and lists the events. */
import { types } from 'node:util';
import { getErrorMessage } from '../../lib/errors.ts';
import { isUserFrame } from '../stacks.ts';
import { isAssertionError } from '../process/request-failures.ts';
import type { RunResult } from './run.ts';
import { isServiceError } from '../process/service.ts';

interface RerunContext {
  /** Repeats the run. If `faultNames` is given, only those faults are injected. */
  readonly rerun: (faultNames?: ReadonlySet<string>) => Promise<RunResult>;
  /** The real resources that the run used, with the source lines that opened them (see `RealResources`). */
  readonly resourceLocations: ReadonlySet<string>;
  /**
   * Whether the run has exactly one fault. Such a run is known to pass without the fault, so there is nothing to
   * minimize.
   */
  readonly hasSingleFault: boolean;
}

const REQUEST_FAILURE_NOTE = 'The simulation made a request fail, as an outage of the store would.';
const REQUEST_FAILURE_ADVICE = `If the error only passes that failure on, say so with new Error(…, { cause }), and the run passes.
If the test may assume that every read and write succeeds, use simulate({ requestFailures: false }, …).`;

const SERVICE_HINT =
  'The processes did not use the store. To see their calls of a fake here, wrap the fake in service().';

/** Returns the error of a failed run, extended with the events that led to it. */
export async function explainFailure(
  seed: number,
  failedRun: RunResult,
  { rerun, resourceLocations, hasSingleFault }: RerunContext,
): Promise<unknown> {
  const secondRun = await rerun();
  if (secondRun.log.structureHash !== failedRun.log.structureHash) {
    return appendToError(failedRun.error, describeNondeterminism(seed, failedRun, secondRun, resourceLocations));
  }

  const minimalRun = hasSingleFault ? secondRun : await rerun(await minimizeFaults(failedRun, rerun));
  // The rerun can pass if the failure depended on global state that earlier runs left behind.
  if (!minimalRun.hasFailed) {
    return appendToError(failedRun.error, describeNondeterminism(seed, failedRun, minimalRun, resourceLocations));
  }

  const { error, atMs, failureTrace, injectedFaults } = minimalRun;
  const seconds = (atMs / 1000).toFixed(3);
  const count = injectedFaults.size;
  const total = failedRun.injectedFaults.size;
  const totalText = count === total ? '' : ` of its ${total}`;
  const faultsText = count === 0 ? 'without faults' : `with ${count}${totalText} fault${total === 1 ? '' : 's'}`;
  const resourcesText =
    resourceLocations.size === 0 ? '' : `The test uses real resources:\n${formatResourceList(resourceLocations)}\n\n`;
  const requestFailureText = minimalRun.hasFailedRequest ? `${describeRequestFailure(minimalRun)}\n\n` : '';
  const isStoreUnused = minimalRun.processes.every(({ process }) => process.requestCount === 0);
  const serviceText = count > 0 && isStoreUnused && !minimalRun.hasService ? `${SERVICE_HINT}\n\n` : '';

  return appendToError(
    error,
    `Seed ${seed} fails after ${seconds} s of virtual time, ${faultsText}:

${failureTrace.lines.join('\n')}

${requestFailureText}${serviceText}${resourcesText}Repeat only this seed: OXIDE_SEED=${seed}
`,
  );
}

/** A check that has failed has found a bug, so its report gives no advice on making the test pass. */
function describeRequestFailure({ error, isErrorOfTest }: RunResult): string {
  const hasCheckFailed = isErrorOfTest === true || isAssertionError(error) || isServiceError(error);
  return hasCheckFailed ? REQUEST_FAILURE_NOTE : `${REQUEST_FAILURE_NOTE}\n${REQUEST_FAILURE_ADVICE}`;
}

/**
 * Minimizes the faults by delta debugging (Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input",
 * 2002). It tries to remove all faults, then halves, and finally single faults, and keeps each removal after which the
 * run still fails with the same error. There is no time limit, so every machine produces the same report.
 */
async function minimizeFaults(failedRun: RunResult, rerun: RerunContext['rerun']): Promise<ReadonlySet<string>> {
  let neededFaults = [...failedRun.injectedFaults.keys()];
  for (
    let chunkSize = neededFaults.length;
    chunkSize > 0;
    chunkSize = Math.min(Math.floor(chunkSize / 2), neededFaults.length)
  ) {
    // The last faults are removed first, because they usually began after the bug had already been triggered.
    for (let end = neededFaults.length; end > 0; end -= chunkSize) {
      const fewerFaults = [...neededFaults.slice(0, Math.max(0, end - chunkSize)), ...neededFaults.slice(end)];
      const result = await rerun(new Set(fewerFaults));
      if (result.hasFailed && findErrorOrigin(result.error) === findErrorOrigin(failedRun.error)) {
        neededFaults = fewerFaults;
      }
    }
  }
  return new Set(neededFaults);
}

/**
 * Identifies an error by the source line that threw it. The message is only a fallback, because numbers in it may
 * differ between runs.
 */
function findErrorOrigin(error: unknown): string {
  const lines = types.isNativeError(error) ? (error.stack ?? '').split('\n') : [];
  return lines.find(isUserFrame) ?? getErrorMessage(error);
}

const NONDETERMINISM_HINT =
  'Either something outside of the test changes from run to run, such as a counter or random numbers that a library caches, or code saved a reference to a function such as randomUUID before the simulation began';

/** Returns the warning that values differ between two runs, although their events are the same. */
export function describeChangingValues(firstRun: RunResult, secondRun: RunResult): string {
  return `Values change from run to run of a simulation: ${firstRun.log.describeDifference(secondRun.log)}. ${NONDETERMINISM_HINT}`;
}

/** Returns the error message for two runs of a seed that differ, with possible reasons. */
export function describeNondeterminism(
  seed: number,
  firstRun: RunResult,
  secondRun: RunResult,
  resourceLocations: ReadonlySet<string>,
): string {
  const reason =
    resourceLocations.size === 0
      ? `${NONDETERMINISM_HINT}.`
      : `The test uses real resources:\n${formatResourceList(resourceLocations)}`;
  return `Seed ${seed} is not deterministic: ${firstRun.log.describeDifference(secondRun.log)}.\n${reason}\n`;
}

export function formatResourceList(resourceLocations: ReadonlySet<string>): string {
  return [...resourceLocations].map((location) => `  ${location}`).join('\n');
}

/**
 * Appends text to an error's message. The error is changed in place, so that a test runner still shows the error's
 * source line and assertion diff.
 */
function appendToError(error: unknown, text: string): unknown {
  if (!types.isNativeError(error)) return new Error(`${getErrorMessage(error)}\n\n${text}`, { cause: error });
  const { message, stack = '' } = error;
  const extendedMessage = `${message}\n\n${text}`;
  Object.defineProperty(error, 'message', { value: extendedMessage, configurable: true, writable: true });
  error.stack = stack.replace(message, () => extendedMessage);
  return error;
}
