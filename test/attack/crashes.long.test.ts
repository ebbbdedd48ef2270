/** Runs a sample of the power cuts of `npm run tool -- attack`, with a few disk states for each effect of each scenario. */
import { describe, expect, test } from 'vitest';
import { CARELESS } from './careless.ts';
import { CRASH_GATE, attackByCrashes } from './crash-attack.ts';
import { SCENARIOS } from './scenarios.ts';

/** The largest scenarios take two seconds of CPU time, and the machine may be busy. */
const TIMEOUT_MS = 120_000;

describe('power cuts', { timeout: TIMEOUT_MS }, () => {
  test.each(SCENARIOS)('$name', (scenario) => {
    const { states, violations } = attackByCrashes(scenario, CRASH_GATE);
    expect(violations).toEqual([]);
    expect(states).toBeGreaterThan(5);
  });

  test.each(SCENARIOS)('$name: reports violations when syncs are ignored', (scenario) => {
    const { violations } = attackByCrashes(scenario, { ...CRASH_GATE, isNeverSynced: true });
    expect(violations).not.toEqual([]);
  });

  test('detects a store that never syncs', () => {
    expect(attackByCrashes(CARELESS, CRASH_GATE).violations.join()).toContain('lost what was acknowledged');
  });
});
