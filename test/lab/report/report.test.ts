/**
 * Tests what a report shows of a run, and that nothing in the student's code can break the report's layout or control
 * the terminal.
 */

import { expect, test } from 'vitest';
import { measureWidth } from '../../../src/dashboard/terminal/text.ts';
import type { Failure, LabResult, NodeState, FailureStep } from '../../../src/lab/protocol.ts';
import { formatReport } from '../../../src/lab/report/report.ts';
import { NO_SITUATIONS } from '../../../src/lab/search/situations.ts';

const FOLLOWER: NodeState = { role: 'follower', currentTerm: 0, votedFor: null, log: [], commitIndex: 0 };
const createMessageInput = (id: number): FailureStep['input'] => ({ kind: 'message', id, isRepeated: false });

/** Returns the three steps in which `node` is elected by n3. */
function createElection(node: number, term: number): readonly [FailureStep, FailureStep, FailureStep] {
  const state = { ...FOLLOWER, currentTerm: term, votedFor: node };
  const noOutput = { sent: [], applied: [], printed: [] };
  const createSentMessages = (id: number, from: number, to: number, type: string): FailureStep['sent'] => [
    { id, from, to, type, json: JSON.stringify({ type, term }) },
  ];
  const [requestId, responseId] = [2 * term, 2 * term + 1];
  const timer = { kind: 'timer', name: 'election' } as const;
  return [
    {
      ...noOutput,
      node,
      input: timer,
      state: { ...state, role: 'candidate' },
      sent: createSentMessages(requestId, node, 3, 'Ask'),
    },
    {
      ...noOutput,
      node: 3,
      input: createMessageInput(requestId),
      state,
      sent: createSentMessages(responseId, 3, node, 'Grant'),
    },
    { ...noOutput, node, input: createMessageInput(responseId), state: { ...state, role: 'leader' } },
  ];
}

function createElections(count: number): readonly FailureStep[] {
  return Array.from({ length: count }, (_, i) => createElection(1 + (i % 2), i + 1)).flat();
}

function createResult(steps: readonly FailureStep[], overrides: Partial<Failure> = {}, clusterSize = 3): LabResult {
  const ids = Array.from({ length: clusterSize }, (_, i) => i + 1);
  const failure: Failure = {
    stage: 2,
    property: 'Some Property',
    definition: 'it holds (§5)',
    text: 'It did not hold.',
    nodes: [1],
    start: ids.map((node) => ({ node, state: FOLLOWER, sent: [], printed: [] })),
    steps,
    end: ids.map((node) => ({
      node,
      state: steps.findLast((step) => step.node === node)?.state ?? FOLLOWER,
      isDown: false,
      timers: node === 2 ? [] : [{ name: 'election', remainingMs: 150 }],
    })),
    reread: ['A rule'], // The rules of Figure 2 to read again.
    ...overrides,
  };
  const situations = { ...NO_SITUATIONS, electionsWon: 1200, contestedTerms: 30 };
  const passed = [{ stage: 1, runs: 1400, faults: ['partitions'], situations }] as const;
  return { seed: 1, attempted: [1, 2, 3, 4], passed, untested: [], notes: [], outcome: { kind: 'failed', failure } };
}

function format(result: LabResult, width = 80): string {
  return formatReport(result, { width, isColored: false });
}

test('a failure shows its steps with what they printed, the final state, the cause and the rule', () => {
  const [timer, request, response] = createElection(1, 40);
  const log = [{ term: 40, command: 'a' }];
  const steps: readonly FailureStep[] = [
    timer,
    { ...request, printed: ['I vote'] },
    response,
    { ...response, input: { kind: 'command', command: 'a' }, state: { ...response.state, log } },
    { ...request, input: { kind: 'message', id: 80, isRepeated: true }, sent: [] },
  ];
  const result = createResult(steps, { cause: { text: 'n3 votes.', node: 3, step: 1 } });
  expect(`\n${format(result)}`).toMatchInlineSnapshot(`
    "
    ✓ Stage 1, election: passed 1,400 runs with 1,200 elections won and 30 contested
      terms.
    ✗ Stage 2, replication: It did not hold.
      This violates "Some Property": it holds (§5).

       step  n1  n2  n3
          1  ●   │   │  timer "election" fires
             │   │   │    → candidate, term 40, votedFor n1
        » 2  ○───────▶  Ask term=40
             │   │   │    console: I vote
             │   │   │    → term 40, votedFor n1
             │   │   │    → sends Grant term=40
          3  ◀───────○  Grant term=40
             │   │   │    → leader
          4  ●   │   │  a client sends the command a
             │   │   │    → log [a⁴⁰]
          5  ○───────▶  again: Ask term=40 (sent in step 1)
      Messages that are not shown have not arrived.

      At the end
          role      term  votedFor  commitIndex  log    running timers
      n1  leader    40    n1        0            [a⁴⁰]  election in 150 ms
      n2  follower  0     null      0            []     none
      n3  follower  40    n1        0            []     election in 150 ms
      In a log, a² is an entry of term 2 with the command a, and ∅ is a no-op.
      Indexes begin at 1.

      Where to look: » step 2
      n3 votes.

      Reread in Figure 2
      · A rule
    "
  `);
});

test('the report of a long run collapses each uneventful election into one line', () => {
  // An election is shown in full if it is the last one, contains the step that caused the failure, or has printed
  // output.
  const steps = createElections(5).map((step, i) => (i === 4 ? { ...step, printed: ['hello'] } : step));
  const text = format(createResult(steps, { cause: { text: 'Here.', step: 7 } }));
  expect(text.match(/\d+–\d+.*/g)).toEqual([
    '1–3  ●   │   │  is elected in term 1 by n3',
    '10–12  │   ●   │  is elected in term 4 by n3',
  ]);
  expect(text).toMatch(/console: hello.*» 8 .* 15 /s);
});

test('the report of a long liveness check shows only the steps around the cause of the failure, and summarizes the rest', () => {
  const steps = createElections(1000).map((step, i) => ({ ...step, atMs: 5 * i }));
  const text = format(createResult(steps, { property: 'A leader stays', cause: { text: 'Here.', step: 2000 } }));
  expect(text.split('\n').length).toBeLessThan(45);
  expect(text).toMatch(/1,995 more steps\n » 2001 .*999 more steps\n {2}In 15.0 s of virtual time: 1,000 × timer/s);
});

test('if safety is violated late in the fault-free phase, the report shows the step that violates it', () => {
  const steps = createElections(1000).map((step, i) => ({ ...step, atMs: 5 * i }));
  const text = format(createResult(steps, { property: 'Election Safety', cause: { text: 'Here.', step: 2000 } }));
  expect(text).toMatch(/998 more steps\n +3000 /);
});

test('the report of a passing solution says what was checked, and how to check more', () => {
  const text = format({ ...createResult([]), outcome: { kind: 'passed' } });
  expect(text).toMatch(/passed 1,400 runs with 1,200 elections won.*with partitions.*--seed 2/s);
  expect(text).not.toMatch(/correct/i);
});

test.each([80, 100])(
  'text from the student’s code stays within %i columns, and cannot control the terminal',
  (width) => {
    const hostileText = `\u001b[2J\r\t\u202e${'漢'.repeat(90)} 🙂\n${'x'.repeat(150)}END ${'word '.repeat(500)}`;
    const state = { ...FOLLOWER, log: Array.from({ length: 99 }, () => ({ term: 1, command: hostileText })) };
    const sent = [
      { id: 1, from: 1, to: 5, type: hostileText, json: JSON.stringify({ [hostileText]: [[hostileText]] }) },
    ];
    const step = { node: 1, state, sent, applied: [hostileText], printed: [hostileText] };
    const location = { file: hostileText, line: 7, source: hostileText };
    const error = {
      kind: 'exception',
      message: hostileText,
      remedy: hostileText,
      location,
      fields: { [hostileText]: hostileText },
    } as const;
    const steps: readonly FailureStep[] = [
      { ...step, input: { kind: 'timer', name: hostileText } },
      { ...step, node: 5, input: { kind: 'message', id: 1, isRepeated: false } },
    ];
    const result = createResult(steps, { error, cause: { text: hostileText } }, 5);
    const lines = format({ ...result, notes: [{ text: hostileText, reread: hostileText }] }, width).split('\n');
    expect(lines.filter((line) => measureWidth(line) > width || /[\p{Cc}\p{Cf}]/u.test(line))).toEqual([]);
    expect(lines.join('')).toContain('xEND');
  },
);

test('a burst of commands and the routine steps of a very long run take one row each', () => {
  const election = createElection(1, 1);
  const { state } = election[2];
  const log = Array.from({ length: 20 }, (_, i) => ({ term: 1, command: `c${i}` }));
  const idleStep = { node: 1, state: { ...state, log }, sent: [], applied: [], printed: [] };
  const commands = log.map(({ command }, i): FailureStep => ({
    ...idleStep,
    input: { kind: 'command', command },
    state: { ...state, log: log.slice(0, i + 1) },
  }));
  const heartbeats = Array.from({ length: 60 }, (): FailureStep => ({
    ...idleStep,
    input: { kind: 'timer', name: 'beat' },
  }));
  const cause = { step: 40, text: 'This step is wrong.' };
  const report = format(createResult([...election, ...commands, ...heartbeats], { cause })).replaceAll('\u00a0', ' ');
  expect(report).toMatch(/4–23 .* 20 × command\n.*→ n1: log \[c0¹ .* … /);
  expect(report).toMatch(/24–40 .* 17 × timer "beat"\n *» 41 /);
  expect(report).toMatch(/42–78 .* 37 × timer "beat"\n *79 /);
});
