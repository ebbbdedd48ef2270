/** Under random faults, every predicted reception comes true, and no safety property raises a false alarm. */
import { expect, test } from 'vitest';
import { expectTruePredictions } from './predictions.ts';

test.each([
  [1, { extensions: [] }],
  [2, { extensions: ['stickiness'] }],
  [3, {}],
  // A follower with a fast clock forgets its leader early.
  [158, { extensions: ['pre-vote'] }],
  [1, { extensions: [], broken: 'commits-one-short' }],
  [1, { extensions: [], broken: 'half-is-a-majority' }],
] as const)('the predictions come true for seed %i with %j', async (seed, context) => {
  expect((await expectTruePredictions(seed, context)).size).toBeGreaterThan(3);
});
