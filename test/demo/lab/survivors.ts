/** The mutants of the reference solution that pass the lab, and why that is right. `npm run tool -- lab` checks the list. */

export interface Explanation {
  /** An equivalent mutant behaves exactly like the reference solution. The others differ, but do no harm. */
  readonly verdict: 'equivalent' | 'safe and live';
  readonly reason: string;
  readonly mutants: readonly string[];
}

export const SURVIVORS: readonly Explanation[] = [];
