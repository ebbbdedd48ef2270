/**
 * The pitfalls P01 to P85 are bugs that real Raft systems had. Each pitfall is either cited by its number in the comments of a
 * golden test script, or listed in `WITHOUT_SCRIPT` with a reason. The most instructive pitfalls also have a mutant, which is a
 * variant of the code that has the bug. The script for such a pitfall must fail when it runs with the mutant.
 */
import { readFileSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { MUTANTS } from '../src/sim/mutants/index.ts';
import { type Detection, runMutantScript } from './support/mutant-scripts.ts';

const PITFALL_COUNT = 85;

/** The pitfalls without a script, each with the reason. */
const WITHOUT_SCRIPT: ReadonlyMap<string, string> = new Map([
  ['P21', 'a write is reported as durable together with all earlier writes, so writes cannot complete out of order'],
  ['P82', 'a combination of all faults needs no script, because the simulator combines faults for every seed'],
]);

interface MutantCase {
  readonly pitfall: string;
  readonly script: string;
  /** The name of the mutant that reintroduces the bug. */
  readonly mutant: string;
  readonly detectedBy: Detection;
}

/** Each case reintroduces a pitfall as a mutant, and names the script and the check that must catch the mutant. */
const MUTANT_CASES: readonly MutantCase[] = [
  createCase('P01', 'raft/commit/figure-8', 'commits-old-terms-by-counting', 'leader completeness'),
  createCase(
    'P02',
    'raft/replication/empty-append-verifies-only-the-prefix',
    'commits-unverified-entries',
    'committed is immutable',
  ),
  createCase(
    'P09',
    'raft/persistence/single-node-waits-for-its-disk',
    'counts-its-unsynced-entries',
    'committed is durable',
  ),
  createCase('P17', 'node/durable-state/vote-is-not-sent-if-sync-fails', 'ignores-a-failed-sync', 'monotonic state'),
  createCase('P18', 'raft/persistence/vote-waits-for-the-disk', 'replies-before-sync', 'durable before reply'),
  createCase('P18', 'node/durable-state/power-cut-while-writing-a-vote', 'replies-before-sync', 'one vote per term'),
  createCase(
    'P23',
    'raft/persistence/restart-applies-nothing-uncommitted',
    'applies-the-whole-log',
    'state machine safety',
  ),
  createCase('P24', 'node/durable-state/truncation-survives-a-power-cut', 'truncates-only-in-memory', 'log matching'),
  createCase('P25', 'node/durable-state/corrupt-log-prevents-voting', 'truncates-at-damage', 'committed is durable'),
  createCase('P26', 'node/durable-state/wiped-data-directory-is-rejected', 'accepts-a-wiped-member', 'expectation'),
  createCase('P27', 'node/durable-state/single-node-reads-after-a-restart', 'reads-before-its-no-op', 'expectation'),
  createCase('P28', 'node/durable-state/fsync-fails-once', 'ignores-a-failed-sync', 'committed is durable'),
  createCase(
    'P34',
    'raft/elections/pre-vote-is-rejected-while-leader-is-alive',
    'votes-despite-a-live-leader',
    'availability',
  ),
  createCase('P34', 'raft/elections/leader-steps-down-in-one-way-partition', 'never-steps-down', 'availability'),
  createCase('P41', 'raft/reads/read-waits-for-the-no-op', 'reads-before-its-no-op', 'linearizable read'),
  createCase('P42', 'raft/reads/read-needs-a-new-heartbeat-round', 'reads-by-an-old-heartbeat', 'linearizable read'),
  createCase('P43', 'raft/reads/read-needs-a-new-heartbeat-round', 'reads-by-an-old-heartbeat', 'linearizable read'),
  createCase('P43', 'raft/reads/minority-does-not-confirm-a-read', 'trusts-one-peer', 'linearizable read'),
  createCase('P46', 'raft/lease/starts-when-heartbeat-is-sent', 'starts-the-lease-at-the-reply', 'linearizable read'),
  createCase('P47', 'raft/lease/expires-before-followers-may-vote', 'leases-for-two-timeouts', 'expectation'),
  createCase('P48', 'raft/lease/allows-for-clock-drift', 'ignores-clock-drift', 'linearizable read'),
  createCase('P51', 'raft/lease/late-timeout-now-wins-no-votes', 'obeys-a-late-transfer', 'linearizable read'),
  createCase('P57', 'raft/membership/one-change-at-a-time', 'changes-members-too-soon', 'configuration safety'),
  createCase('P69', 'raft/snapshots/stale-snapshot-is-ignored', 'installs-old-snapshots', 'monotonic state'),
  createCase(
    'P70',
    'node/snapshots/conflicting-entries-are-discarded',
    'snapshot-keeps-conflicting-entries',
    'log matching',
  ),
  createCase('P79', 'node/sessions/retry-after-a-snapshot', 'snapshot-without-sessions', 'equal states'),
  createCase('P81', 'raft/storage/slow-disk-triggers-leadership-transfer', 'leads-with-a-stalled-disk', 'availability'),
  createCase('P83', 'node/sessions/retry-at-the-next-leader', 'applies-retries-twice', 'expectation'),
];

/** The most instructive pitfalls. Each needs an entry in `MUTANT_CASES`. */
const PITFALLS_REQUIRING_MUTANT: readonly string[] =
  'P01 P02 P09 P17 P18 P23 P25 P26 P34 P41 P42 P43 P46 P47 P48 P51 P57 P69 P81 P83'.split(' ');

function createCase(pitfall: string, script: string, mutant: string, detectedBy: Detection): MutantCase {
  return { pitfall, script, mutant, detectedBy };
}

/** Maps the number of each pitfall to the scripts whose comments cite it. */
function findCitingScripts(): ReadonlyMap<string, ReadonlySet<string>> {
  const scriptsByPitfall = new Map<string, Set<string>>();
  for (const suite of ['raft', 'node']) {
    const root = fileURLToPath(new URL(`${suite}/scripts`, import.meta.url));
    for (const name of readdirSync(root, { recursive: true, encoding: 'utf8' })) {
      const path = join(root, name);
      if (!statSync(path).isFile()) continue;
      const comments = readFileSync(path, 'utf8')
        .split('\n')
        .filter((line) => line.startsWith('#'));
      for (const [number] of comments.join('\n').matchAll(/\bP\d\d\b/g)) {
        const citingScripts = scriptsByPitfall.get(number) ?? new Set();
        scriptsByPitfall.set(number, citingScripts.add(`${suite}/${name}`));
      }
    }
  }
  return scriptsByPitfall;
}

describe('pitfalls', () => {
  const citingScripts = findCitingScripts();
  const allPitfalls = Array.from({ length: PITFALL_COUNT }, (_, i) => `P${String(i + 1).padStart(2, '0')}`);

  it.each(allPitfalls)('%s has a script, or a reason why it has none', (pitfall) => {
    expect(citingScripts.has(pitfall), 'cited in a script').toBe(!WITHOUT_SCRIPT.has(pitfall));
  });

  it('no script cites an unknown pitfall', () => {
    expect([...citingScripts.keys()].filter((pitfall) => !allPitfalls.includes(pitfall))).toEqual([]);
  });

  it('every instructive pitfall has a mutant, and a script that cites the pitfall', () => {
    const coveredPitfalls = new Set(MUTANT_CASES.map(({ pitfall }) => pitfall));
    expect(PITFALLS_REQUIRING_MUTANT.filter((pitfall) => !coveredPitfalls.has(pitfall))).toEqual([]);
    for (const { pitfall, script } of MUTANT_CASES) expect([...(citingScripts.get(pitfall) ?? [])]).toContain(script);
  });

  it.each(MUTANT_CASES)('$pitfall: $mutant is caught in $script', ({ script, mutant, detectedBy }) => {
    expect(MUTANTS.map(({ name }) => name)).toContain(mutant);
    expect(runMutantScript(script, undefined), 'the script passes without a mutant').toBeUndefined();
    expect(runMutantScript(script, mutant)).toBe(detectedBy);
  });
});
