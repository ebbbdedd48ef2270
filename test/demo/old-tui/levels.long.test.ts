/** Nobody is stuck in a level: whoever has read all hints comes to its end with one key. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { Player } from './player.ts';

const STEPS_MAX = 30;
let player: Player;

beforeAll(async () => {
  player = await Player.sitDown();
});
afterAll(() => player.leave());

test.each(LEVELS.filter(({ solution }) => solution.length > 0))(
  '$name is solved by Enter alone behind its hints, in par',
  async ({ name, hints }) => {
    await player.open(name);
    await player.readHints(hints.length);
    for (let i = 0; i < STEPS_MAX && player.shown.keys.has('Enter') && player.lesson.phase === 'open'; i++)
      await player.press('Enter');
    expect(player.lesson.phase).toBe('solved');
    expect(player.state.solved.get(name)).toBe(2);
  },
);
