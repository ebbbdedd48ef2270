/**
 * The clocks of a simulation. Each node has a monotonic clock, which starts at an arbitrary value and drifts. Nodes use no wall
 * clock, so wall-clock jumps need no simulation.
 */
import type { Random } from '../../lib/random.ts';

/**
 * Returns how far a clock's rate may deviate from 1 if the rates of any two clocks may differ by at most the fraction `drift`.
 */
export function computeClockSpread(drift: number): number {
  return (0.9999 * drift) / (2 - drift);
}

/** Returns a random clock rate within `spread` of 1. Half of the time it is one of the two extremes. */
export function generateClockRate(random: Random, spread: number): number {
  return 1 + spread * (random.chance(0.5) ? random.pick([-1, 1]) : 2 * random.fraction() - 1);
}
