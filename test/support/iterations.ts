/**
 * Scales the iterations of tests that use random input or flip bits. `npm test`, `test:area` and the gate run 1/23
 * of them. Any other run of Vitest runs 1/7, or all of them if the environment has `EVERYTHING=1`.
 * `npm run test:deep` therefore repeats every test file that imports this module directly (see vitest.config.ts).
 */

import { IS_DEEP_RUN } from './tags.ts';

/**
 * Returns the step for a test that samples positions in its input. It is odd, so that its multiples hit every bit of a
 * byte.
 */
export function getStride(): number {
  if (!IS_DEEP_RUN) return 23;
  return process.env['EVERYTHING'] === '1' ? 1 : 7;
}

/** Returns how many of `fullCount` iterations to run. */
export function scaleIterations(fullCount: number): number {
  return Math.ceil(fullCount / getStride());
}
