import { expect, test } from 'vitest';
import { Random } from '../../src/lib/random.ts';
import { SortedKeys } from '../../src/lib/sorted-keys.ts';

/** The keys fill about eight chunks. */
const KEY_COUNT = 3000;

function formatKey(number: number): string {
  return String(number).padStart(5, '0');
}

/** A set under test beside its model, which is a plain `Set`. */
class Pair {
  readonly keys = new SortedKeys();
  readonly model = new Set<string>();

  insert(key: string): void {
    if (!this.model.has(key)) this.keys.insert(key);
    this.model.add(key);
  }

  remove(key: string): void {
    if (this.model.delete(key)) this.keys.remove(key);
  }

  listFrom(start: string): string[] {
    return [...this.model].filter((key) => key >= start).toSorted();
  }
}

test.for([1, 2, 3])('the set agrees with a plain model while it grows and shrinks (seed %i)', (seed) => {
  const random = new Random(seed);
  const pair = new Pair();
  for (let round = 0; round < 60; round++) {
    // Few changes between two reads are inserted one by one, and many are sorted. Runs of keys fill and empty chunks.
    const count = random.pick([1, 10, 100, 1500]);
    const insertShare = random.pick([0, 0.5, 1, 1]);
    const firstNumber = random.chance(0.5) ? random.int(-500, KEY_COUNT) : undefined;
    for (let i = 0; i < count; i++) {
      const key = formatKey(firstNumber === undefined ? random.int(0, KEY_COUNT) : Math.max(0, firstNumber + i));
      if (random.chance(insertShare)) pair.insert(key);
      else pair.remove(key);
    }

    const start = formatKey(random.int(0, KEY_COUNT));
    const expected = pair.listFrom(start);
    expect(pair.keys.countBefore(start)).toBe(pair.model.size - expected.length);
    expect(pair.keys.countBefore(undefined)).toBe(pair.model.size);
    if (random.chance(0.5)) expect([...pair.keys.iterateFrom(start)].join()).toBe(expected.join());
  }
  expect([...pair.keys.iterateFrom('')].join()).toBe(pair.listFrom('').join());
});

test('an iterator yields the keys that are present when it reaches them', () => {
  const random = new Random(1);
  const pair = new Pair();
  for (let i = 0; i < KEY_COUNT / 2; i++) pair.insert(formatKey(random.int(0, KEY_COUNT)));

  let nextNumber = 0;
  for (const key of pair.keys.iterateFrom('')) {
    while (!pair.model.has(formatKey(nextNumber))) nextNumber += 1;
    if (key !== formatKey(nextNumber)) expect.fail(`${key} is not the next key after ${nextNumber}`);
    nextNumber += 1;
    pair.insert(formatKey(random.int(0, KEY_COUNT)));
    pair.remove(formatKey(nextNumber + random.int(-1, 3)));
  }
  expect(pair.listFrom(formatKey(nextNumber))).toEqual([]);
});

test.for([1, 100])('a key that is added twice among %i new keys is noticed at the next read', (count) => {
  const keys = new SortedKeys();
  for (let number = count; number >= 0; number--) keys.insert(formatKey(number));
  keys.insert(formatKey(1));
  expect(() => keys.iterateFrom('').next()).toThrow('A key was added twice');
});
