/** Tests parsing lists of seeds, and splitting them into batches. */

import { describe, expect, it } from 'vitest';
import { countSeeds, splitIntoBatches, parseSeeds } from '../../../src/sim/fuzz/seeds.ts';

describe('parseSeeds()', () => {
  it.each([
    ['7', [{ from: 7, to: 7 }]],
    ['1..1000', [{ from: 1, to: 1000 }]],
    [
      '1, 5,20..30',
      [
        { from: 1, to: 1 },
        { from: 5, to: 5 },
        { from: 20, to: 30 },
      ],
    ],
  ])('parses %s', (text, ranges) => {
    expect(parseSeeds(text)).toEqual(ranges);
  });

  it.each(['', 'x', '5..1', '1..', '..5', '1,,2', '-3', '1.5', '1...5', '0..99999999', '9'.repeat(16)])(
    'rejects "%s"',
    (text) => {
      expect(parseSeeds(text)).toBeUndefined();
    },
  );
});

describe('splitIntoBatches()', () => {
  it('yields every seed once, in order', () => {
    const ranges = [
      { from: 1, to: 7 },
      { from: 20, to: 20 },
    ];
    const batches = [...splitIntoBatches(ranges, 3)];
    expect(batches).toEqual([
      { from: 1, to: 3 },
      { from: 4, to: 6 },
      { from: 7, to: 7 },
      { from: 20, to: 20 },
    ]);
    expect(countSeeds(batches)).toBe(countSeeds(ranges));
  });
});
