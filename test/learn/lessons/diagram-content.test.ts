/** Tests the stories (step-by-step explanations) of handwritten traces, and the descriptions of the Raft rules. */
import { describe, expect, test } from 'vitest';
import { describeRule } from '../../../src/learn/lessons/rules.ts';
import { buildDiagramContent } from '../../../src/learn/lessons/diagram-content.ts';
import { layOutDiagram } from '../../../src/learn/web/pictures/space-time-layout.ts';
import { MUTANTS } from '../../../src/sim/mutants/index.ts';
import type { Frame, LogEntry, TraceEvent, ServerState, Trace, Violation } from '../../../src/sim/trace/trace.ts';
import { findViolation } from '../../sim/trace/find-violation.ts';

test('every Raft rule that can be disabled has a description', () => {
  expect(MUTANTS.filter(({ name }) => describeRule(name).text === describeRule('unknown').text)).toEqual([]);
  expect(describeRule('commits-old-terms-by-counting')).toMatchObject({
    name: 'current-term commit',
    section: '§5.4.2',
  });
});

describe('the story of a trace without timestamps or messages', () => {
  const X1: LogEntry = { index: 1, term: 1, command: 'x=1' };
  const X2: LogEntry = { index: 1, term: 2, command: 'x=2' };
  const Y3: LogEntry = { index: 2, term: 2, command: 'y=3' };
  const FOLLOWER: ServerState = {
    id: 0,
    status: 'running',
    role: 'follower',
    membership: 'voter',
    currentTerm: 1,
    votedFor: undefined,
    votes: [],
    snapshot: undefined,
    log: [],
    commitIndex: 0,
    lastApplied: 0,
    progress: [],
    electionTimer: undefined,
    faults: [],
  };
  type ServerChange = readonly [id: number, state: Partial<ServerState>, event?: TraceEvent];
  const TWO_LEADERS: readonly ServerChange[] = [
    [1, { role: 'leader' }],
    [1, { log: [X1] }],
    [2, { role: 'leader', currentTerm: 2 }],
    [2, { log: [X2] }],
  ];

  function createTrace(changes: readonly ServerChange[]): Trace {
    let servers = [1, 2, 3].map((id) => ({ ...FOLLOWER, id }));
    return changes.map(([id, state, event]): Frame => {
      servers = servers.map((server) => (server.id === id ? { ...server, ...state } : server));
      return {
        atMs: 0,
        servers,
        links: [],
        pending: [],
        received: [],
        sent: [],
        events: event === undefined ? [] : [event],
      };
    });
  }

  function buildDiagramLines(changes: readonly ServerChange[], violation?: Violation): readonly string[] {
    const trace = createTrace(changes);
    const { title, steps } = buildDiagramContent(trace, violation ?? findViolation(trace));
    return [title, ...steps.map(({ text }) => text)];
  }

  test('explains a violation of Leader Append-Only', () => {
    expect(buildDiagramLines([...TWO_LEADERS, [1, { log: [] }]])).toMatchInlineSnapshot(`
      [
        "A leader changed its own log",
        "n1 leads term 1.",
        "n1 appends \`x=1\` at index 1. No other server has it.",
        "n1 **deletes** \`x=1\` at index 1 while it leads term 1.",
      ]
    `);
  });

  test('explains a violation of Log Matching', () => {
    expect(
      buildDiagramLines([
        ...TWO_LEADERS,
        [2, { log: [X2, Y3] }],
        [1, { role: 'follower', currentTerm: 2, log: [X1, Y3] }],
      ]),
    ).toMatchInlineSnapshot(`
      [
        "Two logs differ before a shared entry",
        "n1, leader of term 1, appends \`x=1\` at index 1. No other server has it.",
        "n2 wins term 2. It appends \`x=2\` at index 1. No other server has it.",
        "n1 now has an entry of term 2 at index 2, like n2. **But their logs differ at index 1:** \`x=1\` and \`x=2\`.",
      ]
    `);
  });

  test('explains a violation of State Machine Safety', () => {
    expect(buildDiagramLines([...TWO_LEADERS, [2, { lastApplied: 1 }], [1, { lastApplied: 1 }]]))
      .toMatchInlineSnapshot(`
      [
        "Two entries applied at one index",
        "n1, leader of term 1, appends \`x=1\` at index 1. No other server has it.",
        "n2 wins term 2. It appends \`x=2\` at index 1. No other server has it.",
        "n2 **applies** \`x=2\` at index 1 to its state machine.",
        "n1 still acts as leader of term 1. It **applies** \`x=1\` at index 1 to its state machine. **n2 has applied a different entry there.**",
      ]
    `);
  });

  test('explains a violation of Leader Completeness when the commit comes after the election', () => {
    expect(buildDiagramLines([...TWO_LEADERS, [1, { commitIndex: 1 }]])).toMatchInlineSnapshot(`
      [
        "A leader lacks a committed entry",
        "n1, leader of term 1, appends \`x=1\` at index 1. No other server has it.",
        "n2 leads term 2.",
        "n1 still acts as leader of term 1. It marks \`x=1\` as **committed**. **n2 lacks the committed entry** \`x=1\`.",
      ]
    `);
  });

  test('explains a lost write', () => {
    const changes: readonly ServerChange[] = [
      [1, { role: 'leader' }, { kind: 'request', id: 1, server: 1, text: 'set x=1' }],
      [1, { log: [X1] }],
      [1, {}, { kind: 'response', id: 1, server: 1, outcome: 'ok', text: 'ok', entry: X1 }],
      [2, { role: 'leader', currentTerm: 2 }],
      [2, {}, { kind: 'request', id: 2, server: 2, text: 'get x' }],
      [2, {}, { kind: 'response', id: 2, server: 2, outcome: 'ok', text: 'not found', entry: undefined }],
    ];
    expect(
      buildDiagramLines(changes, {
        property: 'Linearizability',
        frameIndex: 5,
        servers: [2],
        entry: undefined,
        requests: [1, 2],
        text: '',
      }),
    ).toMatchInlineSnapshot(`
      [
        "An acknowledged write was lost",
        "n1, leader of term 1, appends \`x=1\` at index 1. No other server has it.",
        "n1 **acknowledges** the write \`x=1\` to its client.",
        "n2 wins term 2. It answers a client’s \`get x\` with \`not found\`. **The read misses the acknowledged write.**",
      ]
    `);
  });

  test('falls back to the text of the violation if the frames do not explain it', () => {
    const violation: Violation = {
      property: 'Election Safety',
      frameIndex: 0,
      servers: [1],
      entry: undefined,
      requests: [],
      text: 'Two were elected.',
    };
    expect(buildDiagramLines(TWO_LEADERS, violation)).toEqual(['Election Safety is violated', 'Two were elected.']);
  });

  test('merges consecutive terms in which nothing happens into one band of the diagram', () => {
    const trace = createTrace([
      ...TWO_LEADERS,
      ...Array.from({ length: 500 }, (_, i): ServerChange => [3, { currentTerm: i + 3 }]),
    ]);
    const { laneEvents, length } = layOutDiagram(buildDiagramContent(trace, undefined), [], 650, false);
    expect(laneEvents.at(-1)).toMatchObject({ serverId: 3, band: { firstTerm: 3, lastTerm: 502 } });
    expect(length).toBe(650);
  });
});
