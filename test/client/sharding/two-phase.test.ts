/**
 * Checks src/client/sharding/two-phase.ts in a model that controls every step. The exhaustive searches are in
 * two-phase.long.test.ts.
 */
import { describe, expect, test } from 'vitest';
import { explainFailure, searchRandomly } from './search.ts';

describe('two-phase commit is strictly serializable', () => {
  test(
    'in random runs with lost responses, dead clients, late requests, expiring keys and sweeps',
    { timeout: 120_000 },
    async () => {
      expect(explainFailure(await searchRandomly({ count: 174 }))).toBe('');
    },
  );
});
