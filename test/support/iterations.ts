/**
 * Scales the iterations of tests that use random input or flip bits. They run one in 23 of their iterations in `npm test`, one in
 * seven in `*.long.test.ts`, and all of them there with `EVERYTHING=1` in the environment. Call these functions inside a test.
 */
import { afterAll, beforeAll } from 'vitest';

/** The stride is odd, so that its multiples hit every bit of a byte. */
const STRIDE = 23;
let current = STRIDE;

/** Returns the distance between two positions that a test tries. */
export function getStride(): number {
  return current;
}

/** Returns how many of `most` iterations to run. */
export function scaleIterations(most: number): number {
  return Math.ceil(most / current);
}

/** Makes all tests of the calling file run more iterations. */
export function useMoreIterations(): void {
  beforeAll(() => {
    current = process.env['EVERYTHING'] === '1' ? 1 : 7;
  });
  afterAll(() => {
    current = STRIDE;
  });
}
