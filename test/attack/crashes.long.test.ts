/**
 * Runs a sample of the power cuts of `npm run tool -- attack`, with a few disk images for each effect of each scenario.
 */

import { describe, expect, test } from 'vitest';
import { BROKEN_SCENARIO } from './broken-store.ts';
import { SAMPLE_CRASH_LIMITS, attackByCrashes } from './crash-attack.ts';
import { SCENARIOS } from './scenarios.ts';

/** The largest scenarios take two seconds of CPU time, and the machine may be busy. */
const TIMEOUT_MS = 120_000;

describe('power cuts', { timeout: TIMEOUT_MS }, () => {
  test.each(SCENARIOS)('$name', (scenario) => {
    const { imageCount, violations } = attackByCrashes(scenario, SAMPLE_CRASH_LIMITS);
    expect(violations).toEqual([]);
    expect(imageCount).toBeGreaterThan(5);
  });

  test.each(SCENARIOS)('$name: reports violations when syncs are ignored', (scenario) => {
    const { violations } = attackByCrashes(scenario, { ...SAMPLE_CRASH_LIMITS, shouldIgnoreSyncs: true });
    expect(violations).not.toEqual([]);
  });

  test('detects a store that never syncs', () => {
    expect(attackByCrashes(BROKEN_SCENARIO, SAMPLE_CRASH_LIMITS).violations.join()).toContain(
      'lost an acknowledged write',
    );
  });
});
