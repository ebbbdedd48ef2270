/**
 * Shows that every rule of Raft is needed. A mutant is a broken version of one rule. Each mutant is run with a script
 * that passes under the correct rules, and must cause an invariant or an expectation of that script to fail.
 */

import { describe, expect, it } from 'vitest';
import { RULES } from '../../src/raft/rules.ts';
import { RULE_MUTANTS } from '../../src/sim/mutants/raft.ts';
import { type Detection, runMutantScript, listDifferences } from '../support/mutant-scripts.ts';

/** Maps each mutant to the script that catches it, and to the check that fails. */
const EXPECTED_DETECTIONS: ReadonlyMap<string, { readonly script: string; readonly detectedBy: Detection }> = new Map([
  ['votes-for-everyone', { script: 'elections/one-vote-per-term', detectedBy: 'one vote per term' }],
  ['longest-log-wins', { script: 'elections/later-term-beats-longer-log', detectedBy: 'leader completeness' }],
  ['any-log-wins', { script: 'elections/later-term-beats-longer-log', detectedBy: 'leader completeness' }],
  [
    'votes-despite-a-live-leader',
    { script: 'elections/pre-vote-is-rejected-while-leader-is-alive', detectedBy: 'availability' },
  ],
  ['counts-votes-twice', { script: 'elections/duplicated-vote-counts-once', detectedBy: 'election safety' }],
  ['half-is-a-majority', { script: 'elections/half-is-not-a-majority', detectedBy: 'election safety' }],
  ['counts-old-replies', { script: 'elections/vote-from-an-old-term-is-ignored', detectedBy: 'election safety' }],
  ['ignores-the-previous-term', { script: 'replication/previous-term-must-match', detectedBy: 'log matching' }],
  [
    'truncates-on-every-append',
    { script: 'replication/stale-append-does-not-truncate', detectedBy: 'committed is durable' },
  ],
  ['never-truncates', { script: 'replication/conflicting-entries-are-truncated', detectedBy: 'log matching' }],
  [
    'acknowledges-unverified-entries',
    { script: 'replication/empty-append-verifies-only-the-prefix', detectedBy: 'committed is immutable' },
  ],
  [
    'commits-unverified-entries',
    { script: 'replication/empty-append-verifies-only-the-prefix', detectedBy: 'committed is immutable' },
  ],
  ['replies-before-sync', { script: 'persistence/vote-waits-for-the-disk', detectedBy: 'durable before reply' }],
  [
    'counts-its-unsynced-entries',
    { script: 'persistence/leader-counts-itself-only-when-durable', detectedBy: 'committed is durable' },
  ],
  ['lowers-the-match-index', { script: 'replication/match-index-never-decreases', detectedBy: 'monotonic state' }],
  ['commits-without-majority', { script: 'commit/minority-does-not-commit', detectedBy: 'committed is durable' }],
  ['commits-old-terms-by-counting', { script: 'commit/figure-8', detectedBy: 'leader completeness' }],
  [
    'commits-by-heartbeat',
    { script: 'damage/reappeared-entries-are-not-committed', detectedBy: 'committed is immutable' },
  ],
  ['reads-before-its-no-op', { script: 'reads/read-waits-for-the-no-op', detectedBy: 'linearizable read' }],
  ['reads-by-an-old-heartbeat', { script: 'reads/read-needs-a-new-heartbeat-round', detectedBy: 'linearizable read' }],
  [
    'follower-reads-by-an-old-heartbeat',
    { script: 'reads/follower-read-needs-a-new-heartbeat-round', detectedBy: 'linearizable read' },
  ],
  [
    'steps-down-when-all-disks-are-full',
    { script: 'storage/leader-stays-if-all-disks-are-full', detectedBy: 'expectation' },
  ],
  ['reads-at-once', { script: 'reads/minority-does-not-confirm-a-read', detectedBy: 'linearizable read' }],
  ['trusts-one-peer', { script: 'reads/minority-does-not-confirm-a-read', detectedBy: 'linearizable read' }],
  ['never-steps-down', { script: 'elections/leader-without-majority-steps-down', detectedBy: 'availability' }],
  [
    'leads-with-a-stalled-disk',
    { script: 'storage/slow-disk-triggers-leadership-transfer', detectedBy: 'availability' },
  ],
  ['ignores-clock-drift', { script: 'lease/allows-for-clock-drift', detectedBy: 'linearizable read' }],
  ['obeys-a-late-transfer', { script: 'lease/late-timeout-now-wins-no-votes', detectedBy: 'linearizable read' }],
  ['leases-through-a-transfer', { script: 'lease/ends-on-leadership-transfer', detectedBy: 'linearizable read' }],
  ['starts-the-lease-at-the-reply', { script: 'lease/starts-when-heartbeat-is-sent', detectedBy: 'linearizable read' }],
  ['leases-for-two-timeouts', { script: 'lease/expires-before-followers-may-vote', detectedBy: 'expectation' }],
  [
    'ignores-the-lease-in-a-later-term',
    { script: 'lease/vote-is-withheld-after-term-change', detectedBy: 'linearizable read' },
  ],
  ['trusts-a-refused-connection', { script: 'lease/vote-is-withheld-after-refusal', detectedBy: 'linearizable read' }],
  [
    'ignores-the-lease-after-restart',
    { script: 'lease/vote-is-withheld-after-restart', detectedBy: 'linearizable read' },
  ],
  [
    'applies-the-whole-log',
    { script: 'persistence/restart-applies-nothing-uncommitted', detectedBy: 'state machine safety' },
  ],
  ['forgets-its-vote', { script: 'persistence/vote-survives-a-crash', detectedBy: 'one vote per term' }],
  ['trusts-a-damaged-log', { script: 'damage/reappeared-entries-are-overwritten', detectedBy: 'expectation' }],
  ['ignores-the-lost-log', { script: 'damage/two-damaged-nodes-elect-the-third', detectedBy: 'leader completeness' }],
  ['votes-after-losing-entries', { script: 'damage/damaged-log-prevents-voting', detectedBy: 'leader completeness' }],
  [
    'votes-with-an-empty-disk',
    { script: 'membership/wiped-initial-member-does-not-lead', detectedBy: 'leader completeness' },
  ],
  ['installs-old-snapshots', { script: 'snapshots/stale-snapshot-is-ignored', detectedBy: 'monotonic state' }],
  [
    'snapshot-keeps-conflicting-entries',
    { script: 'snapshots/conflicting-entries-are-discarded', detectedBy: 'log matching' },
  ],
  [
    'joint-counts-the-union',
    { script: 'membership/joint-config-needs-both-majorities', detectedBy: 'committed is durable' },
  ],
  [
    'new-voters-decide-alone',
    { script: 'membership/joint-config-needs-both-majorities', detectedBy: 'committed is durable' },
  ],
  ['counts-learners', { script: 'membership/learners-are-not-counted', detectedBy: 'committed is durable' }],
  ['changes-members-too-soon', { script: 'membership/one-change-at-a-time', detectedBy: 'configuration safety' }],
  [
    'snapshot-drops-matching-entries',
    { script: 'snapshots/matching-entries-are-kept', detectedBy: 'durable before reply' },
  ],
]);

describe('mutants of the Raft rules', () => {
  it('every rule has a mutant', () => {
    const mutatedRules = new Set(RULE_MUTANTS.flatMap(({ rules }) => listDifferences(rules, RULES)));
    expect(Object.keys(RULES).filter((name) => !mutatedRules.has(name))).toEqual([]);
  });

  it('every mutant has a unique name, breaks exactly one rule, and has a script', () => {
    expect(new Set(RULE_MUTANTS.map((mutant) => mutant.name)).size).toBe(RULE_MUTANTS.length);
    for (const { name, rules } of RULE_MUTANTS) {
      expect(listDifferences(rules, RULES), name).toHaveLength(1);
      expect(EXPECTED_DETECTIONS.has(name), name).toBe(true);
    }
    expect(EXPECTED_DETECTIONS.size).toBe(RULE_MUTANTS.length);
  });

  it.each([...EXPECTED_DETECTIONS])('%s is caught', (name, { script, detectedBy }) => {
    expect(runMutantScript(`raft/${script}`, undefined), 'the script passes with the correct rules').toBeUndefined();
    expect(runMutantScript(`raft/${script}`, name)).toBe(detectedBy);
  });
});
