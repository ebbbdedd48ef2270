/** Tests that the scripts for the receiver steps find mistakes without the help of random runs, and explain them. */

import { expect, test } from 'vitest';
import { diagnose } from '../../../src/lab/diagnose/diagnose.ts';
import { RULES } from '../../../src/lab/diagnose/figure2.ts';
import { findNotes } from '../../../src/lab/diagnose/notes.ts';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import type { Stage, StudentProgram } from '../../../src/lab/protocol.ts';
import { planReceiverRuns } from '../../../src/lab/search/focused-runs.ts';
import type { FailedRun } from '../../../src/lab/search/shrink.ts';
import { LONG } from '../../support/tags.ts';
import { BUGS, DEVIATIONS } from '../bugs.ts';
import { SOLUTIONS, withFixture } from '../fixtures.ts';
import { SCRIPTED_BUGS } from '../optional-stages.ts';
import { SHAPE_BUGS } from '../shapes.ts';

function findFailedRun(program: StudentProgram, stage: Stage, seed: string): FailedRun | undefined {
  for (const play of planReceiverRuns(stage)) {
    const run = play({ program, stage, clusterSize: 3, seed });
    if (run !== undefined) return run;
  }
  return undefined;
}

test.for([
  ['vote granted in the term of a stale request', RULES.staleVoteRequest],
  ['votes twice', RULES.grantVote],
  ['vote reset by each heartbeat', RULES.votedFor],
  ['only the last term compared', RULES.upToDate],
  ['longer log wins', RULES.upToDate],
  ['follower accepts entries from a stale leader', RULES.staleAppendRequest],
  ['consistency check ignores the term', RULES.consistencyCheck],
  ['always truncates', RULES.conflict],
  ['only the first entry of a request is compared', RULES.conflict],
  ['only an entry of an earlier term is a conflict', RULES.conflict],
  ['overwrites a conflicting entry, but keeps the entries after it', RULES.conflict],
  ['known entries appended again if new ones follow', RULES.append],
  ['commits beyond a full batch of 8', RULES.followerCommit],
  ['commits beyond a full batch of 64', RULES.followerCommit],
  ['Figure 8 behind a new command', RULES.earlierTermEntries],
  ['tick: Figure 8 behind a new command', RULES.earlierTermEntries],
  ['pre-vote: Figure 8 behind a new command', RULES.earlierTermEntries],
  ['outbox: commits beyond the last new entry', RULES.followerCommit],
] as const)('a script finds the bug "%s" with each seed', LONG, async ([name, rule]) => {
  const bug = [...BUGS, ...SHAPE_BUGS].find((each) => each.name === name) ?? expect.unreachable();
  await withFixture(bug, (path) => {
    const program = loadProgram(path);
    for (const seed of ['1', '2', '3']) {
      const { simulation, violation } = findFailedRun(program, bug.stage, seed) ?? expect.unreachable();
      expect(diagnose(simulation, violation).reread).toContain(rule);
    }
  });
});

test.for(SCRIPTED_BUGS)('a script of stage $stage finds the bug "$name" with each seed', LONG, async (bug) => {
  await withFixture(bug, (path) => {
    const program = loadProgram(path);
    expect(['1', '2', '3'].filter((seed) => findFailedRun(program, bug.stage, seed) === undefined)).toEqual([]);
  });
});

test('a leader that sends its whole log with every heartbeat gets a note, and no solution does', LONG, async () => {
  const deviation = DEVIATIONS.find(({ name }) => name === 'whole log in every heartbeat') ?? expect.unreachable();
  for (const fixture of [deviation, ...SOLUTIONS]) {
    const notes = await withFixture(fixture, (path) => findNotes(loadProgram(path)));
    const hasNote = notes.some(({ text }) => deviation.expectedNote.test(text));
    expect(hasNote, fixture.name).toBe(fixture === deviation);
  }
});
