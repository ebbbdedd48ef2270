/**
 * The clocks of a simulation. Each node has a monotonic clock, which starts at an arbitrary value and drifts. Nodes use
 * no wall clock, so wall-clock jumps need no simulation.
 */

import type { Random } from '../../lib/random.ts';

/**
 * Returns how far a clock's rate may deviate from 1 if the rates of any two clocks may differ by at most the fraction
 * `drift`.
 */
export function computeClockDriftMax(drift: number): number {
  return (0.9999 * drift) / (2 - drift);
}

/** Returns a random clock rate within `driftMax` of 1. Half of the time it is one of the two extremes. */
export function generateClockRate(random: Random, driftMax: number): number {
  return 1 + driftMax * (random.chance(0.5) ? random.pick([-1, 1]) : 2 * random.fraction() - 1);
}
