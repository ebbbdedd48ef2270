/**
 * Restarts the storage from a disk, and checks that repeated restarts find the same contents, even with power cuts in
 * between.
 */

import { CorruptionError, OxideError, StorageError } from '../../src/lib/errors.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { crashWorstCase } from '../support/disk-faults.ts';
import { hashImage, captureImage } from './images.ts';
import { type Scenario, Violation } from './oracle.ts';

/**
 * Opening a few small files needs far fewer file system calls than this, so storage that exceeds the limit is in an
 * endless loop.
 */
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
  const lastAllowedCall = fs.callCount + callsMax;
  fs.intercept = ({ number }) => {
    if (number > lastAllowedCall) throw new Violation(`the storage makes more than ${callsMax} calls and never ends`);
    return undefined;
  };
}

/**
 * Recovers from a disk three times. After the first recovery, a power cut discards all unsynced changes.
 *
 * @returns the recovered contents
 * @throws Violation if a recovery finds different contents, fails, or leaves files open
 */
export function restartAndVerify(scenario: Scenario, fs: CrashFileSystem): string {
  const contents = recoverOnce(scenario, fs, 'a restart');
  const crashedFs = crashWorstCase(fs);
  const secondContents = recoverOnce(scenario, crashedFs, 'a second restart, after a power cut,');
  if (secondContents !== contents) {
    throw new Violation(`a power cut after a restart changes the contents: ${contents} to ${secondContents}`);
  }
  const hashBefore = hashImage(captureImage(crashedFs));
  const thirdContents = recoverOnce(scenario, crashedFs, 'a third restart');
  if (thirdContents !== contents) {
    throw new Violation(`a third restart changes the contents: ${contents} to ${thirdContents}`);
  }
  if (scenario.runsWholeNode !== true && hashImage(captureImage(crashedFs)) !== hashBefore) {
    throw new Violation('a third restart changes files');
  }
  return contents;
}

/** Runs one recovery, which must succeed and close all of its files. */
function recoverOnce(scenario: Scenario, fs: CrashFileSystem, description: string): string {
  limitCalls(fs);
  const openFilesBefore = fs.openFileCount;
  try {
    const contents = scenario.recover(fs);
    const leakedFiles = fs.openFileCount - openFilesBefore;
    if (leakedFiles > 0) throw new Violation(`${description} leaves ${leakedFiles} files open`);
    return contents;
  } catch (error) {
    if (error instanceof Violation) throw error;
    throw new Violation(`${description} fails: ${formatError(error)}`, { cause: error });
  } finally {
    fs.intercept = undefined;
  }
}
