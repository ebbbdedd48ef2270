import { expect, test } from 'vitest';
import { combineRounds, compareRounds } from './ratio.ts';

/** The speed of this machine varies threefold from round to round. */
const COSTS = [10, 30, 12, 28, 15, 22, 11, 25];

function scale(factor: number): readonly number[] {
  return COSTS.map((cost) => cost * factor);
}

test('a slow round counts with all of its time', () => {
  // 2,000 requests take 1 s and 9 s.
  expect(combineRounds([1000, 1000 / 9], true)).toBeCloseTo(200);
  expect(combineRounds([1, 1, 10], false)).toBe(4);
});

test.each([
  [1.33, false, 0.75, 'behind'],
  [1.33, true, 1.33, 'ahead'],
  [0.75, false, 1.33, 'ahead'],
  [0.75, true, 0.75, 'behind'],
  [1.105, false, 0.905, 'behind'],
  [0.905, false, 1.105, 'level'],
  [1.09, false, 0.92, 'level'],
  [0.91, true, 0.91, 'level'],
])(
  '%d times the figure in every round, as a rate: %s, has the ratio %d and is %s',
  (factor, isRate, ratio, verdict) => {
    expect(compareRounds(scale(factor), COSTS, isRate)).toMatchObject({ verdict, ratio: expect.closeTo(ratio) });
  },
);

test('a large difference that comes from a single round is level', () => {
  expect(compareRounds(COSTS.with(0, 200), COSTS, false)).toMatchObject({ verdict: 'level', high: 1 });
});

test('few rounds, or rounds that cannot be paired, get no interval', () => {
  expect(compareRounds([2, 2, 2, 2], [1, 1, 1, 1], false)).toEqual({ verdict: 'too few samples', ratio: 0.5 });
  expect(compareRounds(scale(2).slice(1), COSTS, false).verdict).toBe('too few samples');
});
