/**
 * Checks src/client/sharding/two-phase.ts in a model that controls every step, and checks that the model detects every
 * mutant of the protocol.
 */

import { describe, expect, test } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { SEED } from '../../support/seed.ts';
import { IS_DEEP_RUN, LONG, sampleRows } from '../../support/tags.ts';
import { ProtocolViolation } from './model.ts';
import { PROTOCOL_MUTANTS, loadMutant } from './mutants.ts';
import {
  SCENARIOS,
  SLOW_SCENARIOS,
  explainFailure,
  searchClientDeaths,
  searchExhaustively,
  searchRandomly,
} from './search.ts';

describe('two-phase commit is strictly serializable', () => {
  test(
    'in random runs with lost responses, dead clients, late requests, expiring keys and sweeps',
    { timeout: 120_000 },
    async () => {
      expect(explainFailure(await searchRandomly({ count: 174 }))).toBe('');
    },
  );

  test.each(sampleRows([...SCENARIOS], 3))(
    'in every run with at most one fault and one preemption: %s',
    { ...LONG, timeout: 300_000 },
    async (_, scenario) => {
      const result = await searchExhaustively(scenario, { attemptsMax: 2, faultsMax: 1 }, { preemptionsMax: 1 });
      expect(explainFailure(result)).toBe('');
      expect(result.isExhaustive).toBe(true);
    },
  );

  test.each(
    [...SCENARIOS].filter(([name]) =>
      IS_DEEP_RUN ? SLOW_SCENARIOS.get(name) !== 'infeasible' : !SLOW_SCENARIOS.has(name),
    ),
  )('in every run without faults: %s', { ...LONG, timeout: 300_000 }, async (_, scenario) => {
    const result = await searchExhaustively(scenario, { attemptsMax: 2 });
    expect(explainFailure(result)).toBe('');
    expect(result.isExhaustive).toBe(true);
  });

  test('in 1,000 random runs', LONG, async () => {
    expect(explainFailure(await searchRandomly({ firstSeed: SEED, count: 1000 }))).toBe('');
  });

  test('if a client dies at any step while another client garbage-collects coordinator records', LONG, async () => {
    const scenario = SCENARIOS.get('a concurrent sweep');
    expect(explainFailure(await searchClientDeaths(defined(scenario, 'The scenario')))).toBe('');
  });
});

describe('the model detects a protocol that', LONG, () => {
  test.each(PROTOCOL_MUTANTS.map((mutant) => [mutant.description, mutant] as const))(
    '%s',
    { timeout: 300_000 },
    async (_, mutant) => {
      const Protocol = await loadMutant(mutant);
      const scenario = SCENARIOS.get(mutant.scenarioName);
      const result =
        scenario === undefined
          ? await searchRandomly({ count: 10_000 }, { Protocol })
          : mutant.scenarioName === 'a concurrent sweep'
            ? await searchClientDeaths(scenario, { Protocol })
            : await searchExhaustively(scenario, { Protocol, attemptsMax: 2 });
      expect(result.error).toBeInstanceOf(ProtocolViolation);
    },
  );
});
