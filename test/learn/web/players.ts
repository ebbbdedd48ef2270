/** Opens headless players for tests, and closes them. */

import { expect } from 'vitest';
import { Player } from '../../../src/learn/web/play/player.ts';
import { defined } from '../../../src/lib/assert.ts';

const players: Player[] = [];

export async function openPlayer(fragment: string): Promise<Player> {
  const player = new Player();
  players.push(player);
  await player.open(fragment);
  return player;
}

/** Opens a new player with the run that this one saves, as a reload does. */
export async function reloadPlayer(player: Player, fragment: string): Promise<Player> {
  const reloaded = await openPlayer('free');
  await reloaded.open(fragment, true, player.saveRun());
  return reloaded;
}

export async function closePlayers(): Promise<void> {
  await Promise.all(players.splice(0).map((player) => player.close()));
}

/** Plays until the player pauses by itself. */
export async function playUntilPaused(player: Player): Promise<void> {
  player.setPlaying(true);
  while (player.view.isPlaying) await player.tick(100);
}

/** Requests hints until every step of the solution has been performed. */
export async function revealSolution(player: Player): Promise<void> {
  const { hints = [], solution = [] } = player.view.scene?.lesson ?? {};
  while (!player.view.isSolved && player.view.hintCount < hints.length + solution.length) await player.showNextHint();
}

/** Plays a few commands in the scene, and checks that a shared link leads to the same state. */
export async function expectLinkReopensRun(sceneName: string): Promise<void> {
  const player = await openPlayer(sceneName);
  for (const command of ['set x 1', 'crash leader', 'add', 'get x']) {
    await player.runCommand(command);
    for (let i = 0; i < 12; i++) await player.tick(100);
  }
  const link = defined(await player.share(), 'link');
  const { view } = await openPlayer(link);
  expect(view.notice).toBe('');
  expect(view.endMs).toBeCloseTo(player.view.endMs);
  const summarize = ({ trace }: typeof view): unknown =>
    trace.at(-1)?.servers.map(({ log, role, commitIndex }) => ({ log, role, commitIndex }));
  expect(summarize(view)).toEqual(summarize(player.view));
}
