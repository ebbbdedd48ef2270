/** Explains a failure: finds the fewest faults that lead to it, lists the events, and saves the run for a replay. */
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { types } from 'node:util';
import { getErrorMessage } from '../../lib/errors.ts';
import { isUserFrame } from './real-resources.ts';
import type { RunResult } from './run.ts';

interface RerunContext {
  /** Repeats the run with only the named faults. See `RunOptions` for `isLogged`. */
  readonly rerun: (only?: ReadonlySet<string>, isLogged?: boolean) => Promise<RunResult>;
  /** The lines that opened real resources (see `RealResources`). */
  readonly places: ReadonlySet<string>;
  /** Whether the run has a single fault, and is known to pass without it. */
  readonly isSimple: boolean;
}

/** Returns the error of a failed run, extended with the events that led to it. */
export async function explainFailure(
  seed: number,
  failed: RunResult,
  { rerun, places, isSimple }: RerunContext,
): Promise<unknown> {
  const secondRun = await rerun(undefined, isSimple);
  if (secondRun.log.structureHash !== failed.log.structureHash)
    return appendToError(failed.error, describeNondeterminism(seed, failed, secondRun, places));
  const minimalRun = isSimple ? secondRun : await rerun(await minimizeFaults(failed, rerun), true);
  // The failure may depend on global state of the first runs.
  if (!minimalRun.isFailed)
    return appendToError(failed.error, describeNondeterminism(seed, failed, minimalRun, places));
  const { error, atMs, story, faults, text } = minimalRun;
  const seconds = (atMs / 1000).toFixed(3);
  const totalText = faults.length === failed.faults.length ? '' : ` of its ${failed.faults.length}`;
  const cause =
    faults.length === 0
      ? 'without faults'
      : `with ${faults.length}${totalText} fault${faults.length === 1 && totalText === '' ? '' : 's'}`;
  const resourcesText = places.size === 0 ? '' : `It uses something real:\n${formatList(places)}\n\n`;
  return appendToError(
    error,
    `Seed ${seed} fails after ${seconds} s of virtual time, ${cause}:

${story.lines.join('\n')}

${resourcesText}Repeat only this seed: OXIDE_SEED=${seed}
Watch the store:       npx oxide-kv replay ${saveReplayFile(`seed-${seed}-${failed.log.hash.slice(0, 4)}.okv`, await text())}
`,
  );
}

/**
 * Removes faults for as long as the run fails with the same error: first all, then halves, and at last single ones (Zeller and
 * Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002). It has no time limit, so every machine gives the same report.
 */
async function minimizeFaults(failed: RunResult, rerun: RerunContext['rerun']): Promise<ReadonlySet<string>> {
  let neededFaults = failed.faults;
  for (let size = neededFaults.length; size > 0; size = Math.min(Math.floor(size / 2), neededFaults.length)) {
    // The last faults are removed first, because most of them began after the damage was done.
    for (let end = neededFaults.length; end > 0; end -= size) {
      const fewerFaults = [...neededFaults.slice(0, Math.max(0, end - size)), ...neededFaults.slice(end)];
      const result = await rerun(new Set(fewerFaults));
      if (result.isFailed && findErrorOrigin(result.error) === findErrorOrigin(failed.error))
        neededFaults = fewerFaults;
    }
  }
  return new Set(neededFaults);
}

/** Identifies an error by the line that threw it, because its message may contain other numbers in another run. */
function findErrorOrigin(error: unknown): string {
  const lines = types.isNativeError(error) ? (error.stack ?? '').split('\n') : [];
  return lines.find(isUserFrame) ?? getErrorMessage(error);
}

const NONDETERMINISM_HINT =
  'Either something outside of the test changes from run to run, such as a counter or random numbers that a library caches, or code saved a reference to a function such as randomUUID before the simulation began';

/** Returns the warning that values differ between two runs, although their events are the same. */
export function describeChangingValues(one: RunResult, other: RunResult): string {
  return `Values change from run to run of a simulation: ${one.log.describeDifference(other.log)}. ${NONDETERMINISM_HINT}`;
}

/** Returns the error message for two runs of a seed that differ, with possible reasons. */
export function describeNondeterminism(
  seed: number,
  one: RunResult,
  other: RunResult,
  places: ReadonlySet<string>,
): string {
  const why =
    places.size === 0 ? `${NONDETERMINISM_HINT}.` : `It uses something real:\n${formatList(places)}`;
  return `Seed ${seed} cannot be repeated: one run has ${one.log.describeDifference(other.log)}.\n${why}\n`;
}

export function formatList(places: ReadonlySet<string>): string {
  return [...places].map((place) => `  ${place}`).join('\n');
}

/** Writes a file to a folder that is not under version control, and returns its path. */
function saveReplayFile(name: string, text: string): string {
  const folder = existsSync('node_modules') ? join('node_modules', '.cache') : tmpdir();
  const path = join(folder, 'oxide-kv', name);
  mkdirSync(join(folder, 'oxide-kv'), { recursive: true });
  writeFileSync(path, `${text}\n`);
  return path;
}

/** Appends text to an error's message. The error is changed in place, so that a test runner still shows its line and its diff. */
function appendToError(error: unknown, text: string): unknown {
  if (!types.isNativeError(error)) return new Error(`${getErrorMessage(error)}\n\n${text}`, { cause: error });
  const { message, stack = '' } = error;
  const value = `${message}\n\n${text}`;
  Object.defineProperty(error, 'message', { value, configurable: true, writable: true });
  error.stack = stack.replace(message, () => value);
  return error;
}
