/** Runs a sample of the failing calls of `npm run tool -- attack`, with every kind of error. */
import { describe, expect, test } from 'vitest';
import { BROKEN_SCENARIO } from './broken-store.ts';
import { attackByFaults } from './fault-attack.ts';
import { SCENARIOS } from './scenarios.ts';

const STRIDE = 11;

describe('failing calls', { timeout: 120_000 }, () => {
  test.each(SCENARIOS)('$name', (scenario) => {
    const { runCount, violations } = attackByFaults(scenario, STRIDE);
    expect(violations).toEqual([]);
    expect(runCount).toBeGreaterThan(0);
  });

  test('detects a store that ignores disk errors', () => {
    expect(attackByFaults(BROKEN_SCENARIO, 1).violations.join()).toContain('lost what was acknowledged');
  });
});
