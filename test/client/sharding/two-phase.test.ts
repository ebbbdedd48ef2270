/** The protocol of src/client/sharding/two-phase.ts in worlds where every step is chosen; two-phase.long.test.ts runs all of the small ones. */
import { describe, expect, test } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { often } from '../../support/often.ts';
import { SMALL_WORLDS, explained, searchByChance, searchDeaths } from './search.ts';

describe('two-phase commit is strictly serializable', () => {
  test('wherever a client dies while another sweeps', async () => {
    const world = SMALL_WORLDS.get('swept meanwhile');
    expect(explained(await searchDeaths(defined(world, 'world')))).toBe('');
  });

  test(
    'by chance, with lost answers, deaths, late requests, keys that expire, and sweeps',
    { timeout: 120_000 },
    async () => {
      expect(explained(await searchByChance({ count: often(4000) }))).toBe('');
    },
  );
});
