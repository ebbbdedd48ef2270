/** Tests that a long run keeps the student's moves: in the timeline, at its time limit, and through a slow reload. */

import { afterEach, expect, test } from 'vitest';
import { findFrameIndex } from '../../../src/learn/web/play/playback-speed.ts';
import type { Player } from '../../../src/learn/web/play/player.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { closePlayers, openPlayer } from './players.ts';

afterEach(closePlayers);

async function watchUntil(player: Player, atMs: number): Promise<void> {
  player.setSpeed(1);
  player.setPlaying(true);
  while (player.view.nowMs < atMs && player.view.isPlaying) {
    player.resetIdleTimer();
    await player.tick(10, Infinity);
  }
}

test.each([
  ['heartbeats', 'set x 1; crash n3; restart n3; crash leader'],
  ['failing elections', 'set x 1; crash n1; crash n2; isolate n3'],
])('a long stretch of %s pushes no move and no effect out of the timeline', async (_, moves) => {
  const player = await openPlayer('free');
  for (const move of moves.split('; ')) {
    await player.runCommand(move);
    await watchUntil(player, player.view.nowMs + 500);
  }
  const earlyTrace = player.view.trace;
  while (!player.view.trace.some(({ gap }) => gap !== undefined)) await watchUntil(player, player.view.nowMs + 5000);
  const { trace } = player.view;
  expect(trace.slice(0, earlyTrace.length)).toEqual(earlyTrace);

  // Neither the pointer nor playback may rest on a moment of which there is no picture.
  const gapIndex = trace.findIndex(({ gap }) => gap === 'idle');
  const fromMs = at(trace, gapIndex - 1).atMs;
  const toMs = at(trace, gapIndex).atMs;
  player.seek(toMs - 100);
  expect(findFrameIndex(trace, player.view.nowMs)).toBeGreaterThanOrEqual(gapIndex);
  player.seek(fromMs + 100);
  expect(player.view.nowMs).toBeCloseTo(fromMs);
  player.setSpeed(0.002);
  player.setPlaying(true);
  await player.tick(10);
  expect(player.view.nowMs).toBeGreaterThanOrEqual(toMs);

  player.seek(at(defined(player.saveRun(), 'run').playthrough.commands, 1).atMs + 1);
  await player.runCommand('crash n5');
  expect(player.view).toMatchObject({ moveCount: 3, notice: '' });
});
