/** Checks two-phase commit in more scenarios, and checks that the model detects every mutant of the protocol. */
import { describe, expect, test } from 'vitest';
import { BROKEN_RULES, protocolWithout } from './broken.ts';
import { LARGE_WORLDS, SMALL_WORLDS, explained, searchAll, searchByChance, searchDeaths } from './search.ts';
import { Problem } from './world.ts';

describe('two-phase commit is strictly serializable', () => {
  test.each([...SMALL_WORLDS])(
    'in every run of a small scenario with a lost response or a dead client, and at most one preemption: %s',
    { timeout: 300_000 },
    async (_, world) => {
      const found = await searchAll(world, { attemptsMax: 2, faults: 1 }, { switchesMax: 1 });
      expect(explained(found)).toBe('');
      expect(found.isWhole).toBe(true);
    },
  );

  test.each([...SMALL_WORLDS].filter(([name]) => LARGE_WORLDS.get(name) !== 'endless'))(
    'in every run of a small scenario: %s',
    { timeout: 300_000 },
    async (_, world) => {
      const found = await searchAll(world, { attemptsMax: 2 });
      expect(explained(found)).toBe('');
      expect(found.isWhole).toBe(true);
    },
  );

  test('in five seconds of random runs', { timeout: 120_000 }, async () => {
    const first = Math.floor(Math.random() * 2 ** 31);
    expect(explained(await searchByChance({ first, untilMs: performance.now() + 5000 }))).toBe('');
  });
});

describe('the model detects a protocol that', () => {
  test.each(BROKEN_RULES.map((rule) => [rule.does, rule] as const))(
    '%s',
    { timeout: 300_000 },
    async (_, rule) => {
      const Protocol = await protocolWithout(rule);
      const world = SMALL_WORLDS.get(rule.world);
      const found =
        world === undefined
          ? await searchByChance({ count: 10_000 }, { Protocol })
          : rule.world === 'swept meanwhile'
            ? await searchDeaths(world, { Protocol })
            : await searchAll(world, { Protocol, attemptsMax: 2 });
      expect(found.error).toBeInstanceOf(Problem);
    },
  );
});
