/**
 * Tests stage 4 of the lab, which crashes a node whenever it has sent a message that depends on state it has not
 * persisted. Such a run fails only if the lost state leads to a safety violation.
 */

import { expect, test } from 'vitest';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import { Adversary } from '../../../src/lab/search/adversary.ts';
import { PersistenceChecker } from '../../../src/lab/search/persistence.ts';
import { type FailedRun, playRun } from '../../../src/lab/search/shrink.ts';
import { LabSimulation } from '../../../src/lab/search/simulation.ts';
import { Random } from '../../../src/lib/random.ts';
import { type Edit, withFixture } from '../fixtures.ts';

const NO_SAVE_AFTER_OWN_VOTE: Edit = ['new Set([this.io.id]); this.save();', 'new Set([this.io.id]);'];
const NO_SAVE_AFTER_STEP_DOWN: Edit = ['this.votedFor = null; this.save();', 'this.votedFor = null;'];
const NO_SAVE_AFTER_COMMAND: Edit = ['command }); this.save();', 'command });'];
const SAVE_AFTER_EACH_REQUEST_VOTE: Edit = [
  'lastLogIndex, lastLogTerm });',
  'lastLogIndex, lastLogTerm }); this.save();',
];
const RESTORE_CODE = 'Object.assign(this, saved);';

/** Plays runs of stage 4 against the edited reference solution, until one fails. */
function searchForFailure(
  edits: readonly Edit[],
  runCount: number,
): Promise<{ run: FailedRun | undefined; note: string | undefined }> {
  return withFixture({ name: 'edited', edits }, (path) => {
    const program = loadProgram(path);
    const persistence = new PersistenceChecker();
    let run: FailedRun | undefined;
    for (let runIndex = 0; runIndex < runCount && run === undefined; runIndex++) {
      const seed = String(runIndex);
      run = playRun({ program, stage: 4, clusterSize: 3, seed }, (simulation) => {
        new Adversary(simulation, new Random(seed), persistence).runLeadershipPeriods(1 + (runIndex % 6));
        return undefined;
      });
    }
    return { run, note: persistence.note?.text };
  });
}

test.for<[string, readonly Edit[]]>([
  ['its own vote', [NO_SAVE_AFTER_OWN_VOTE]],
  ['its own vote and a later term', [NO_SAVE_AFTER_OWN_VOTE, NO_SAVE_AFTER_STEP_DOWN]],
  [
    'a vote (which it persists only after replying)',
    [
      ['from; this.save();', 'from;'],
      ['voteGranted });', 'voteGranted }); this.save();'],
    ],
  ],
  ['a command that it appended as leader', [NO_SAVE_AFTER_COMMAND]],
  [
    'its no-op entry',
    [
      [
        "this.io.clearTimer('election');",
        "this.io.clearTimer('election'); this.log.push({ term: this.currentTerm, command: null });",
      ],
    ],
  ],
  [
    'entries that replaced others',
    [
      ['let index = m.prevLogIndex;', 'let index = m.prevLogIndex; const { length } = this.log;'],
      ['m.entries.length > 0', 'this.log.length > length'],
    ],
  ],
  [
    'its term (which it restores from its last log entry)',
    [[RESTORE_CODE, `${RESTORE_CODE} this.currentTerm = this.log.at(-1).term;`]],
  ],
  [
    'its own vote (which it persists but does not restore)',
    [[RESTORE_CODE, `${RESTORE_CODE} if (this.votedFor === io.id) this.votedFor = null;`]],
  ],
  ['all its state (which its constructor overwrites on disk)', [[RESTORE_CODE, `this.save(); ${RESTORE_CODE}`]]],
])('a node that forgets %s violates a safety property', async ([, edits]) => {
  const { run } = await searchForFailure(edits, 400);
  expect(run?.violation.property).toMatch(/Safety|Log Matching|Leader Completeness|Committed is stored/);
  expect(run?.actions.map(({ trigger }) => trigger.kind)).toContain('restart');
});

test.for<[string, readonly Edit[], RegExp]>([
  ['a term in which it has neither voted nor stored an entry', [NO_SAVE_AFTER_STEP_DOWN], /follower .* currentTerm/],
  // Section 10.2.1 of the Raft dissertation recommends that a leader sends entries while it is still persisting them.
  [
    'a command that it is still sending',
    [['this.save(); this.broadcast();', 'this.broadcast(); this.save();']],
    /leader .* log/,
  ],
])('a node that forgets %s passes, with a note in the report', async ([, edits, note]) => {
  expect(await searchForFailure(edits, 40)).toEqual({ run: undefined, note: expect.stringMatching(note) });
});

test('a node that persists before it sends gets no note', async () => {
  expect(await searchForFailure([], 40)).toEqual({ run: undefined, note: undefined });
});

test('a crash between two sends keeps the second message from being sent', () =>
  withFixture({ name: 'edited', edits: [NO_SAVE_AFTER_OWN_VOTE, SAVE_AFTER_EACH_REQUEST_VOTE] }, (path) => {
    const simulation = new LabSimulation(loadProgram(path), 3, 4);
    simulation.start(new Random(1));
    const timeoutStep =
      simulation.execute({ id: 0, node: 1, trigger: { kind: 'timer' }, randomValue: 0 }) ?? expect.unreachable();
    expect(new PersistenceChecker().findStateLoss(simulation, timeoutStep)).toMatchObject({
      callCount: 1,
      fields: ['currentTerm', 'votedFor'],
    });
    const restartStep = simulation.execute({
      id: 1,
      node: 1,
      trigger: { kind: 'restart', callCount: 1 },
      randomValue: 0,
    });
    expect(restartStep).toMatchObject({ input: { isTorn: true }, state: { currentTerm: 0, votedFor: null } });
    expect([simulation.sentMessages, timeoutStep.sent]).toMatchObject([[{ to: 2 }], [{ to: 2 }]]);
  }));
