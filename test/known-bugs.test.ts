/**
 * Runs scripts that reproduce bugs of real Raft systems, each with the mutant that has the bug. raft/rules.test.ts and
 * node/safety-hooks.long.test.ts name one script for every mutant. The scripts here expose some of those mutants in a
 * second way.
 */

import { expect, test } from 'vitest';
import { type Detection, runMutantScript } from './support/mutant-scripts.ts';

const CASES: readonly (readonly [mutant: string, script: string, detectedBy: Detection])[] = [
  ['counts-its-unsynced-entries', 'raft/persistence/single-node-waits-for-its-disk', 'committed is durable'],
  ['ignores-a-failed-sync', 'node/durable-state/vote-is-not-sent-if-sync-fails', 'monotonic state'],
  ['replies-before-sync', 'node/durable-state/power-cut-while-writing-a-vote', 'one vote per term'],
  ['reads-before-its-no-op', 'node/durable-state/single-node-reads-after-a-restart', 'expectation'],
  ['never-steps-down', 'raft/elections/leader-steps-down-in-one-way-partition', 'availability'],
  ['snapshot-keeps-conflicting-entries', 'node/snapshots/conflicting-entries-are-discarded', 'log matching'],
];

test.each(CASES)('%s is caught in %s', (mutant, script, detectedBy) => {
  expect(runMutantScript(script, undefined), 'the script passes without a mutant').toBeUndefined();
  expect(runMutantScript(script, mutant)).toBe(detectedBy);
});
