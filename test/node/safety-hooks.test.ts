/** Checks that every safety hook is needed. Each mutant is caught by a script that passes with the correct hooks. */
import { describe, expect, it } from 'vitest';
import { SAFETY_HOOK_MUTANTS } from '../../src/sim/mutants/node.ts';
import { SAFETY_HOOKS } from '../../src/node/safety-hooks.ts';
import { type Detection, runMutantScript, listDifferences } from '../support/mutant-scripts.ts';

const CAUGHT: ReadonlyMap<string, { readonly script: string; readonly by: Detection }> = new Map([
  ['snapshot-without-sessions', { script: 'node/sessions/retry-behind-a-snapshot', by: 'equal states' }],
  ['looks-at-the-clock-once', { script: 'node/lease/clock-is-read-behind-the-value', by: 'expectation' }],
  [
    'gives-up-without-a-descriptor',
    { script: 'node/storage/no-descriptor-for-a-new-segment', by: 'expectation' },
  ],
  ['repeats-retries', { script: 'node/sessions/retry-at-the-next-leader', by: 'expectation' }],
  ['ignores-a-failed-sync', { script: 'node/durable-state/fsync-fails-once', by: 'committed is durable' }],
  ['never-syncs', { script: 'node/durable-state/vote-survives-a-power-cut', by: 'expectation' }],
  ['log-without-sync', { script: 'node/durable-state/vote-survives-a-power-cut', by: 'monotonic state' }],
  ['snapshot-without-sync', { script: 'node/snapshots/named-when-it-is-whole', by: 'expectation' }],
  ['forgets-the-directory', { script: 'node/durable-state/new-segment-has-a-name', by: 'monotonic state' }],
  ['cuts-at-damage', { script: 'node/durable-state/damage-costs-the-vote', by: 'committed is durable' }],
  ['cuts-only-in-memory', { script: 'node/durable-state/cut-stays-cut', by: 'log matching' }],
  ['welcomes-old-copies', { script: 'node/durable-state/old-copy-is-refused', by: 'expectation' }],
  ['welcomes-the-wiped', { script: 'node/durable-state/wiped-directory-is-refused', by: 'expectation' }],
]);

describe('mutants of the safety hooks', () => {
  it('every safety hook has a mutant', () => {
    const broken = new Set(
      SAFETY_HOOK_MUTANTS.flatMap(({ safetyHooks }) => listDifferences(safetyHooks, SAFETY_HOOKS)),
    );
    expect(Object.keys(SAFETY_HOOKS).filter((name) => !broken.has(name))).toEqual([]);
  });

  it('every mutant has a unique name, breaks exactly one hook, and has a script', () => {
    for (const { name, safetyHooks, description } of SAFETY_HOOK_MUTANTS) {
      expect(listDifferences(safetyHooks, SAFETY_HOOKS), name).toHaveLength(1);
      expect(description, name).toMatch(/^[A-Z].*\.$/);
    }
    expect(SAFETY_HOOK_MUTANTS.map(({ name }) => name).toSorted()).toEqual([...CAUGHT.keys()].toSorted());
  });

  it.each([...CAUGHT])('%s is caught', (name, { script, by }) => {
    expect(runMutantScript(script, undefined), 'the script is green with the duties kept').toBeUndefined();
    expect(runMutantScript(script, name)).toBe(by);
  });
});
