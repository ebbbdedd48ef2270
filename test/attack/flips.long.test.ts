/** Runs a sample of the bit flips and truncations of `npm run tool -- attack`, for each kind of file. */

import { describe, expect, test } from 'vitest';
import { createBrokenTarget } from './broken-store.ts';
import { attackByFlips } from './flip-attack.ts';
import { createFlipTargets } from './flip-targets.ts';

const STRIDE = 25;

describe('bit rot', () => {
  test.each(createFlipTargets())('$name', (target) => {
    const result = attackByFlips(target, STRIDE);
    expect(result.violations).toEqual([]);
    const {
      rejectedCount,
      tailLostByFlipCount,
      tailLostByTruncationCount,
      unchangedCount,
      flipCount,
      truncationCount,
    } = result;
    expect(rejectedCount + tailLostByFlipCount + tailLostByTruncationCount + unchangedCount).toBe(
      flipCount + truncationCount,
    );
    expect(tailLostByFlipCount + unchangedCount).toBeLessThan(0.1 * flipCount + 2);
  });

  test('detects a file without a checksum', () => {
    expect(attackByFlips(createBrokenTarget(), 1).violations.join()).toContain('wrong contents');
  });
});
