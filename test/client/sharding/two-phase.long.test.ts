/** Checks two-phase commit in more scenarios, and checks that the model detects every mutant of the protocol. */
import { describe, expect, test } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { SEED } from '../../support/seed.ts';
import { PROTOCOL_MUTANTS, loadMutant } from './mutants.ts';
import {
  SLOW_SCENARIOS,
  SCENARIOS,
  explainFailure,
  searchExhaustively,
  searchRandomly,
  searchClientDeaths,
} from './search.ts';
import { ProtocolViolation } from './model.ts';
import { IS_DEEP_RUN, sampleRows } from '../../support/tags.ts';

describe('two-phase commit is strictly serializable', () => {
  test.each(sampleRows([...SCENARIOS], 3))(
    'in every run with at most one fault and one preemption: %s',
    { timeout: 300_000 },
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
  )('in every run without faults: %s', { timeout: 300_000 }, async (_, scenario) => {
    const result = await searchExhaustively(scenario, { attemptsMax: 2 });
    expect(explainFailure(result)).toBe('');
    expect(result.isExhaustive).toBe(true);
  });

  test('in 1,000 random runs', async () => {
    expect(explainFailure(await searchRandomly({ firstSeed: SEED, count: 1000 }))).toBe('');
  });
});

describe('the model detects a protocol that', () => {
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

describe('two-phase commit is strictly serializable', () => {
  test('if a client dies at any step while another client garbage-collects coordinator records', async () => {
    const scenario = SCENARIOS.get('a concurrent sweep');
    expect(explainFailure(await searchClientDeaths(defined(scenario, 'The scenario')))).toBe('');
  });
});
