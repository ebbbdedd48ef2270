/** Free play rests when nothing more happens by itself, and goes on at the next move. */

import { afterEach, expect, test } from 'vitest';
import { summarizeProgress } from '../../../src/learn/lessons/dead-end.ts';
import { IDLE_MS, type Player } from '../../../src/learn/web/play/player.ts';
import { defined } from '../../../src/lib/assert.ts';
import { closePlayers, openPlayer } from './players.ts';

const REST = /^Time rests until your next move/;
const PAUSE = /^Time is paused.*▶/;

afterEach(closePlayers);

/** Watches until the player pauses, or for this much virtual time. */
async function watch(player: Player, ms = 40_000): Promise<void> {
  const endMs = player.view.nowMs + ms;
  while (player.view.isPlaying && player.view.nowMs < endMs) await player.tick(1, Infinity);
}

/** Opens a scene, makes some moves at its first rest, and watches their effects. */
async function play(moves: readonly string[], fragment = 'free', ms?: number): Promise<Player> {
  const player = await openPlayer(fragment);
  player.setSpeed(0.5);
  await watch(player, 3000);
  expect(player.view.notice).toMatch(REST);
  for (const move of moves) await player.runCommand(move);
  await watch(player, ms);
  return player;
}

test.each([
  ['crash leader', ''],
  ['isolate n4; set x 1 via n4', 'no response, so'],
  ['crash n1; crash n2; crash n3; add', 'no response, so'],
  ['crash n1; crash n2; wipe n3; restart n3', ''],
  ['disk leader slow; disk n1 slow; disk n2 slow; disk n3 slow; replace n2', 'n6 replaces n2'],
  ['clock n1 slow; clock n2 slow; clock n3 slow; clock n4 slow; clock n5 slow; crash leader', ''],
])('every effect of "%s" plays before the rest', async (moves, outcome) => {
  const player = await play(moves.split('; '));
  expect(player.view).toMatchObject({ isPlaying: false, notice: expect.stringMatching(REST) });
  expect(player.view.lastOutcome).toContain(outcome);

  const { time } = player.executor;
  const read = (): unknown => [summarizeProgress(time.trace().at(-1)?.servers ?? []), player.view.lastOutcome];
  const stateAtRest = read();
  await time.runFor(5000, () => false);
  expect(read()).toEqual(stateAtRest);
});

test.each(['load 1', 'lossy n1>n2 10%'])('there is no rest after "%s"', async (move) => {
  const player = await play([move], 'free', 2500);
  expect(player.view.isPlaying).toBe(true);
});

test('the rest names the servers that keep starting elections, and comes within a second', async () => {
  const player = await play([]);
  const { endMs, notice } = player.view;
  expect(notice).toContain('Nothing more happens');
  await player.runCommand('isolate n4');
  await watch(player);
  expect(player.view.notice).toMatch(/n4 cannot get votes.*go on under Play/);
  expect(player.view.notice).not.toContain('Nothing more happens');
  expect(player.view.endMs - endMs).toBeLessThan(1000);
});

test('a server with a slow clock has begun its elections when the rest names it', async () => {
  const { view } = await play(['clock n4 slow', 'isolate n4']);
  expect(view.notice).toContain('n4 cannot get votes');
  expect(view.trace.at(-1)?.servers[3]?.role).toBe('candidate');
});

test.each([
  ['add learner', 'partition n1 n2 n3 | n4 n5 n6', /n4 and n5 cannot get votes/],
  ['hold votes', 'crash leader', /and n\d cannot get votes/],
])('after "%s" and "%s", the rest comes once the elections have failed for long', async (first, second, text) => {
  const player = await play([first]);
  await player.runCommand(second);
  await watch(player, 15_000);
  expect(player.view.notice).toMatch(text);
});

test('a scene of the essay rests too', async () => {
  const player = await play(['crash n1'], 'request-vote');
  expect(player.view.notice).toMatch(REST);
});

test('Play at a rest plays on until the next move, but Play from the past ends at the rest again', async () => {
  const player = await play([]);
  const { endMs } = player.view;
  player.seek(endMs - 100);
  player.setPlaying(true);
  await watch(player, 2000);
  expect(player.view.endMs).toBeLessThan(endMs + 100);

  player.setPlaying(true);
  await watch(player, 2000);
  expect(player.view).toMatchObject({ isPlaying: true, notice: '' });
  await player.runCommand('set x 1');
  await watch(player, 2000);
  expect(player.view.notice).toMatch(REST);
});

type Act = (player: Player) => unknown;

function reload(player: Player, canAutoplay = true): Promise<void> {
  return player.open(defined(player.view.scene, 'scene').urlFragment, canAutoplay, player.saveRun());
}

/** These stop time, but are no pause. */
const DETOURS: readonly (readonly [string, Act])[] = [
  ['a typo', (player) => player.runCommand('crsh n1')],
  ['a refused move', (player) => player.runCommand('crash n9')],
  ['a local read', (player) => player.runCommand('get x on n1')],
  ['Undo', (player) => player.undo()],
  ['Reset', (player) => player.reset()],
  ['a dialog, the diagram or a selected message', (player) => player.suspend()],
  ['a reload', (player) => reload(player)],
];

async function expectMoveToPlay(player: Player, isPlaying: boolean, message = ''): Promise<void> {
  await player.runCommand('set y 2');
  const notice = isPlaying ? '' : expect.stringMatching(PAUSE);
  expect(player.view, message).toMatchObject({ isPlaying, isResting: false, notice });
}

test.each(DETOURS)('a move plays after %s, at a rest and before it', async (_, detour) => {
  const player = await play(['set x 1']);
  for (const moment of ['at a rest', 'while time runs']) {
    await detour(player);
    expect(player.view.isPlaying).toBe(false);
    await expectMoveToPlay(player, true, moment);
  }
});

test('a move plays in a link, although its sender has gone back', async () => {
  const player = await play(['set x 1']);
  player.seek(player.view.nowMs - 100);
  await player.open(defined(await player.share(), 'link'));
  await expectMoveToPlay(player, true);
});

test.each<[string, Act]>([
  ['a pause', (player) => player.setPlaying(false)],
  ['a rewind', (player) => player.seek(player.view.nowMs - 100)],
  ['a click at the end of the timeline', (player) => player.seek(Infinity)],
  ['a step', (player) => player.step(1)],
  ['a step back', (player) => player.step(-1)],
])('after %s, a move says that time is paused, through every detour and until Play', async (_, pause) => {
  const player = await play(['set x 1']);
  await pause(player);
  expect(player.view.notice).not.toMatch(REST);
  await expectMoveToPlay(player, false);
  for (const [name, detour] of DETOURS) {
    await detour(player);
    await expectMoveToPlay(player, false, name);
  }

  player.setPlaying(true);
  player.suspend();
  await expectMoveToPlay(player, true);
});

test.each<[string, string, Act]>([
  ['a minute without input', 'free', (player) => player.tick(IDLE_MS)],
  [
    'a violation',
    'stale-read',
    async (player) => {
      await player.runCommand('get x via n1');
      await watch(player);
      expect(player.view.violation).toBeDefined();
    },
  ],
])('%s pauses through a reload, but not beyond Reset', async (_, fragment, pause) => {
  const player = await openPlayer(fragment);
  await pause(player);
  await expectMoveToPlay(player, false);
  await reload(player);
  await expectMoveToPlay(player, false);
  await player.reset();
  await expectMoveToPlay(player, true);
});

test('with reduced motion, only Play starts time, and the rest promises nothing else', async () => {
  const player = await openPlayer('free');
  await player.open('free', false);
  await expectMoveToPlay(player, false);
  player.setSpeed(0.5);
  player.setPlaying(true);
  await watch(player);
  expect(player.view).toMatchObject({ isResting: true, notice: expect.stringMatching(/^Time is paused/) });
  await expectMoveToPlay(player, false);

  await reload(player, true);
  await expectMoveToPlay(player, true);
});

test('a move in a level neither starts time nor speaks of a pause', async () => {
  const player = await openPlayer('crash-the-leader');
  await player.runCommand('crash n1');
  expect(player.view).toMatchObject({ isPlaying: false, notice: '' });
});
