/**
 * Tests the diagnosis of stalled elections, and the notes on harmless deviations. `diagnose.long.test.ts` covers the mistakes
 * that only later stages find.
 */
import { expect, test } from 'vitest';
import { diagnose } from '../../../src/demo/lab/diagnose.ts';
import { RULES } from '../../../src/demo/lab/figure2.ts';
import { checkLiveness } from '../../../src/demo/lab/liveness.ts';
import { loadProgram } from '../../../src/demo/lab/load-program.ts';
import { findNotes } from '../../../src/demo/lab/notes.ts';
import { Violation } from '../../../src/demo/lab/safety.ts';
import { LabSimulation } from '../../../src/demo/lab/simulation.ts';
import { Random } from '../../../src/lib/random.ts';
import { type Edit, SOLUTIONS, withFixture } from './fixtures.ts';

const TIMEOUT_CODE = '150 + 150 * this.io.random()';
const BECOME_FOLLOWER_CODE = "this.role = 'follower'; this.resetTimer();";
const RESET_ON_REJECTION: Edit = [
  'if (voteGranted) {',
  "if (this.role !== 'leader') this.resetTimer(); if (voteGranted) {",
];

function startSimulation(path: string): LabSimulation {
  const simulation = new LabSimulation(loadProgram(path), 3, 3);
  simulation.start(new Random(1));
  return simulation;
}

test.for<[string, Edit, RegExp, string]>([
  ['no timer is started', ['saved); this.resetTimer();', 'saved);'], /without a running timer/, RULES.electionTimer],
  [
    'an equally up-to-date log is rejected',
    ['m.lastLogIndex >=', 'm.lastLogIndex >'],
    /as up-to-date as its own/,
    RULES.upToDate,
  ],
  ['a vote is never reset', ['this.votedFor = null;', ''], /a vote of an earlier term/, RULES.votedFor],
  ['the majority is too large', ['+ 1) / 2', '+ 1) / 2 + 2'], /2 of 3 nodes .* stays a candidate/, RULES.majority],
  ['the timeout is fixed', [TIMEOUT_CODE, '200'], /together, every 200 ms/, RULES.splitVote],
  ['the timeout is too short', [TIMEOUT_CODE, '2 + 3 * this.io.random()'], /take 10 ms/, RULES.timing],
  ['heartbeats stop', ["this.io.setTimer('heartbeat', 50);", ''], /sends n\d nothing for/, RULES.heartbeat],
  [
    'heartbeats do not reset the election timer',
    [BECOME_FOLLOWER_CODE, "this.role = 'follower';"],
    /did not postpone/,
    RULES.electionTimer,
  ],
])('names the cause if %s', async ([, edit, text, rule]) => {
  const diagnosis = await withFixture({ name: '', edits: [edit] }, (path) => {
    const simulation = startSimulation(path);
    // Force a split vote before the liveness check, so that every node has voted and a second election is needed.
    for (const { id } of simulation.nodes)
      simulation.execute({ id, node: id, trigger: { kind: 'timer' }, randomValue: id / 4 });
    try {
      checkLiveness(simulation, { seed: 1, downNodeIds: [] });
    } catch (error) {
      if (error instanceof Violation) return diagnose(simulation, error);
      throw error;
    }
    return undefined;
  });
  expect(diagnosis).toMatchObject({ cause: { text: expect.stringMatching(text) }, reread: [rule] });
});

test('the liveness check waits longer for a node with slow timers', async () => {
  await withFixture(
    {
      name: '',
      edits: [
        [TIMEOUT_CODE, '16_000 + 4000 * this.io.random()'],
        ["'heartbeat', 50", "'heartbeat', 2000"],
      ],
    },
    (path) => {
      const simulation = startSimulation(path);
      checkLiveness(simulation, { seed: 1, downNodeIds: [] });
      expect(simulation.nodes.map(({ appliedCount }) => appliedCount)).toEqual([1, 1, 1]);
    },
  );
});

test.for<[RegExp, string, Edit]>([
  [/when it refuses a vote/, 'reference.ts', RESET_ON_REJECTION],
  [/learns of a later term/, 'reference.ts', ["if (this.role === 'leader') this.resetTimer();", 'this.resetTimer();']],
  [/when it grants a vote/, 'reference.ts', ['from; this.save(); this.resetTimer();', 'from; this.save();']],
  [
    /response from a later term/,
    'reference.ts',
    ['(m.term > this.currentTerm)', "(m.term > this.currentTerm && !m.type.endsWith('Reply'))"],
  ],
  [/when it grants a vote/, 'zero-based.ts', ['this.votedFor = from; this.elapsed = 0;', 'this.votedFor = from;']],
])('reports the note "%s" for an edit of %s', async ([text, file, edit]) => {
  const notes = await withFixture({ name: '', file, edits: [edit] }, (path) => findNotes(loadProgram(path)));
  expect(notes.map((note) => note.text)).toEqual([expect.stringMatching(text)]);
});

test.for(SOLUTIONS.filter(({ name }) => ['reference', 'ticking', 'batching', 'zero-based'].includes(name)))(
  'reports no note for the solution $name',
  async (solution) => {
    expect(await withFixture(solution, (path) => findNotes(loadProgram(path)))).toEqual([]);
  },
);
