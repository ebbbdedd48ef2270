/**
 * Collects the problems found in a data directory, so that the inspection can continue after the first one and report
 * them all.
 */

import { CorruptionError, StorageError } from '../../lib/errors.ts';
import type { Finding } from './report.ts';

/** Returns the result of `read`, or undefined if the data are damaged or unreadable. Any other error is a bug. */
export function tryOrReport<T>(problems: Set<string> | undefined, read: () => T, prefix = ''): T | undefined {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof CorruptionError || error instanceof StorageError)) throw error;
    problems?.add(prefix + error.message);
    return undefined;
  }
}

export class Findings {
  readonly list: Finding[] = [];

  /** `file` is relative to the data directory. */
  add(file: string, kind: Finding['kind'], message: string): void {
    this.list.push({ file, kind, message });
  }

  /**
   * Returns the result of `read`. If the data are damaged or unreadable, adds a finding and returns undefined. Rethrows
   * other errors.
   */
  tryRead<T>(file: string, read: () => T): T | undefined {
    try {
      return read();
    } catch (error) {
      if (error instanceof CorruptionError) this.add(file, 'damaged', error.message);
      else if (error instanceof StorageError) this.add(file, 'unreadable', error.message);
      else throw error;
      return undefined;
    }
  }
}
