/** Two engines that run the same random sequences of operations must return the same results. */

import { describe, expect, test } from 'vitest';
import { Random } from '../../src/lib/random.ts';
import { type EngineFactory, RandomScenario } from '../support/version-model.ts';

/**
 * Declares a test that compares two engines on random sequences of operations. A failure reports the seed that
 * reproduces it.
 *
 * @param size the number of sequences, and the number of steps in each
 */
export function describeEngineEquivalence(
  name: string,
  factories: { readonly a: EngineFactory; readonly b: EngineFactory },
  size: { readonly sequences: number; readonly steps: number },
): void {
  describe(`Engine equivalence: ${name}`, () => {
    test('both engines return the same results for random operations', () => {
      for (let i = 1; i <= size.sequences; i++) {
        const seed = `answers/${i}`;
        const random = new Random(seed);
        const a = factories.a(random.fork('a'));
        const b = factories.b(random.fork('b'));
        try {
          expect(new RandomScenario(a, b, random).run(size.steps)).toBeGreaterThan(0);
        } catch (error) {
          throw new Error(`In the sequence with seed ${seed}`, { cause: error });
        }
        a.close();
        b.close();
      }
    });
  });
}
