/**
 * Checks src/client/sharding/two-phase.ts in a model that controls every step. The exhaustive searches are in
 * two-phase.long.test.ts.
 */
import { describe, expect, test } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { LONG } from '../../support/long.ts';
import { SCENARIOS, explainFailure, searchRandomly, searchClientDeaths } from './search.ts';

describe('two-phase commit is strictly serializable', () => {
  test('if a client dies at any step while another client garbage-collects coordinator records', LONG, async () => {
    const scenario = SCENARIOS.get('a concurrent sweep');
    expect(explainFailure(await searchClientDeaths(defined(scenario, 'The scenario')))).toBe('');
  });

  test(
    'in random runs with lost responses, dead clients, late requests, expiring keys and sweeps',
    { timeout: 120_000 },
    async () => {
      expect(explainFailure(await searchRandomly({ count: scaleIterations(4000) }))).toBe('');
    },
  );
});
