/** Compares the figures of two stores that took turns, and says whether the difference is more than noise. */

import { at } from '../../src/lib/assert.ts';
import { Random } from '../../src/lib/random.ts';

/** With fewer rounds, resampling would give an interval that is far too narrow. */
export const ROUNDS_MIN = 5;
const RESAMPLES = 2000;
/** The share of the resampled ratios that lies outside the interval on each side. */
const TAIL = 0.025;
/** A store is ahead or behind only if its figure differs by this share of the other's, over the whole interval. */
const MARGIN = 0.1;

/** A ratio says how many times better a store is, so more than 1 is better for rates and for costs. */
export type Comparison =
  | { readonly verdict: 'too few samples'; readonly ratio: number }
  | {
      readonly verdict: 'ahead' | 'behind' | 'level';
      readonly ratio: number;
      /** The 95 % confidence interval of the ratio. */
      readonly low: number;
      readonly high: number;
    };

/**
 * Returns the figure for all rounds together. Each round does the same work, so a rate is the total work divided by the
 * total time, which is the harmonic mean. Unlike a median, this counts the rounds with a snapshot or a flush.
 */
export function combineRounds(samples: readonly number[], isRate: boolean): number {
  const sum = samples.reduce((total, sample) => total + (isRate ? 1 / sample : sample), 0);
  return isRate ? samples.length / sum : sum / samples.length;
}

/**
 * Compares one store's figure with another's. The interval comes from resampling the rounds (a paired bootstrap). A
 * round keeps both of its samples, so that a slow minute of the machine cancels out.
 *
 * @param isRate whether the figures are rates, of which more is better. Otherwise they are costs.
 */
export function compareRounds(samples: readonly number[], reference: readonly number[], isRate: boolean): Comparison {
  const divide = (figure: number, referenceFigure: number): number =>
    isRate ? figure / referenceFigure : referenceFigure / figure;
  const ratio = divide(combineRounds(samples, isRate), combineRounds(reference, isRate));
  if (samples.length < ROUNDS_MIN || samples.length !== reference.length) return { verdict: 'too few samples', ratio };

  const random = new Random('bootstrap');
  const resampleRatio = (): number => {
    const rounds = samples.map(() => random.int(0, samples.length - 1));
    const combine = (all: readonly number[]): number =>
      combineRounds(
        rounds.map((round) => at(all, round)),
        isRate,
      );
    return divide(combine(samples), combine(reference));
  };
  const ratios = Array.from({ length: RESAMPLES }, resampleRatio).toSorted((a, b) => a - b);
  const low = at(ratios, TAIL * RESAMPLES);
  const high = at(ratios, (1 - TAIL) * RESAMPLES - 1);

  const ratiosAtMargin = [divide(1 - MARGIN, 1), divide(1 + MARGIN, 1)];
  if (low > Math.max(...ratiosAtMargin)) return { verdict: 'ahead', ratio, low, high };
  if (high < Math.min(...ratiosAtMargin)) return { verdict: 'behind', ratio, low, high };
  return { verdict: 'level', ratio, low, high };
}
