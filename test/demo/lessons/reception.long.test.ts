/** Over many runs with random faults, every predicted reception comes true, and no safety property raises a false alarm. */
import { expect, test } from 'vitest';
import { EFFECT_COUNT, expectTruePredictions } from './predictions.ts';

test('with all rules on, as in the paper and with the extensions', async () => {
  const checked = new Set<RegExp>();
  for (let seed = 1; seed <= 60; seed++) {
    const context = seed % 3 === 0 ? {} : { extensions: seed % 3 === 1 ? [] : (['stickiness'] as const) };
    for (const pattern of await expectTruePredictions(seed, context)) checked.add(pattern);
  }
  expect(checked.size).toBe(EFFECT_COUNT);
});

test.each([
  'votes-for-everyone',
  'any-log-wins',
  'longest-log-wins',
  'half-is-a-majority',
  'commits-one-short',
  'commits-old-terms-by-counting',
])('with %s', async (broken) => {
  for (let seed = 1; seed <= 4; seed++)
    expect((await expectTruePredictions(seed, { broken, extensions: [] })).size).toBeGreaterThan(3);
});
