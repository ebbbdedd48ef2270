/** Checks two-phase commit in more scenarios, and checks that the model detects every mutant of the protocol. */
import { describe, expect, test } from 'vitest';
import { PROTOCOL_MUTANTS, loadMutant } from './mutants.ts';
import {
  LARGE_SCENARIOS,
  SMALL_SCENARIOS,
  explainFailure,
  searchAll,
  searchRandomly,
  searchDeaths,
} from './search.ts';
import { ProtocolViolation } from './model.ts';

describe('two-phase commit is strictly serializable', () => {
  test.each([...SMALL_SCENARIOS])(
    'in every run of a small scenario with a lost response or a dead client, and at most one preemption: %s',
    { timeout: 300_000 },
    async (_, world) => {
      const found = await searchAll(world, { attemptsMax: 2, faults: 1 }, { switchesMax: 1 });
      expect(explainFailure(found)).toBe('');
      expect(found.isWhole).toBe(true);
    },
  );

  test.each([...SMALL_SCENARIOS].filter(([name]) => LARGE_SCENARIOS.get(name) !== 'endless'))(
    'in every run of a small scenario: %s',
    { timeout: 300_000 },
    async (_, world) => {
      const found = await searchAll(world, { attemptsMax: 2 });
      expect(explainFailure(found)).toBe('');
      expect(found.isWhole).toBe(true);
    },
  );

  test('in five seconds of random runs', { timeout: 120_000 }, async () => {
    const first = Math.floor(Math.random() * 2 ** 31);
    expect(explainFailure(await searchRandomly({ first, untilMs: performance.now() + 5000 }))).toBe('');
  });
});

describe('the model detects a protocol that', () => {
  test.each(PROTOCOL_MUTANTS.map((rule) => [rule.does, rule] as const))(
    '%s',
    { timeout: 300_000 },
    async (_, rule) => {
      const Protocol = await loadMutant(rule);
      const world = SMALL_SCENARIOS.get(rule.world);
      const found =
        world === undefined
          ? await searchRandomly({ count: 10_000 }, { Protocol })
          : rule.world === 'swept meanwhile'
            ? await searchDeaths(world, { Protocol })
            : await searchAll(world, { Protocol, attemptsMax: 2 });
      expect(found.error).toBeInstanceOf(ProtocolViolation);
    },
  );
});
