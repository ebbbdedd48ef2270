/**
 * Tests that a report identifies the node and the step in which a mistake was made, and cites only the rule of Figure 2
 * that was violated. Stalled elections are diagnosed too, and harmless deviations get a note.
 */

import { expect, test } from 'vitest';
import { diagnose } from '../../../src/lab/diagnose/diagnose.ts';
import { RULES } from '../../../src/lab/diagnose/figure2.ts';
import { findNotes } from '../../../src/lab/diagnose/notes.ts';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import { checkLiveness } from '../../../src/lab/search/liveness.ts';
import { hideUnknownMatchIndex } from '../../../src/lab/search/match-index.ts';
import { PersistenceChecker } from '../../../src/lab/search/persistence.ts';
import { Violation } from '../../../src/lab/search/safety.ts';
import { checkProgram } from '../../../src/lab/search/search.ts';
import { LabSimulation, type Step } from '../../../src/lab/search/simulation.ts';
import { Random } from '../../../src/lib/random.ts';
import { IS_DEEP_RUN } from '../../support/tags.ts';
import { BUGS, UNCONVENTIONAL_NODES } from '../bugs.ts';
import { type Edit, SOLUTIONS, applyEdit, createOutboxEdits, readSource, withFixture } from '../fixtures.ts';
import { SHAPES } from '../shapes.ts';
import { writeFiles } from '../student-files.ts';
import { checkFixture } from '../verdicts.ts';

test.for([
  ['always truncates', 'follower', 'message', RULES.conflict],
  ['heartbeat skips the consistency check', 'follower', 'message', RULES.consistencyCheck],
  ['follower reports its last index as matchIndex', 'follower', 'message', RULES.matchIndex],
  ['current term sent as lastLogTerm', 'candidate', 'timer', RULES.voteArguments],
  ['hurried: vote needs both a newer and a longer log', 'follower', 'message', RULES.upToDate],
  ['hurried: matchIndex kept from an earlier term', 'leader', 'message', RULES.leaderState],
  ['Figure 8', 'leader', 'message', RULES.earlierTermEntries],
] as const)('"%s" is blamed on a %s', async ([name, role, kind, rule]) => {
  const bug = BUGS.find((each) => each.name === name) ?? expect.unreachable();
  const { outcome } = await withFixture(bug, (path) =>
    checkProgram(loadProgram(path), { seed: 1, firstStage: IS_DEEP_RUN ? 1 : bug.stage }),
  );
  const { cause, steps, reread } = outcome.kind === 'failed' ? outcome.failure : expect.unreachable();
  expect(reread).toEqual([rule]);
  expect(steps[cause?.step ?? -1]).toMatchObject({ node: cause?.node, input: { kind }, state: { role } });
});

test.for([
  ['deposed leader retries', 1, RULES.replicate],
  // With this seed, the run ends with an exception on another node.
  ['deposed leader retries', 3, RULES.replicate],
  ['deposed leader sends a last heartbeat', 1, RULES.replicate],
  ['deposed leader retries, with an outbox', 1, RULES.heartbeat],
  ['deposed leader lets its heartbeat timer fire once more', 1, RULES.heartbeat],
] as const)('the report on "%s" with seed %d marks the step that sends', async ([name, seed, leaderRule]) => {
  const bug = BUGS.find((each) => each.name === name) ?? expect.unreachable();
  const { outcome } = await checkFixture(bug, seed);
  const { cause, steps, reread } = outcome.kind === 'failed' ? outcome.failure : expect.unreachable();
  expect(reread).toEqual([RULES.higherTerm, leaderRule]);
  expect(steps[cause?.step ?? -1]).toMatchObject({
    state: { role: 'follower' },
    sent: expect.arrayContaining([expect.objectContaining({ type: 'AppendEntries' })]),
  });
});

test.for([
  ['late request lowers commitIndex', -1, [RULES.commitIndex, RULES.followerCommit, RULES.apply]],
  ['new leader resets commitIndex', -1, [RULES.commitIndex, RULES.apply]],
  ['restored log taken for committed', 1, [RULES.commitIndex]],
] as const)('the report on "%s" marks the step that moved commitIndex', async ([name, direction, rules]) => {
  const bug = BUGS.find((each) => each.name === name) ?? expect.unreachable();
  const { outcome } = await withFixture(bug, (path) =>
    checkProgram(loadProgram(path), { seed: 1, firstStage: bug.stage }),
  );
  const { cause, steps, reread } = outcome.kind === 'failed' ? outcome.failure : expect.unreachable();
  const [before = 0, after = 0] = steps
    .filter(({ node }, position) => node === cause?.node && position <= (cause.step ?? -1))
    .slice(-2)
    .map(({ state }) => state.commitIndex);
  expect(Math.sign(after - before)).toBe(direction);
  expect(reread).toEqual(rules);
});

test.for<[string, Edit, RegExp]>([
  [
    'a leader splices its log',
    ['log.slice(prevLogIndex + 1)', 'log.splice(prevLogIndex + 1)'],
    /afterwards its own log is/,
  ],
  ['the placeholder entry at index 0 is applied', ['++this.lastApplied', 'this.lastApplied++'], /io\.apply\(null\)/],
  [
    'the heartbeat timer does nothing',
    ["'heartbeat') this.broadcast();", "'heartbeat') return;"],
    /"heartbeat" of n\d fires, and sends nothing/,
  ],
  [
    'the vote is not restored',
    ['Object.assign(this, saved);', 'Object.assign(this, saved, { votedFor: null });'],
    /constructor got .*"votedFor":\d/,
  ],
  [
    'the constructor persists before it restores the saved state',
    ['Object.assign(this, saved);', 'this.save(); Object.assign(this, saved);'],
    /its constructor persisted/,
  ],
])('the report describes the symptom if %s', async ([name, edit, text]) => {
  const { outcome } = await checkFixture({ name, edits: [edit] }, 1);
  expect(outcome).toMatchObject({ failure: { cause: { text: expect.stringMatching(text) } } });
});

test('a node that ignores a standing leader of an earlier term is not sent to its election timer', async () => {
  const edits: readonly Edit[] = [
    [
      'onTimer(name: string) {',
      "hears = false; onTimer(name: string) { if (name === 'silence') return void (this.hears = false);",
    ],
    [
      'if (m.term > this.currentTerm)',
      "if (m.type === 'RequestVote' && (this.hears || this.role === 'leader')) return; if (m.term > this.currentTerm)",
    ],
    [
      '< this.currentTerm) return this.reply(from, false, 0);',
      "< this.currentTerm) return; this.hears = true; this.io.setTimer('silence', 140);",
    ],
  ];
  const { outcome } = await checkFixture({ name: '', edits }, 1);
  expect(outcome).toMatchObject({ failure: { reread: [RULES.staleAppendRequest] } });
});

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
  [
    'heartbeats stop',
    ["this.io.setTimer('heartbeat', 50);", ''],
    /hears nothing from n\d for .* timer "election"/,
    RULES.heartbeat,
  ],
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
    for (const { id } of simulation.nodes) {
      simulation.execute({ id, node: id, trigger: { kind: 'timer' }, randomValue: id / 4 });
    }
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
  [/a new timeout for each/, 'reference.ts', ['this.io.random()', '(this.drawn ??= this.io.random())']],
  [/a new timeout for each/, 'zero-based.ts', ['this.io.random()', '(this.drawn ??= this.io.random())']],
  [/when it grants a vote/, 'zero-based.ts', ['this.votedFor = from; this.elapsed = 0;', 'this.votedFor = from;']],
  [/of an earlier term/, 'reference.ts', ['if (m.term < this', 'this.resetTimer(); if (m.term < this']],
  [
    /of an earlier term/,
    'game-loop.ts',
    ['if (m.term < this', "if (m.type === 'Append') this.postpone(); if (m.term < this"],
  ],
  [
    /of an earlier term/,
    'pre-vote.ts',
    ['if (isRequest ||', "if (m.type === 'MsgApp') this.resetElectionTimer(); if (isRequest ||"],
  ],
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

test.for([...SOLUTIONS, ...SHAPES, ...UNCONVENTIONAL_NODES])(
  'does not say of the correct node $name that it draws its timeout only once',
  async (node) => {
    const notes = await withFixture(node, (path) => findNotes(loadProgram(path)));
    expect(notes.filter(({ reread }) => reread === RULES.splitVote)).toEqual([]);
  },
);

const RETRY_EDITS: readonly Edit[] = [
  [
    'const lastLogIndex = this.lastIndex;',
    "this.ask(); } ask() { this.io.setTimer('retry', 50); const lastLogIndex = this.lastIndex;",
  ],
  [
    'else this.startElection();',
    "else if (name !== 'retry') this.startElection(); else if (this.role === 'candidate') this.ask();",
  ],
];

test.for<[string, readonly Edit[]]>([
  ['repeats its vote requests', RETRY_EDITS],
  ['sends from a timer', createOutboxEdits(1)],
  ['restarts the timer that sends at every message', [...createOutboxEdits(5), ['=== 1 && io', '> 0 && io']]],
])('reports no note for a correct node that %s', async ([name, edits]) => {
  expect(await withFixture({ name, edits }, (path) => findNotes(loadProgram(path)))).toEqual([]);
});

test('a timer that sends queued messages, and then changes and persists the state, gets no note on persistence', async () => {
  const edits: readonly Edit[] = [
    ...createOutboxEdits(1),
    ['this.send(to, m)); else if', 'this.send(to, m)), this.startElection(); else if'],
  ];
  await withFixture({ name: '', edits }, (path) => {
    const simulation = startSimulation(path);
    const step = simulation.execute({ id: 0, node: 1, trigger: { kind: 'timer' }, randomValue: 0 });
    const nextStep = simulation.execute({ id: 1, node: 1, trigger: { kind: 'timer' }, randomValue: 0 });
    expect([step?.state.currentTerm, nextStep?.state.currentTerm, nextStep?.sent.length]).toEqual([1, 2, 2]);
    const checker = new PersistenceChecker();
    checker.findStateLoss(simulation, nextStep ?? expect.unreachable());
    expect(checker.note).toBeUndefined();
  });
});

test('a candidate that sends its requests from a timer is not said to send none', async () => {
  const edits: readonly Edit[] = [...createOutboxEdits(1), [TIMEOUT_CODE, '200']];
  const { outcome } = await checkFixture({ name: '', edits }, 1);
  expect(outcome).toMatchObject({ failure: { reread: [RULES.splitVote] } });
});

test.for([
  ['by id', 'this.own', true],
  ['by id minus one, in a long array', 'Array.from({ length: 9 }, (_, i) => this.own[i + 1] ?? 0)', false],
  ['by position, in a long array', '[...this.io.peers.map((peer) => this.own[peer]), 0, 0, 0]', false],
  ['as the index after the last match', 'this.own.map((index) => index + 1)', false],
] as const)('a matchIndex that is kept %s is checked only if the lab understands it', async ([, value, isChecked]) => {
  const source = readSource({ name: '' }).replaceAll('this.matchIndex', 'this.own');
  const path = writeFiles(
    applyEdit(source, ['matchIndex: number[] = [];', `own = []; get matchIndex() { return ${value}; }`]),
  );
  const simulation = new LabSimulation(hideUnknownMatchIndex(loadProgram(path)), 3, 3);
  simulation.start(new Random(1));
  checkLiveness(simulation, { seed: 1, downNodeIds: [1] });
  expect(simulation.nodes.some(({ state }) => state.matchIndex !== undefined)).toBe(isChecked);
});

/** These edits make the reference solution queue the messages that it receives, and handle them from a timer. */
const INBOX_EDITS: readonly Edit[] = [
  ['Object.assign(this, saved);', 'this.inbox = []; Object.assign(this, saved);'],
  [
    "if (name === 'heartbeat')",
    "if (name === 'drain') this.inbox.splice(0).forEach((args) => this.handle(...args)); else if (name === 'heartbeat')",
  ],
  ['onMessage(', "onMessage(...args) { if (this.inbox.push(args) === 1) this.io.setTimer('drain', 20); } handle("],
];

function fireTimer(simulation: LabSimulation, node: number): Step {
  const action = { id: simulation.steps.length, node, trigger: { kind: 'timer' }, randomValue: 0 } as const;
  return simulation.execute(action) ?? expect.unreachable();
}

/** Delivers to `node` the message that a step has sent to it. */
function deliver(simulation: LabSimulation, { sent }: Step, node: number): void {
  const message = sent.find(({ to }) => to === node) ?? expect.unreachable();
  simulation.execute({ id: simulation.steps.length, node, trigger: { kind: 'message', message }, randomValue: 0 });
}

/**
 * Delivers the request of a step to a node with an inbox, and its response to the sender. Returns the sender's next
 * timer step.
 */
function completeRequest(simulation: LabSimulation, step: Step, node: number): Step {
  deliver(simulation, step, node);
  deliver(simulation, fireTimer(simulation, node), step.node);
  return fireTimer(simulation, step.node);
}

test('a timer that answers one queued message, and learns of a later term from the next, gets no note on persistence', () =>
  withFixture({ name: '', edits: INBOX_EDITS }, (path) => {
    const simulation = startSimulation(path);
    const requestOfN1 = fireTimer(simulation, 1);
    fireTimer(simulation, 2);
    const requestOfN2 = fireTimer(simulation, 2);
    for (let count = 0; count < 3; count++) fireTimer(simulation, 3);
    deliver(simulation, requestOfN1, 3);
    const rejection = fireTimer(simulation, 3);
    deliver(simulation, requestOfN2, 1);
    deliver(simulation, rejection, 1);
    const step = fireTimer(simulation, 1);
    expect([step.state.currentTerm, step.sent.length]).toEqual([3, 1]);
    const checker = new PersistenceChecker();
    checker.findStateLoss(simulation, step);
    expect(checker.note).toBeUndefined();
  }));

test('a step names the timer that changed the state, besides the timer that sent a message', () =>
  withFixture({ name: '', edits: INBOX_EDITS }, (path) => {
    const simulation = startSimulation(path);
    completeRequest(simulation, fireTimer(simulation, 1), 2);
    simulation.execute({ id: 100, node: 1, trigger: { kind: 'command' }, randomValue: 0 });
    const step = completeRequest(simulation, simulation.steps.at(-1) ?? expect.unreachable(), 2);
    expect(step).toMatchObject({ input: { earlierName: 'drain', name: 'heartbeat' }, state: { commitIndex: 1 } });
  }));

test('names a vote for a candidate whose log is behind, if the voter handles the request from a timer', () =>
  withFixture({ name: '', edits: [...INBOX_EDITS, ['m.lastLogTerm >', 'true || m.lastLogTerm >']] }, (path) => {
    const simulation = startSimulation(path);
    deliver(simulation, completeRequest(simulation, fireTimer(simulation, 1), 2), 3);
    fireTimer(simulation, 3);
    simulation.execute({ id: 100, node: 1, trigger: { kind: 'command' }, randomValue: 0 });
    completeRequest(simulation, simulation.steps.at(-1) ?? expect.unreachable(), 2);
    expect(() => completeRequest(simulation, fireTimer(simulation, 3), 2)).toThrow(/n3 leads term 2 without/);
    expect(diagnose(simulation, new Violation('Leader Completeness', '', [3]))).toMatchObject({
      cause: { node: 2, text: expect.stringMatching(/votes for n3, whose log \[\] is less up-to-date/) },
      reread: [RULES.upToDate],
    });
  }));

test('a leader may count an entry that a peer has stored and replaced within one step', () =>
  withFixture({ name: '', edits: INBOX_EDITS }, (path) => {
    const simulation = new LabSimulation(loadProgram(path), 5, 3);
    simulation.start(new Random(1));
    const electAndSendCommand = (node: number): Step => {
      const request = fireTimer(simulation, node);
      for (const voter of [3, 4]) {
        deliver(simulation, request, voter);
        deliver(simulation, fireTimer(simulation, voter), node);
      }
      fireTimer(simulation, node);
      const action = { id: simulation.steps.length, node, trigger: { kind: 'command' }, randomValue: 0 } as const;
      return simulation.execute(action) ?? expect.unreachable();
    };
    const requestOfTerm1 = electAndSendCommand(1);
    fireTimer(simulation, 5);
    const requestOfTerm2 = electAndSendCommand(5);
    deliver(simulation, requestOfTerm1, 2);
    deliver(simulation, requestOfTerm2, 2);
    deliver(simulation, fireTimer(simulation, 2), 1);
    expect(fireTimer(simulation, 1).state.matchIndex?.[2]).toBe(1);
    expect(simulation.node(2).state.log).toEqual([{ term: 2, command: 'b' }]);
  }));

test('a leader that handles a response from a timer is not said to have had no response', async () => {
  const edits: readonly Edit[] = [...INBOX_EDITS, ['let index = m.prevLogIndex;', 'let index = m.prevLogIndex + 1;']];
  await withFixture({ name: '', edits }, (path) => {
    const simulation = startSimulation(path);
    const heartbeat = completeRequest(simulation, fireTimer(simulation, 1), 2);
    expect(() => completeRequest(simulation, heartbeat, 2)).toThrow(/matchIndex 1 for n2/);
    const { cause } = diagnose(simulation, new Violation('matchIndex is true', '', [1, 2]));
    expect(cause?.text).toMatch(/n2 responds with matchIndex 1, but its log \[\]/);
  });
});
