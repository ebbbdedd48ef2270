/**
 * Runs a sample of the attack that makes file system calls fail, with every kind of disk error.
 * `npm run tool -- attack` runs the full attack.
 */

import { describe, expect, test } from 'vitest';
import { BROKEN_SCENARIO } from './broken-store.ts';
import { attackByFaults } from './fault-attack.ts';
import { SCENARIOS } from './scenarios.ts';

const STRIDE = 11;

describe('failing file system calls', () => {
  test.each(SCENARIOS)('$name', (scenario) => {
    const { runCount, violations } = attackByFaults(scenario, STRIDE);
    expect(violations).toEqual([]);
    expect(runCount).toBeGreaterThan(0);
  });

  test('detects a store that ignores disk errors', () => {
    expect(attackByFaults(BROKEN_SCENARIO, 1).violations.join()).toContain('lost an acknowledged write');
  });
});
