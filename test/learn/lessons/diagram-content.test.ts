/**
 * A story is the step-by-step explanation of a run. These tests check the stories of handwritten traces and of each
 * level's solution, and the descriptions of the Raft rules.
 */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type DiagramContent, buildDiagramContent } from '../../../src/learn/lessons/diagram-content.ts';
import { playLevel } from '../../../src/learn/lessons/level-play.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { describeRule } from '../../../src/learn/lessons/rules.ts';
import { layOutDiagram, measureCommand } from '../../../src/learn/web/pictures/space-time-layout.ts';
import { defined } from '../../../src/lib/assert.ts';
import type { Executor } from '../../../src/script/executor.ts';
import { MUTANTS } from '../../../src/sim/mutants/index.ts';
import type { Frame, LogEntry, ServerState, Trace, TraceEvent, Violation } from '../../../src/sim/trace/trace.ts';
import { findViolation } from '../../sim/trace/find-violation.ts';
import { LONG } from '../../support/tags.ts';
import { startExecutor } from './start-executor.ts';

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
    const request = { kind: 'request', isRetry: false } as const;
    const write = { kind: 'set', key: 'x', value: '1' } as const;
    const changes: readonly ServerChange[] = [
      [1, { role: 'leader' }, { ...request, id: 1, server: 1, step: write, text: 'set x 1' }],
      [1, { log: [X1] }],
      [1, {}, { kind: 'response', id: 1, server: 1, outcome: 'ok', text: 'ok', entry: X1 }],
      [2, { role: 'leader', currentTerm: 2 }],
      [2, {}, { ...request, id: 2, server: 2, step: { kind: 'get', key: 'x' }, text: 'get x' }],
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

function parseIds(text = ''): readonly number[] {
  return Array.from(text.matchAll(/n(\d+)/g), ([, id]) => Number(id));
}

/**
 * Checks the text of each step against the frames of the trace. It does not use `story.history`, which is under test
 * too.
 */
function expectStoryMatchesTrace({ steps, deliveries }: DiagramContent, trace: Trace): void {
  for (const { frameIndex, text, ...step } of steps) {
    const serverId = step.server.id;
    const server = defined(
      trace[frameIndex]?.servers.find(({ id }) => id === serverId),
      text,
    );
    expect(parseIds(text), text).toContain(serverId);
    const [, term] = /(?:wins|leader of) term (\d+)/.exec(text) ?? [];
    if (term !== undefined) expect(server, text).toMatchObject({ role: 'leader', currentTerm: Number(term) });
    const votes = trace
      .slice(0, frameIndex + 1)
      .flatMap(({ received }) => received)
      .filter(
        ({ rpc, kind, to, term: messageTerm }) =>
          rpc === 'RequestVote' && kind === 'accepted' && to === serverId && messageTerm === server.currentTerm,
      );
    const [, voters] = /votes from itself((?:(?:,| and) n\d)+)/.exec(text) ?? [];
    if (voters !== undefined) expect(new Set(parseIds(voters)), text).toEqual(new Set(votes.map(({ from }) => from)));
    const [, command, index] = /appends `(.+?)` at (?:index (\d+))?/.exec(text) ?? [];
    const entry = server.log.findLast((each) => each.command === command);
    if (command !== undefined) {
      expect(entry, text).toEqual({
        command,
        term: server.currentTerm,
        index: index === undefined ? entry?.index : Number(index),
      });
    }
    for (const id of parseIds(/replicates it to ((?:n\d(?:, | and )?)+)/.exec(text)?.[1])) {
      expect(
        trace.flatMap(({ servers }) => servers.find((each) => each.id === id)?.log ?? []),
        text,
      ).toContainEqual(entry);
    }
    const [, committedCommand] = /commits\** `(.+?)`/.exec(text) ?? [];
    if (committedCommand !== undefined) {
      expect(
        server.log.some((each) => each.command === committedCommand && each.index <= server.commitIndex),
        text,
      ).toBe(true);
    }
  }
  for (const { message, sentFrame, receivedFrame } of deliveries) {
    expect(trace[receivedFrame]?.received).toContain(message);
    expect(trace[sentFrame]?.sent.map(({ from, to, name }) => [from, to, name])).toContainEqual([
      message.from,
      message.to,
      message.name,
    ]);
  }
}

/** Checks that the story mentions its elections, crashes and steps in the order in which they happened. */
function expectTimeOrder({ steps }: DiagramContent, trace: Trace): void {
  const frameIndexes = steps.flatMap(({ frameIndex, server: { id }, text }) => {
    const findFrame = (fromIndex: number, matches: (server: ServerState) => boolean): number =>
      trace.findIndex(({ servers }, i) => i >= fromIndex && servers.some((each) => each.id === id && matches(each)));
    const [, term] = /wins term (\d+)/.exec(text) ?? [];
    return [
      ...(term === undefined
        ? []
        : [findFrame(0, (each) => each.role === 'leader' && each.currentTerm === Number(term))]),
      frameIndex,
      ...(text.includes('crashes') ? [findFrame(frameIndex, ({ status }) => status === 'crashed')] : []),
    ];
  });
  expect(frameIndexes, steps.map(({ text }) => text).join('\n')).toEqual(frameIndexes.toSorted((a, b) => a - b));
}

function formatLink(a: number, b: number): string {
  return `${Math.min(a, b)}-${Math.max(a, b)}`;
}

function expectValidLayout(story: DiagramContent, trace: Trace): void {
  const deliveries = story.history.deliveries.filter(({ sentFrame }) => sentFrame >= story.startFrame);
  const { arrows, laneEvents, callouts, serverIds, length } = layOutDiagram(story, deliveries, 650, false);
  expect(arrows.filter(({ from, to }) => from.end >= to.start || to.end > length)).toEqual([]);
  const times = callouts.map(({ laneEvent }) => laneEvent.end);
  expect(times).toEqual(times.toSorted((a, b) => a - b));
  for (const id of serverIds) {
    const entryBoxes = laneEvents.flatMap((mark) => (mark.serverId === id ? mark.entryBoxes : []));
    for (const [i, next] of entryBoxes.slice(1).entries()) {
      const previousBox = defined(entryBoxes[i], 'the previous entry box');
      expect(next.position - previousBox.position).toBeGreaterThan(
        (measureCommand(previousBox.entry.command) + measureCommand(next.entry.command)) / 2,
      );
    }
  }
  // In every frame, the diagram must show exactly the links that are cut.
  for (let frameIndex = story.startFrame; frameIndex < story.history.trace.length; frameIndex++) {
    const drawnCuts = serverIds.flatMap((id) => {
      const lastMark = laneEvents.findLast(
        (mark) => mark.serverId === id && mark.frameIndex <= frameIndex && mark.cutPeers !== undefined,
      );
      return (lastMark?.cutPeers ?? []).map((peer) => formatLink(id, peer));
    });
    const cuts = trace[frameIndex]?.links
      .filter(({ fault }) => fault === 'cut')
      .map(({ from, to }) => formatLink(from, to));
    expect(drawnCuts.toSorted()).toEqual([...new Set(cuts)].toSorted());
  }
}

/** For each Raft rule that can be disabled, the expected text of the first step that violates the rule. */
const RULE_VIOLATION_TEXTS: Readonly<Record<string, RegExp>> = {
  'half-is-a-majority': /only 2 of 4 servers/,
  'counts-votes-twice': /receives the same vote from n\d more than once/,
  'forgets-its-vote': /restarts\. Its `votedFor` is empty/,
  'commits-without-majority': /only 2 of 5 servers and \*\*commits/,
  'commits-old-terms-by-counting': /counts 3 replicas and \*\*commits\*\* this entry of term/,
  'longest-log-wins': /although the log of n\d is more up-to-date/,
  'ignores-the-previous-term': /accepts an AppendEntries/,
  'truncates-on-every-append': /delayed AppendEntries .* although no entry conflicts/,
  'log-without-sync': /missing\*\* from its stable storage afterwards\. The same happens to n2 and n3/,
  'accepts-a-wiped-member': /n2 is \*\*wiped\*\*/,
  'applies-retries-twice': /the same request again/,
  'reads-before-its-no-op': /its `commitIndex` is still/,
  'trusts-one-peer': /still acts as leader/,
};

describe('the solution of a level', LONG, () => {
  let executor: Executor;
  beforeAll(async () => {
    executor = await startExecutor();
  });
  afterAll(async () => {
    await executor.close();
    await executor.cluster.stop();
  });

  test.each(LEVELS)('the story of $name agrees with its trace', async (level) => {
    await playLevel(level, level.solution, executor);
    const [trace, violation] = [executor.time.trace(), executor.time.violation()];
    const story = buildDiagramContent(trace, violation, level.mutantName);
    expect(story.steps).not.toEqual([]);
    expect(story.steps.length).toBeLessThanOrEqual(4);
    expectStoryMatchesTrace(story, trace);
    expectTimeOrder(story, trace);
    expectValidLayout(story, trace);
    if (level.mutantName === undefined) return expect(story.violatedProperty).toBeUndefined();
    expect(story.steps.at(-1)).toMatchObject({
      frameIndex: violation?.frameIndex,
      server: { id: violation?.servers[0] },
    });
    expect(story.steps.find(({ breaksRule }) => breaksRule)?.text).toMatch(
      defined(RULE_VIOLATION_TEXTS[level.mutantName], level.mutantName),
    );
    expect(story.deliveries.length).toBeGreaterThan(0);
  });
});
