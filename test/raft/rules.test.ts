/**
 * Shows that every rule of Raft is needed. Each mutant, a broken version of one rule, runs a script that passes with the real
 * rules. The named invariant or an expectation of the script must catch it.
 */
import { describe, expect, it } from 'vitest';
import { RULE_MUTANTS } from '../../src/sim/mutants/raft.ts';
import { RULES } from '../../src/raft/rules.ts';
import { type Detection, runMutantScript, listDifferences } from '../support/mutant-scripts.ts';

const CAUGHT: ReadonlyMap<string, { readonly script: string; readonly by: Detection }> = new Map([
  ['votes-for-everyone', { script: 'elections/one-vote-per-term', by: 'one vote per term' }],
  ['longest-log-wins', { script: 'elections/later-term-beats-longer-log', by: 'leader completeness' }],
  ['any-log-wins', { script: 'elections/later-term-beats-longer-log', by: 'leader completeness' }],
  ['forgets-its-leader', { script: 'elections/live-leader-is-left-alone', by: 'availability' }],
  ['counts-votes-twice', { script: 'elections/duplicated-vote-counts-once', by: 'election safety' }],
  ['half-is-a-majority', { script: 'elections/half-is-no-majority', by: 'election safety' }],
  ['counts-old-replies', { script: 'elections/vote-for-an-old-term-is-void', by: 'election safety' }],
  ['looks-only-at-the-index', { script: 'replication/previous-entry-must-be-the-same', by: 'log matching' }],
  ['cuts-on-every-append', { script: 'replication/late-append-cuts-nothing', by: 'committed is durable' }],
  ['never-cuts', { script: 'replication/conflicting-tail-is-cut', by: 'log matching' }],
  [
    'acknowledges-its-own-tail',
    { script: 'replication/knock-at-a-conflicting-tail', by: 'committed is immutable' },
  ],
  [
    'commits-its-own-tail',
    { script: 'replication/knock-at-a-conflicting-tail', by: 'committed is immutable' },
  ],
  ['promises-before-the-disk', { script: 'persistence/vote-waits-for-the-disk', by: 'durable before reply' }],
  [
    'counts-its-own-memory',
    { script: 'persistence/leader-counts-its-disk-not-its-memory', by: 'committed is durable' },
  ],
  ['lets-match-go-back', { script: 'replication/match-never-goes-back', by: 'monotonic state' }],
  ['commits-one-short', { script: 'commit/two-of-five', by: 'committed is durable' }],
  ['commits-old-terms-by-counting', { script: 'commit/figure-8', by: 'leader completeness' }],
  [
    'commits-by-heartbeat',
    { script: 'damage/replaced-entries-are-not-committed', by: 'committed is immutable' },
  ],
  ['reads-before-its-no-op', { script: 'reads/read-waits-for-the-no-op', by: 'linearizable read' }],
  ['trusts-an-older-probe', { script: 'reads/read-needs-a-probe-of-its-own', by: 'linearizable read' }],
  [
    'trusts-an-older-probe-for-others',
    { script: 'reads/follower-read-needs-a-probe-of-its-own', by: 'linearizable read' },
  ],
  ['flees-from-a-full-disk', { script: 'storage/full-disks-keep-their-leader', by: 'expectation' }],
  ['trusts-one-peer', { script: 'reads/one-peer-is-no-majority', by: 'linearizable read' }],
  ['never-steps-down', { script: 'elections/leader-without-majority-steps-down', by: 'availability' }],
  ['leads-without-its-disk', { script: 'storage/slow-disk-costs-the-lead', by: 'availability' }],
  ['believes-every-clock', { script: 'lease/clocks-may-drift', by: 'linearizable read' }],
  ['obeys-a-late-transfer', { script: 'lease/late-transfer-cannot-break-it', by: 'linearizable read' }],
  [
    'leases-through-a-transfer',
    { script: 'lease/ends-when-leadership-is-handed-over', by: 'linearizable read' },
  ],
  ['counts-the-lease-from-the-answer', { script: 'lease/counts-from-the-question', by: 'linearizable read' }],
  ['leases-for-two-timeouts', { script: 'lease/ends-before-the-promise', by: 'expectation' }],
  [
    'forgets-its-promise-in-a-later-term',
    { script: 'lease/later-term-keeps-the-promise', by: 'linearizable read' },
  ],
  ['forgets-its-promise', { script: 'lease/restart-keeps-the-promise', by: 'linearizable read' }],
  [
    'applies-the-whole-log',
    { script: 'persistence/restart-applies-nothing-uncommitted', by: 'state machine safety' },
  ],
  ['forgets-its-vote', { script: 'persistence/vote-survives-a-crash', by: 'one vote per term' }],
  ['trusts-a-damaged-log', { script: 'damage/replaced-entries-are-replaced-again', by: 'expectation' }],
  ['votes-with-half-a-log', { script: 'damage/half-a-log-does-not-vote', by: 'leader completeness' }],
  ['trusts-an-empty-disk', { script: 'membership/wiped-founder-has-forgotten', by: 'leader completeness' }],
  ['takes-old-snapshots', { script: 'snapshots/late-snapshot-changes-nothing', by: 'monotonic state' }],
  ['keeps-a-conflicting-tail', { script: 'snapshots/conflicting-tail-goes', by: 'log matching' }],
  ['joint-counts-the-union', { script: 'membership/two-majorities', by: 'committed is durable' }],
  ['new-voters-decide-alone', { script: 'membership/two-majorities', by: 'committed is durable' }],
  ['counts-learners', { script: 'membership/learners-are-not-counted', by: 'committed is durable' }],
  ['changes-members-too-soon', { script: 'membership/changes-wait-their-turn', by: 'configuration safety' }],
  ['drops-an-agreeing-tail', { script: 'snapshots/agreeing-tail-stays', by: 'durable before reply' }],
]);

describe('broken rules', () => {
  it('every rule has a mutant', () => {
    const broken = new Set(RULE_MUTANTS.flatMap(({ rules }) => listDifferences(rules, RULES)));
    expect(Object.keys(RULES).filter((name) => !broken.has(name))).toEqual([]);
  });

  it('every mutant has a unique name, breaks exactly one rule, and has a script', () => {
    expect(new Set(RULE_MUTANTS.map((twin) => twin.name)).size).toBe(RULE_MUTANTS.length);
    for (const { name, rules, description } of RULE_MUTANTS) {
      expect(listDifferences(rules, RULES), name).toHaveLength(1);
      expect(description, name).toMatch(/^[A-Z].*\.$/);
      expect(CAUGHT.has(name), name).toBe(true);
    }
    expect(CAUGHT.size).toBe(RULE_MUTANTS.length);
  });

  it.each([...CAUGHT])('%s is caught', (name, { script, by }) => {
    expect(
      runMutantScript(`raft/${script}`, undefined),
      'the script is green with the real rules',
    ).toBeUndefined();
    expect(runMutantScript(`raft/${script}`, name)).toBe(by);
  });
});
