/**
 * A story is the step-by-step explanation of a run. These tests compare the story of each level's solution with the
 * run's trace.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { playLevel } from '../../../src/learn/lessons/level-play.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { type DiagramContent, buildDiagramContent } from '../../../src/learn/lessons/diagram-content.ts';
import { layOutDiagram, measureCommand } from '../../../src/learn/web/pictures/space-time-layout.ts';
import { defined } from '../../../src/lib/assert.ts';
import type { Executor } from '../../../src/sim/script/executor.ts';
import type { ServerState, Trace } from '../../../src/sim/trace/trace.ts';
import { startExecutor } from './start-executor.ts';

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
  'accepts-a-wiped-member': /missing\*\* from its stable storage/,
  'applies-retries-twice': /the same request again/,
  'reads-before-its-no-op': /its `commitIndex` is still/,
  'trusts-one-peer': /still acts as leader/,
};

describe('the solution of a level', () => {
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
