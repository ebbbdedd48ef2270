/**
 * Tests under random faults that every prediction of `previewDelivery()` comes true, and that no safety check raises a
 * false alarm.
 */

import { expect, test } from 'vitest';
import { expectTruePredictions, expectVariedPredictions } from './predictions.ts';

test.each([
  [1, { extensions: [] }],
  [2, { extensions: ['stickiness'] }],
  [3, {}],
  // With this seed, a follower with a fast clock forgets its leader early.
  [158, { extensions: ['pre-vote'] }],
  [1, { extensions: [], mutantName: 'commits-without-majority' }],
  [1, { extensions: [], mutantName: 'half-is-a-majority' }],
] as const)('the predictions come true for seed %i with %j', async (seed, context) => {
  // The run must have exercised more than three kinds of prediction.
  expect((await expectTruePredictions(seed, context)).size).toBeGreaterThan(3);
});

test('predicts what the real nodes do, with {"extensions":[]}', () => expectVariedPredictions({ extensions: [] }));
