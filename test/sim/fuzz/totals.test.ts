/** Tests adding up the totals of many runs. */

import { describe, expect, it } from 'vitest';
import type { RunResult } from '../../../src/sim/fuzz/report.ts';
import { EMPTY_TOTALS, addTotals, createTotals } from '../../../src/sim/fuzz/totals.ts';

function createRunResult(seed: number, invariant?: string): RunResult {
  const report = {
    profile: 'core',
    seed,
    simulatedMs: 1000,
    events: 10,
    hash: 'x',
    operations: { ok: 3, failed: 2, unknown: 1 },
    faults: { crash: seed },
    paths: ['a', ...(seed > 1 ? ['b'] : [])],
    pausedReadCount: seed,
    isVacuous: seed === 2,
  } as const;
  const failure = invariant === undefined ? undefined : { invariant, message: '', atMs: 0, event: 0, script: [] };
  return { report, failure };
}

describe('addTotals()', () => {
  it('gives the same sum in any order and grouping', () => {
    const [a, b, c] = [
      createTotals(createRunResult(1), false),
      createTotals(createRunResult(2, 'election safety'), true),
      createTotals(createRunResult(3, 'one vote per term'), false),
    ];
    const sum = addTotals(addTotals(addTotals(EMPTY_TOTALS, a), b), c);
    expect(addTotals(c, addTotals(b, a))).toEqual({ ...sum, faults: sum.faults, paths: sum.paths });
    expect(sum).toMatchObject({
      seeds: 3,
      simulatedMs: 3000,
      events: 30,
      ok: 9,
      failed: 6,
      unknown: 3,
      pausedReadCount: 6,
      vacuous: 1,
      rerunSeedCount: 1,
    });
    expect(sum.faults.get('crash')).toBe(6);
    expect([...sum.paths]).toEqual([
      ['a', 3],
      ['b', 2],
    ]);
    expect(sum.failures.map(({ seed }) => seed)).toEqual([2, 3]);
  });

  it('keeps a bounded number of failures', () => {
    let sum = EMPTY_TOTALS;
    for (let seed = 1; seed <= 300; seed++) {
      sum = addTotals(sum, createTotals(createRunResult(seed, 'election safety'), false));
    }
    expect(sum.seeds).toBe(300);
    expect(sum.failures.length).toBe(100);
  });
});
