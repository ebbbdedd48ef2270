/**
 * Restarts the storage from a disk, and checks that repeated restarts find the same contents, even with power cuts in between.
 */
import { CorruptionError, OxideError, StorageError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { hashImage, captureImage } from './images.ts';
import { type Scenario, Violation } from './oracle.ts';

/** Opening a few small files needs far fewer calls, so a program that makes more is in an endless loop. */
const CALLS_MAX = 20_000;

/** Returns whether the storage is allowed to throw this error after a disk fault. */
export function isExpectedError(error: unknown): boolean {
  return error instanceof StorageError || error instanceof CorruptionError || error instanceof OxideError;
}

export function formatError(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const throwSite = isExpectedError(error) ? '' : ` (${error.stack?.split('\n')[1]?.trim() ?? ''})`;
  return `${error.name}: ${error.message}${throwSite}`;
}

/** Makes the disk throw a violation after `callsMax` further calls. */
export function limitCalls(fs: CrashFileSystem, callsMax: number = CALLS_MAX): void {
  const last = fs.callCount + callsMax;
  fs.intercept = ({ number }) => {
    if (number > last) throw new Violation(`it makes more than ${callsMax} calls and never ends`);
    return undefined;
  };
}

/**
 * Recovers from a disk three times, with a worst-case power cut after the first recovery.
 *
 * @returns the recovered contents
 * @throws Violation if a recovery finds different contents, fails, or leaves files open
 */
export function restart(scenario: Scenario, fs: CrashFileSystem): string {
  const found = recoverOnce(scenario, fs, 'a restart');
  const cut = fs.crash(new Random(0), 'worst');
  const secondRecovery = recoverOnce(scenario, cut, 'a restart behind a restart and a power cut');
  if (secondRecovery !== found)
    throw new Violation(`behind a restart a power cut changes what is there: ${found} to ${secondRecovery}`);
  const before = hashImage(captureImage(cut));
  const third = recoverOnce(scenario, cut, 'a third restart');
  if (third !== found) throw new Violation(`a third restart changes what is there: ${found} to ${third}`);
  if (scenario.isProcess !== true && hashImage(captureImage(cut)) !== before)
    throw new Violation('a third restart changes files');
  return found;
}

/** Runs one recovery, which must succeed and close all of its files. */
function recoverOnce(scenario: Scenario, fs: CrashFileSystem, what: string): string {
  limitCalls(fs);
  const openBefore = fs.openFileCount;
  try {
    const found = scenario.recover(fs);
    const left = fs.openFileCount - openBefore;
    if (left > 0) throw new Violation(`${what} leaves ${left} files open`);
    return found;
  } catch (error) {
    if (error instanceof Violation) throw error;
    throw new Violation(`${what} fails: ${formatError(error)}`, { cause: error });
  } finally {
    fs.intercept = undefined;
  }
}
