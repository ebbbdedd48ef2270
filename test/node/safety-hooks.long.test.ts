/**
 * Checks that every safety hook is needed. A mutant breaks one hook. Each mutant must fail a script that passes with
 * the correct hooks.
 */

import { describe, expect, it } from 'vitest';
import { SAFETY_HOOKS } from '../../src/node/safety-hooks.ts';
import { SAFETY_HOOK_MUTANTS } from '../../src/sim/mutants/node.ts';
import { type Detection, runMutantScript, listDifferences } from '../support/mutant-scripts.ts';

/** Maps each mutant to the script that catches it, and to the check that fails. */
const EXPECTED_DETECTIONS: ReadonlyMap<string, { readonly script: string; readonly detectedBy: Detection }> = new Map([
  ['snapshot-without-sessions', { script: 'node/sessions/retry-after-a-snapshot', detectedBy: 'equal states' }],
  [
    'checks-the-lease-with-stale-time',
    { script: 'node/lease/lease-is-rechecked-after-the-read', detectedBy: 'expectation' },
  ],
  ['stops-when-out-of-descriptors', { script: 'node/storage/out-of-file-descriptors', detectedBy: 'expectation' }],
  ['applies-retries-twice', { script: 'node/sessions/retry-at-the-next-leader', detectedBy: 'expectation' }],
  ['forgets-a-new-key', { script: 'node/storage/new-key-among-tombstones', detectedBy: 'expectation' }],
  ['ignores-a-failed-sync', { script: 'node/durable-state/fsync-fails-once', detectedBy: 'committed is durable' }],
  ['never-syncs', { script: 'node/durable-state/vote-survives-a-power-cut', detectedBy: 'expectation' }],
  ['log-without-sync', { script: 'node/durable-state/vote-survives-a-power-cut', detectedBy: 'monotonic state' }],
  ['snapshot-without-sync', { script: 'node/snapshots/file-is-synced-before-rename', detectedBy: 'expectation' }],
  [
    'directory-without-sync',
    { script: 'node/durable-state/new-segment-syncs-the-directory', detectedBy: 'monotonic state' },
  ],
  [
    'truncates-at-damage',
    { script: 'node/durable-state/corrupt-log-prevents-voting', detectedBy: 'committed is durable' },
  ],
  [
    'truncates-only-in-memory',
    { script: 'node/durable-state/truncation-survives-a-power-cut', detectedBy: 'log matching' },
  ],
  [
    'accepts-a-stale-data-directory',
    { script: 'node/durable-state/stale-data-directory-is-rejected', detectedBy: 'expectation' },
  ],
  [
    'accepts-a-wiped-member',
    { script: 'node/durable-state/wiped-data-directory-is-rejected', detectedBy: 'expectation' },
  ],
  ['begins-a-second-store', { script: 'node/durable-state/empty-majority-begins-no-store', detectedBy: 'expectation' }],
]);

describe('mutants of the safety hooks', () => {
  it('every safety hook has a mutant', () => {
    const mutatedHooks = new Set(
      SAFETY_HOOK_MUTANTS.flatMap(({ safetyHooks }) => listDifferences(safetyHooks, SAFETY_HOOKS)),
    );
    expect(Object.keys(SAFETY_HOOKS).filter((name) => !mutatedHooks.has(name))).toEqual([]);
  });

  it('every mutant has a unique name, breaks no more hooks than it must, and has a script', () => {
    for (const { name, safetyHooks } of SAFETY_HOOK_MUTANTS) {
      // Two hooks keep a wiped member from voting: its peers reject it, and it waits for them.
      expect(listDifferences(safetyHooks, SAFETY_HOOKS), name).toHaveLength(name === 'accepts-a-wiped-member' ? 2 : 1);
    }
    expect(SAFETY_HOOK_MUTANTS.map(({ name }) => name).toSorted()).toEqual([...EXPECTED_DETECTIONS.keys()].toSorted());
  });

  it.each([...EXPECTED_DETECTIONS])('%s is caught', (name, { script, detectedBy }) => {
    expect(runMutantScript(script, undefined), 'the script passes with the correct safety hooks').toBeUndefined();
    expect(runMutantScript(script, name)).toBe(detectedBy);
  });
});
