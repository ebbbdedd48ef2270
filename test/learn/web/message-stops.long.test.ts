/**
 * Checks that playback stops at the message that a lesson is about, and that a move shows its effect while time is
 * paused.
 */

import { afterEach, describe, expect, test } from 'vitest';
import { createLevelFragment } from '../../../src/learn/lessons/level-link.ts';
import { parseLevel } from '../../../src/learn/lessons/level.ts';
import { findFrameIndex } from '../../../src/learn/web/play/playback-speed.ts';
import type { Player } from '../../../src/learn/web/play/player.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import type { Frame } from '../../../src/sim/trace/trace.ts';
import { closePlayers, openPlayer, playUntilPaused, reloadPlayer } from './players.ts';

afterEach(closePlayers);

const getShownFrame = ({ view: { trace, nowMs } }: Player): Frame => at(trace, findFrameIndex(trace, nowMs));

/** Returns a level in which n3 lacks a committed entry, and n1 has crashed. */
const createLevel = (...headers: readonly string[]): string => `# A stale candidate
# cluster: 3 nodes, n1 n3 first
# tools: timeout, heal, drop, set
# text: Text.
# hint: Hint.
# why: Why.
${headers.map((header) => `# ${header}`).join('\n')}
run until leader n1
isolate n3
set x 1 via n1
run until ok
crash n1
heal
clock n2 slow
# solution`;

async function openLevel(...headers: readonly string[]): Promise<Player> {
  const player = await openPlayer(await createLevelFragment(createLevel(...headers)));
  player.setSpeed(0.2);
  await player.runCommand('timeout n3');
  await playUntilPaused(player);
  return player;
}

async function stepBackAndOn(player: Player): Promise<void> {
  const stopMs = player.view.nowMs;
  await player.step(-1);
  expect(player.view.isSolved).toBe(false);
  while (player.view.nowMs <= stopMs) await player.step(1);
}

describe('a stop at a message', () => {
  test('shows the message before it arrives, and does not repeat when the election does', async () => {
    const player = await openLevel('goal: n3 in term 4', 'stop: refused vote');
    const { message } = defined(player.view.stop, 'stop');
    expect(message).toMatchObject({ name: 'RequestVote', from: 3, to: 2 });
    expect(getShownFrame(player).pending.map((each) => each.message.id)).toContain(message.id);
    expect(player.view.notice).toMatch(/refuse its vote.*less up-to-date/);
    await playUntilPaused(player);
    expect(player.view).toMatchObject({ stop: undefined, isSolved: true });
  });

  test('leaves the message in flight after a reload', async () => {
    const player = await openLevel('goal: leader n3', 'stop: refused vote');
    const { message } = defined(player.view.stop, 'stop');
    const reloaded = await reloadPlayer(player, defined(player.view.scene, 'scene').urlFragment);
    expect(getShownFrame(reloaded).pending.map((each) => each.message.id)).toContain(message.id);
  });

  test('lets the student act on the message, and keeps that move in a link', async () => {
    const player = await openLevel('goal: leader n3', 'stop: refused vote');
    await player.runCommand('drop vote n3>n2');
    await player.step(1);
    const linked = await openPlayer(defined(await player.share(), 'link'));
    for (const each of [player, linked]) {
      expect(each.view).toMatchObject({ moveCount: 2, stop: undefined });
      expect(at(getShownFrame(each).servers, 1).currentTerm).toBe(1);
    }
  });

  test('keeps a win that the same message causes', async () => {
    const player = await openLevel('goal: n2 in term 2', 'stop: refused vote');
    expect(player.view).toMatchObject({ stop: { event: 'refused vote' }, isSolved: false });
    await playUntilPaused(player);
    expect(player.view.isSolved).toBe(true);
  });

  test.each<[string, (player: Player) => unknown]>([
    ['Run', playUntilPaused],
    ['a step', (player) => player.step(1)],
    ['the timeline', (player) => player.seek(Infinity)],
    ['a step back and steps forward', stepBackAndOn],
  ])('counts the win of level 5 after %s, also through a reload', async (_, goOn) => {
    const player = await openPlayer('an-overwritten-write');
    player.setSpeed(0.2);
    for (const move of ['isolate n1', 'set x 1 via n1']) await player.runCommand(move);
    while (getShownFrame(player).servers.filter(({ role }) => role === 'leader').length < 2) {
      await playUntilPaused(player);
    }
    await player.runCommand('heal');
    while (player.view.stop === undefined) await playUntilPaused(player);
    expect(player.view.isSolved).toBe(false);

    await goOn(player);
    expect(player.view).toMatchObject({ isSolved: true, isOwnRun: true, stop: undefined, notice: '' });
    const { view } = await reloadPlayer(player, 'an-overwritten-write');
    expect(view).toMatchObject({ isSolved: true, nowMs: expect.closeTo(player.view.nowMs) });
  });

  test('is what its link opens with, and a link from before it does not show the win either', async () => {
    const player = await openLevel('goal: n2 in term 2', 'stop: refused vote');
    const { notice, nowMs } = player.view;
    const linked = await openPlayer(defined(await player.share(), 'link'));
    expect(linked.view).toMatchObject({ isSolved: false, notice, stop: { event: 'refused vote' } });
    await playUntilPaused(linked);
    expect(linked.view).toMatchObject({ isSolved: true, isOwnRun: false });

    player.seek(nowMs - 1);
    expect((await openPlayer(defined(await player.share(), 'link'))).view).toMatchObject({
      isSolved: false,
      nowMs: nowMs - 1,
    });
    await playUntilPaused(player);
    player.seek(nowMs - 1);
    expect((await openPlayer(defined(await player.share(), 'link'))).view.isSolved).toBe(true);
  });

  test('claims no refusal if the rule is switched off', async () => {
    const player = await openLevel('goal: leader n3', 'broken: any-log-wins', 'stop: refused vote, skipped check');
    expect(player.view.stop?.event).toBe('skipped check');
    expect(player.view.notice).toMatch(/grant its vote.*this rule is off/);
  });

  test('needs a known event', () => {
    expect(() => parseLevel(createLevel('goal: leader', 'stop: refused vot'))).toThrow('did you mean "refused vote"');
  });
});

test('a response to the client does not pause a level', async () => {
  const player = await openPlayer('a-stale-read');
  player.setSpeed(0.2);
  await player.runCommand('get x via n1');
  await playUntilPaused(player);
  expect(player.view.notice).not.toContain('response');
});

test.each<[moves: string, expected: object]>([
  ['crash n2; restart n2', { status: 'running' }],
  ['power cut; restart all', { status: 'running' }],
  ['timeout n2', { role: 'candidate', currentTerm: 2 }],
  ['timeout n3; deliver vote n3>n2', { votedFor: 3 }],
  ['timeout n3; duplicate vote n3>n2', { votedFor: 3 }],
  ['set x 1 via n2; deliver append to n2', { log: [{ command: 'no-op' }, { command: 'x=1' }] }],
  ['snapshot n2', { snapshot: { lastIncludedIndex: 1 } }],
])('"%s" shows its effect while time is paused, also in a link and after an undo', async (moves, expected) => {
  const player = await openPlayer('free');
  while (getShownFrame(player).servers.some(({ lastApplied }) => lastApplied === 0)) await player.step(1);
  player.setPlaying(false);
  for (const move of moves.split('; ')) await player.runCommand(move);
  expect(player.view.isPlaying).toBe(false);
  const { servers } = getShownFrame(player);
  expect(servers[1]).toMatchObject(expected);
  await player.runCommand('crash n2');
  await player.undo();
  expect(getShownFrame(player).servers).toEqual(servers);
  expect(getShownFrame(await openPlayer(defined(await player.share(), 'link'))).servers).toEqual(servers);
});
