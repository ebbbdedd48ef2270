/** Places and progress in links. */
import { expect, test } from 'vitest';
import { addressOf, PLACES, readAddress } from '../../../src/demo/lessons/address.ts';

const NUMBERS = [...PLACES].flatMap(([name, { lesson, index }]) => {
  const number = lesson.positions[index]?.number;
  return number === undefined ? [] : [{ name, number }];
});

test('each position has a name that an address can hold, and each mark a place of its own', () => {
  for (const name of PLACES.keys()) expect(name).toMatch(/^[a-z][a-z\d-]*$/);
  expect(new Set(NUMBERS.map(({ number }) => number)).size).toBe(NUMBERS.length);
  expect(Math.min(...NUMBERS.map(({ number }) => number))).toBeGreaterThan(0);
});

test('an address tells the place and what is done', () => {
  expect(addressOf('tour-7', new Map())).toBe('tour-7');
  expect(addressOf('tour-10', new Map())).toBe('tour-10');
  expect(addressOf('free', new Map([['two-leaders-two-terms', 1]]))).toBe('free+1');
  const all = NUMBERS.map(({ name, number }) => [name, 1 + (number % 3)] as const);
  for (const progress of [new Map(), new Map(all), new Map(all.slice(1, 3))]) {
    const address = addressOf('split-vote', progress);
    expect(readAddress(address)).toEqual({ name: 'split-vote', progress });
    expect(readAddress(address.replace('+', '%2B'))).toEqual({ name: 'split-vote', progress });
  }
});

test('what cannot be a mark counts as open', () => {
  expect(readAddress('split-vote+zz🙂-')).toEqual({ name: 'split-vote', progress: new Map() });
  expect(readAddress('')).toEqual({ name: '', progress: new Map() });
});
