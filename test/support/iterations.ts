/**
 * Scales the iterations of tests that use random input or flip bits. By default, such a test runs 1/23 of its iterations. After
 * `useMoreIterations()`, which `*.long.test.ts` files call, it runs 1/7 of them, or all of them if `EVERYTHING=1` is set in the
 * environment. Call `getStride()` and `scaleIterations()` inside a test.
 */
import { afterAll, beforeAll } from 'vitest';

/** The stride is odd, so that its multiples hit every bit of a byte. */
const DEFAULT_STRIDE = 23;
let currentStride = DEFAULT_STRIDE;

/** Returns the step for a test that samples positions in its input. With a step of 23, it tries every 23rd bit or byte. */
export function getStride(): number {
  return currentStride;
}

/** Returns how many of `fullCount` iterations to run. */
export function scaleIterations(fullCount: number): number {
  return Math.ceil(fullCount / currentStride);
}

/** Makes all tests of the calling file run more iterations. */
export function useMoreIterations(): void {
  beforeAll(() => {
    currentStride = process.env['EVERYTHING'] === '1' ? 1 : 7;
  });
  afterAll(() => {
    currentStride = DEFAULT_STRIDE;
  });
}
