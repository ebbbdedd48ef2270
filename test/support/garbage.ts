/** Gives the tests that measure memory access to V8's garbage collector. */

import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

let collect: (() => void) | undefined;

/** Runs a full collection. */
export function collectGarbage(): void {
  collect ??= exposeCollector();
  collect();
}

function exposeCollector(): () => void {
  setFlagsFromString('--expose-gc');
  // The flag affects only contexts that are created after it was set.
  return runInNewContext('gc');
}
