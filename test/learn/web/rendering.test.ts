/** Tests how the page draws logs, votes, messages and the client, on handwritten traces. */

import { createElement } from 'react';
import { renderToStaticMarkup } from 'react-dom/server';
import { expect, test } from 'vitest';
import { findLeader } from '../../../src/learn/lessons/run-history.ts';
import { listIntervals } from '../../../src/learn/web/essay/history.tsx';
import { findClientCall } from '../../../src/learn/web/pictures/causes.ts';
import { Client } from '../../../src/learn/web/pictures/client-corner.tsx';
import {
  layOutRing,
  MESSAGE_SPACING,
  placeLabel,
  placeMessages,
} from '../../../src/learn/web/pictures/cluster-layout.ts';
import { Inspector } from '../../../src/learn/web/pictures/inspector.tsx';
import { Timeline } from '../../../src/learn/web/pictures/timeline-bar.tsx';
import { findSplitVote } from '../../../src/learn/web/pictures/votes.tsx';
import type { Frame, PendingMessage, ServerState, TraceEvent } from '../../../src/sim/trace/trace.ts';
import { drawLogs } from './drawn-logs.ts';

/** Creates a follower whose log has entries of these terms. */
function createServer(id: number, terms: readonly number[], overrides: Partial<ServerState> = {}): ServerState {
  const log = terms.map((term, i) => ({ index: i + 1, term, command: `x=${term}` }));
  const state = {
    currentTerm: 1,
    votedFor: undefined,
    votes: [],
    commitIndex: 0,
    lastApplied: 0,
    progress: [],
  };
  const otherState = { snapshot: undefined, electionTimer: undefined, faults: [] };
  return {
    id,
    status: 'running',
    role: 'follower',
    membership: 'voter',
    log,
    ...state,
    ...otherState,
    ...overrides,
  };
}

function createFrame(atMs: number, ...servers: ServerState[]): Frame {
  return { atMs, servers, links: [], pending: [], received: [], sent: [], events: [] };
}

function createHeldMessage(id: number, from: number, to: number): PendingMessage {
  const content = {
    rpc: 'RequestVote',
    name: 'RequestVote',
    kind: 'request',
    term: 1,
    fields: [],
    entries: [],
  } as const;
  return {
    message: { id, from, to, ...content, note: undefined, sentMs: 0, dueMs: undefined },
    status: 'held',
    selector: undefined,
  };
}

const repeat = (term: number, length: number): number[] => Array.from({ length }, () => term);

test('the log table shows the last entry of each long log and the first conflict, and marks all hidden entries as folded', () => {
  const servers = [
    createServer(1, [...repeat(1, 10), ...repeat(3, 40)]),
    createServer(2, [...repeat(1, 10), ...repeat(2, 15)]),
    createServer(3, repeat(1, 4)),
  ];
  const rows = drawLogs([createFrame(0, ...servers)], 0);
  for (const { id, log } of servers) {
    const { entries = [], foldedRanges = [] } = rows.get(id) ?? {};
    const unfoldedEntries = log.filter(
      ({ index }) => !foldedRanges.some(([first, last]) => index >= first && index <= last),
    );
    expect(entries).toMatchObject(unfoldedEntries);
    expect(entries.at(-1)?.index).toBe(log.length);
    expect(entries.length).toBeLessThan(8);
  }
  expect([1, 2].map((id) => rows.get(id)?.entries.find(({ index }) => index === 11)?.term)).toEqual([3, 2]);
});

test('overwritten entries are struck out for a while, and the entry that replaces them is not', () => {
  const overwrittenServer = createServer(1, [1, 3]);
  const trace = [
    createFrame(0, createServer(1, [1, 2, 2])),
    ...[10, 500, 9000].map((ms) => createFrame(ms, overwrittenServer)),
  ];
  const struckOut = trace.map((_, i) =>
    drawLogs(trace, i)
      .get(1)
      ?.struckOutEntries.map(({ index, term }) => `${index}/${term}`),
  );
  expect(struckOut).toEqual([[], ['2/2', '3/2'], ['2/2', '3/2'], []]);
  expect(
    drawLogs(trace, 1)
      .get(1)
      ?.entries.map(({ term }) => term),
  ).toEqual([1, 3]);
});

test('entries that a snapshot replaces are drawn as a snapshot, and are not struck out', () => {
  const snapshot = { lastIncludedIndex: 3, lastIncludedTerm: 1 };
  const trace = [
    createFrame(0, createServer(1, [1, 1, 1])),
    createFrame(1, createServer(1, [], { snapshot, commitIndex: 3 })),
  ];
  expect(drawLogs(trace, 1).get(1)).toMatchObject({
    entries: [],
    struckOutEntries: [],
    snapshotLastIndex: 3,
    commitMarkerIndex: 3,
  });
});

test('no commitIndex marker is drawn for a crashed server', () => {
  const servers = (['running', 'crashed'] as const).map((status, i) =>
    createServer(i + 1, [1], { status, commitIndex: 1 }),
  );
  expect(
    [...drawLogs([createFrame(0, ...servers)], 0).values()].map(({ commitMarkerIndex }) => commitMarkerIndex),
  ).toEqual([1, 0]);
});

test('findLeader() picks the leader with the highest term', () => {
  const servers = [1, 3, 2].map((currentTerm, i) => createServer(i + 1, [], { role: 'leader', currentTerm }));
  expect(findLeader(createFrame(0, ...servers))?.id).toBe(2);
});

test('votes are shown while candidates compete, and no longer once one of them has won', () => {
  const voters = [1, 2, 1].map((votedFor, i) => createServer(i + 1, [], { votedFor }));
  const trace = [
    createFrame(0, ...voters),
    createFrame(1, ...voters.with(0, createServer(1, [], { votedFor: 1, role: 'leader' }))),
  ];
  expect(findSplitVote(trace, 0).map((ballot) => [...ballot.voters])).toEqual([[1, 3], [2]]);
  expect(findSplitVote(trace, 1)).toEqual([]);
});

test.each([2, 3, 5, 7, 9])('the messages between %i servers overlap neither each other nor a label', (serverCount) => {
  const ids = Array.from({ length: serverCount }, (_, i) => i + 1);
  const pending = ids
    .slice(1)
    .flatMap((id) => [
      createHeldMessage(3 * id, 1, id),
      createHeldMessage(3 * id + 1, 1, id),
      createHeldMessage(3 * id + 2, id, 1),
    ]);
  for (const isPhone of [false, true]) {
    const ring = layOutRing(ids, isPhone);
    const labels = ids.map((id) => placeLabel(ring, id, 43, 1));
    const points = placeMessages(pending, ring, labels, 0, undefined).map(({ point }) => point);
    expect(points).toHaveLength(pending.length);
    for (const { center, halfWidth, halfHeight } of labels) {
      expect(
        points.filter(([x, y]) => Math.abs(x - center[0]) < halfWidth + 5 && Math.abs(y - center[1]) < halfHeight + 8),
      ).toEqual([]);
    }
    const distances = points.flatMap(([x, y], i) => points.slice(0, i).map(([u, v]) => Math.hypot(x - u, y - v)));
    expect(Math.min(...distances)).toBeGreaterThan(MESSAGE_SPACING - 0.01);
  }
});

test('every message on a crowded link can be selected', () => {
  const pending = Array.from({ length: 20 }, (_, id) => createHeldMessage(id, 1, 2));
  const shownIds = new Set<number>();
  let selectedId: number | undefined;
  for (const _ of pending) {
    const placedMessages = placeMessages(pending, layOutRing([1, 2, 3], false), [], 0, selectedId);
    for (const { message } of placedMessages) shownIds.add(message.id);
    [selectedId] = placedMessages.flatMap(({ hiddenIds }) => hiddenIds);
  }
  expect(shownIds.size).toBe(pending.length);
});

test.each([
  { nowMs: 4999, responseMs: undefined, expectedText: 'waiting…' },
  { nowMs: 5000, responseMs: undefined, expectedText: 'timed out' },
  { nowMs: 9000, responseMs: 20, expectedText: 'ok' },
  { nowMs: 9000, responseMs: 7000, expectedText: 'timed out' },
])(
  'at $nowMs ms, with a response at $responseMs ms, the client shows $expectedText',
  ({ nowMs, responseMs, expectedText }) => {
    const step = { kind: 'set', key: 'x', value: '1' } as const;
    const request = { kind: 'request', id: 1, server: 1, step, isRetry: false, text: 'set x 1' } as const;
    const response = { ...request, kind: 'response', outcome: 'ok', text: 'ok', entry: undefined } as const;
    const frame = {
      ...createFrame(responseMs ?? 1),
      events: responseMs === undefined ? [] : [response],
    };
    const trace = [{ ...createFrame(0), events: [request] }, frame];
    expect(renderToStaticMarkup(createElement(Client, { trace, frame, nowMs }))).toContain(`to n1: ${expectedText}`);
  },
);

test.each([
  [false, 'It becomes a candidate if'],
  [true, 'It asks for pre-votes if'],
])('says what a follower does at its election timeout (pre-vote: %s)', (hasPreVote, text) => {
  const frame = { atMs: 0, servers: [createServer(1, [])], links: [], pending: [], received: [], sent: [], events: [] };
  const selection = { kind: 'server', id: 1 } as const;
  expect(renderToStaticMarkup(createElement(Inspector, { frame, selection, hasPreVote }))).toContain(text);
});

test('the history and the client of a figure do not depend on the wording of a request', () => {
  const request = { kind: 'request', server: 1, isRetry: false } as const;
  const events: readonly TraceEvent[] = [
    { ...request, id: 1, step: { kind: 'get', key: 'x' }, text: 'read x' },
    { kind: 'response', id: 1, server: 1, outcome: 'ok', text: 'x is 1', value: '1', entry: undefined },
    { ...request, id: 2, step: { kind: 'set', key: 'x', value: '2' }, isRetry: true, text: 'write 2 to x again' },
  ];
  const trace = events.map((event, atMs) => ({ ...createFrame(atMs), events: [event] }));
  const moment = { frameIndex: 2, nowMs: 2 };

  expect(listIntervals(trace, moment)).toMatchObject([
    { isRead: true, label: 'read x: 1' },
    { isRead: false, label: 'x=2 (retry) …' },
  ]);
  expect(findClientCall(trace, 0, moment)?.command).toBe('x=2 (retry)');
});

test.each([
  ['voter voter voter voter voter', 2, true],
  ['voter voter voter voter voter', 3, false],
  ['voter voter voter voter learner', 2, false],
  ['learner voter voter voter', 2, true],
  ['leaving voter voter joining', 2, false],
])('among "%s", with the first %i wiped, whether `replace` is advised is %s', (roles, wipedCount, isAdvised) => {
  const memberships = ['voter', 'learner', 'joining', 'leaving'] as const;
  const servers = roles.split(' ').map((role, i) =>
    createServer(i + 1, [], {
      membership: memberships.find((each) => each === role) ?? 'none',
      ...(i < wipedCount && { isWiped: true, exclusion: 'refused' }),
    }),
  );
  const actions = [{ label: 'Replace', command: 'replace n1' }];
  const props = { frame: createFrame(0, ...servers), selection: { kind: 'server', id: 1 }, actions } as const;
  const html = renderToStaticMarkup(createElement(Inspector, props));
  expect(html).toContain(isAdvised ? 'repairs it' : 'no membership change can repair');
});

test.each(['limit', 'idle'] as const)('the timeline tells of a cut past only for the limit: %s', (gap) => {
  const trace = [createFrame(0), { ...createFrame(5000), gap }];
  const handlers = { onSeek() {}, onPlayPause() {}, onStep() {} };
  const view = { trace, nowMs: 5000, endMs: 5000, violation: undefined, isPlaying: false };
  const html = renderToStaticMarkup(createElement(Timeline, { ...view, ...handlers }));
  expect(html.includes('The past before 5.000 s is cut off')).toBe(gap === 'limit');
});
