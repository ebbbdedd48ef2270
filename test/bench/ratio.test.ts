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
  [1.33, false, 'behind'],
  [1.33, true, 'ahead'],
  [0.75, false, 'ahead'],
  [0.75, true, 'behind'],
  [1.09, false, 'level'],
  [0.91, true, 'level'],
])('%d times the figure in every round, as a rate: %s, is %s', (factor, isRate, verdict) => {
  expect(compareRounds(scale(factor), COSTS, isRate)).toMatchObject({ verdict, ratio: expect.closeTo(factor) });
});

test('a large ratio that comes from a single round is level', () => {
  expect(compareRounds(COSTS.with(0, 200), COSTS, false)).toMatchObject({ verdict: 'level', low: 1 });
});

test('few rounds, or rounds that cannot be paired, get no interval', () => {
  expect(compareRounds([2, 2, 2, 2], [1, 1, 1, 1], false)).toEqual({ verdict: 'too few samples', ratio: 2 });
  expect(compareRounds(scale(2).slice(1), COSTS, false).verdict).toBe('too few samples');
});
