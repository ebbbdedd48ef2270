/** Opens headless players for tests, and closes them. */
import { Player } from '../../../src/demo/web/player.ts';

const players: Player[] = [];

export async function openPlayer(fragment: string): Promise<Player> {
  const player = new Player();
  players.push(player);
  await player.open(fragment);
  return player;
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
