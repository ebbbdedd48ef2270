import { expect, test } from 'vitest';
import { parseDuration } from '../../src/lib/duration.ts';

test.each([
  ['500ms', 500],
  ['30s', 30_000],
  ['7d', 604_800_000],
  ['2w', 1_209_600_000],
  // Go prints durations in these forms.
  ['1h30m', 5_400_000],
  ['1h30m0s', 5_400_000],
  ['1.5s', 1500],
  ['2m0.25s', 120_250],
  ['0s', 0],
])('parseDuration() accepts %s', (text, ms) => {
  expect(parseDuration(text)).toBe(ms);
});

test.each(['', '30', 's', '-1s', '1y', '1h30', '30 s', '1,5s', '1.s', '.5s', '1S', '1s ', '1234567890s'])(
  'parseDuration() rejects "%s"',
  (text) => {
    expect(parseDuration(text)).toBeUndefined();
  },
);
