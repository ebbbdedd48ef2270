/** Runs a sample of the bit flips and truncations of `npm run tool -- attack`, for each kind of file. */
import { describe, expect, test } from 'vitest';
import { createBrokenTarget } from './broken-store.ts';
import { attackByFlips } from './flip-attack.ts';
import { createFlipTargets } from './flip-targets.ts';

const STRIDE = 25;

describe('bit rot', { timeout: 120_000 }, () => {
  test.each(createFlipTargets())('$name', (target) => {
    const result = attackByFlips(target, STRIDE);
    expect(result.violations).toEqual([]);
    const { rejected, shortened, shortenedByCut, unchanged, flips, lengths } = result;
    expect(rejected + shortened + shortenedByCut + unchanged).toBe(flips + lengths);
    expect(shortened + unchanged).toBeLessThan(0.1 * flips + 2);
  });

  test('detects a file without a checksum', () => {
    expect(attackByFlips(createBrokenTarget(), 1).violations.join()).toContain('a wrong answer');
  });
});
