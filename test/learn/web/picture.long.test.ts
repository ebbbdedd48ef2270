/** Tests that what the page draws of real runs is what the paper says. */

import { createElement } from 'react';
import { renderToStaticMarkup } from 'react-dom/server';
import { afterEach, expect, test } from 'vitest';
import { buildDiagramContent } from '../../../src/learn/lessons/diagram-content.ts';
import { SECTIONS } from '../../../src/learn/lessons/essay.ts';
import { formatText } from '../../../src/learn/web/common/prose.tsx';
import { recordSection } from '../../../src/learn/web/essay/recording.ts';
import { Cluster } from '../../../src/learn/web/pictures/cluster-picture.tsx';
import { Inspector } from '../../../src/learn/web/pictures/inspector.tsx';
import { DiagramSteps, SpaceTimeDiagram } from '../../../src/learn/web/pictures/space-time.tsx';
import { Timeline } from '../../../src/learn/web/pictures/timeline-bar.tsx';
import { Votes } from '../../../src/learn/web/pictures/votes.tsx';
import { findForwardingNote, findHandoverNote } from '../../../src/learn/web/play/paper-notes.ts';
import type { Player } from '../../../src/learn/web/play/player.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import type { Frame, ServerState } from '../../../src/sim/trace/trace.ts';
import { drawLogs } from './drawn-logs.ts';
import { closePlayers, openPlayer } from './players.ts';

afterEach(closePlayers);

const getFrame = ({ view }: Player): Frame => defined(view.trace.at(-1), 'frame');
const getServer = (player: Player, id: number): ServerState => at(getFrame(player).servers, id - 1);
const stripTags = (html: string): string => html.replaceAll(/<[^>]*>/g, '');

async function playUntil(player: Player, isDone: () => boolean): Promise<void> {
  player.setSpeed(1);
  for (let i = 0; i < 300 && !isDone(); i++) {
    player.setPlaying(true);
    await player.tick(20);
  }
  expect(isDone()).toBe(true);
}

test('the arcs of the election timers are proportional to the time that is left', async () => {
  const index = SECTIONS.findIndex(({ name }) => name === 'election-timeout');
  const { trace, stills } = await recordSection(at(SECTIONS, index));
  const { frameIndex, nowMs } = at(stills, 0);
  const frame = at(trace, frameIndex);
  const props = { frame, trace: [frame], nowMs };
  const html = renderToStaticMarkup(createElement(Cluster, props));
  const arcs = Array.from(html.matchAll(/class="timer"[^>]*stroke-dasharray="([\d.]+)/g), ([, arc]) => Number(arc));
  const timesLeftMs = frame.servers.map(({ electionTimer }) => (electionTimer?.deadlineMs ?? 0) - nowMs);
  // A full circle stands for the longest timeout, of which the section's prelude has used up a little.
  const timeoutsMs = frame.servers.map(({ electionTimer: timer }) => (timer ? timer.deadlineMs - timer.startMs : 0));
  expect(arcs).toEqual(timesLeftMs.map((ms) => expect.closeTo(ms / Math.max(...timeoutsMs))));
});

test('a restarted server knows only its snapshot to be committed, until a leader tells it more', async () => {
  const player = await openPlayer('free');
  const [withSnapshot = 0, without = 0] = getFrame(player).servers.flatMap(({ id, role }) =>
    role === 'leader' ? [] : [id],
  );
  const write = async (command: string, stateMachine: string): Promise<void> => {
    await player.runCommand(command);
    await playUntil(player, () => getFrame(player).servers.every((each) => each.stateMachine === stateMachine));
  };
  await write('set x 1', 'x=1');
  const snapshotIndex = getServer(player, withSnapshot).commitIndex;
  await player.runCommand(`snapshot n${withSnapshot}`);
  await playUntil(player, () => getServer(player, withSnapshot).snapshot !== undefined);
  await write('set y 2', 'x=1 y=2');
  await write('set y 3', 'x=1 y=3');
  const frameIndexBeforeCrash = player.view.trace.length - 1;
  for (const id of [withSnapshot, without]) await player.runCommand(`crash n${id}`);
  expect(drawLogs(player.view.trace, player.view.trace.length - 1).get(without)?.stateMachine).toBe('lost');
  const restartFrameIndex = player.view.trace.length;
  await player.runCommand('restart all');
  await playUntil(player, () => getFrame(player).servers.every(({ stateMachine }) => stateMachine === 'x=1 y=3'));
  const states = player.view.trace.slice(restartFrameIndex).flatMap(({ servers }) => servers);
  expect(
    [withSnapshot, without].map((id) => states.find((each) => each.id === id && each.status === 'running')),
  ).toMatchObject([
    { commitIndex: snapshotIndex, lastApplied: snapshotIndex, stateMachine: 'x=1' },
    { commitIndex: 0, lastApplied: 0, stateMachine: '' },
  ]);
  expect([0, frameIndexBeforeCrash].map((i) => drawLogs(player.view.trace, i).get(without)?.stateMachine)).toEqual([
    'empty',
    'x=1 y=3',
  ]);
});

test('the state machines are shown as lost when all servers are down', async () => {
  const player = await openPlayer('free');
  await player.runCommand('power cut');
  expect(drawLogs([getFrame(player)], 0).get(1)?.stateMachine).toBe('lost');
});

test.each(['set x 1', 'get x'])(
  '"%s" gets a note on redirection at a follower, but not at the leader',
  async (request) => {
    const player = await openPlayer('free');
    for (const role of ['follower', 'leader']) {
      const { id } = defined(
        getFrame(player).servers.find((each) => each.role === role),
        role,
      );
      await player.runCommand(`${request} via n${id}`);
      await playUntil(player, () => !player.view.lastOutcome.includes('no response'));
      const note = findForwardingNote(player.view.trace, getFrame(player));
      expect(note).toEqual(role === 'leader' ? undefined : expect.stringMatching(`^n${id} .*redirects the client`));
    }
  },
);

test('the note on redirection is gone once that follower leads', async () => {
  const player = await openPlayer('a-command-applied-twice');
  for (const command of ['crash n1', 'del x via n2']) await player.runCommand(command);
  const findNote = (): string | undefined => findForwardingNote(player.view.trace, getFrame(player));
  await playUntil(player, () => findNote() !== undefined);
  await playUntil(player, () => getServer(player, 2).role === 'leader');
  expect(findNote()).toBeUndefined();
});

test.each(['crash n5', 'isolate n1', 'timeout n2', 'clock n1 slow', 'snapshot n1'])(
  'the note on redirection is gone after the move "%s"',
  async (move) => {
    const player = await openPlayer('free');
    await player.runCommand('set x 1 via n4');
    await playUntil(player, () => player.view.lastOutcome.includes('ok'));
    expect(findForwardingNote(player.view.trace, getFrame(player))).toMatch(/^n4 got a request/);
    await player.runCommand(move);
    expect(findForwardingNote(player.view.trace, getFrame(player))).toBeUndefined();
  },
);

/** Makes moves in free play, in which n3 leads, and plays until they have had all their effects. */
async function playMoves(moves: string): Promise<Player> {
  const player = await openPlayer('free');
  for (const move of moves.split('; ')) await player.runCommand(move);
  await playUntil(player, () => !player.view.isPlaying);
  return player;
}

test.each([
  ['remove leader', true],
  ['replace n3', true],
  ['remove n3; remove n5', true],
  ['remove n2', false],
  ['transfer n1', false],
])('after "%s", whether the page says that n3 hands over unlike in the paper is %s', async (moves, isSaid) => {
  const player = await playMoves(moves);
  const findNote = (): string | undefined => findHandoverNote(player.view.trace, getFrame(player));
  expect(findNote()).toEqual(isSaid ? expect.stringMatching(/^n3 hands over.*§6/) : undefined);
  await player.runCommand('set x 1');
  expect(findNote()).toBeUndefined();
});

test.each([
  ['remove leader', ['n3 is removed']],
  ['replace n5', ['n5 is removed']],
  ['crash n2; remove n2', ['n2 crashes', 'n2 is removed']],
])('after "%s", the timeline and the diagram call only a crash a crash', async (moves, marks) => {
  const { view } = await playMoves(moves);
  const controls = { onSeek: () => {}, onPlayPause: () => {}, onStep: () => {} };
  const timeline = renderToStaticMarkup(createElement(Timeline, { ...view, ...controls }));
  expect(timeline.match(/n\d (?:crashes|is removed)/g)).toEqual(marks);

  const content = buildDiagramContent(view.trace, undefined, undefined);
  const diagram = renderToStaticMarkup(
    [SpaceTimeDiagram, DiagramSteps].map((part) => createElement(part, { content })),
  );
  expect(/crash/.test(diagram)).toBe(moves.includes('crash'));
});

test.each([
  [undefined, /survives: currentTerm, votedFor and the log/],
  ['longest-log-wins', /survives: currentTerm, votedFor and the log/],
  ['forgets-its-vote', /“persistent votedFor” is off, so it can lose votedFor/],
  ['log-without-sync', /“stable storage” is off/],
  ['replies-before-sync', /“stable storage” is off/],
  ['snapshot-without-sync', /can lose its snapshot/],
  ['truncates-at-damage', /can lose entries/],
])('the panel of a crashed server says what survives with the mutant %s', async (mutantName, text) => {
  const player = await openPlayer('free');
  await player.runCommand('crash n1');
  const props = { frame: getFrame(player), selection: { kind: 'server', id: 1 }, mutantName } as const;
  expect(stripTags(renderToStaticMarkup(createElement(Inspector, props)))).toMatch(text);
});

test('replicas and votes are counted separately in both configurations of joint consensus', async () => {
  const frame = getFrame(await openPlayer('joint-consensus'));
  const describeFirstServer = (changes: Partial<ServerState>): string => {
    const servers = frame.servers.with(0, { ...at(frame.servers, 0), ...changes });
    const props = { frame: { ...frame, servers }, selection: { kind: 'server', id: 1 } } as const;
    return stripTags(renderToStaticMarkup(createElement(Inspector, props)));
  };
  expect(describeFirstServer({ progress: [{ id: 4, nextIndex: 4, matchIndex: 3 }] })).toContain(
    '1 of 3 in C-old (n1, n2, n3) and 2 of 3 in C-new (n1, n2, n4)',
  );
  expect(describeFirstServer({ role: 'candidate', votes: [1, 3] })).toMatch(/2 of 3 in C-old.*1 of 3 in C-new/);
  const tallies = [{ term: 2, candidate: 1, voters: new Set([1, 4]) }];
  const table = stripTags(renderToStaticMarkup(createElement(Votes, { tallies, servers: frame.servers })));
  expect(table).toMatch(/n1 C-oldn1n1 C-newn1n4$/);
});

test('citations link to the paper or to the thesis', () => {
  const html = renderToStaticMarkup(formatText('See Figure 2 (§5.4.1, thesis §4.2.3).'));
  expect(Array.from(html.matchAll(/href="[^"]*\/(.*?)".*?>(.*?)</g), ([, file, text]) => `${text}: ${file}`)).toEqual([
    'Figure 2: raft.pdf',
    '§5.4.1: raft.pdf',
    'thesis §4.2.3: dissertation',
  ]);
});
