/** What most people try first in a level has its own answer, at a moment when time has stopped by itself. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { Player } from './player.ts';

let player: Player;

beforeAll(async () => {
  player = await Player.sitDown();
});
afterAll(() => player.leave());

const TRIES = LEVELS.flatMap(({ name, tries }) => tries.map((each) => ({ ...each, name })));

test.each(TRIES)('$name answers to $acts', async ({ name, acts, answer }) => {
  await player.open(name);
  for (const act of acts) {
    if (act.startsWith('run until')) await player.press(' ');
    else await player.say(act);
  }
  const heard: string[] = [];
  for (let i = 0; i < 3 && !heard.includes(answer) && player.lesson.phase === 'open'; i++) {
    await player.press(' ');
    heard.push(player.lesson.pause);
  }
  expect(heard).toContain(answer);
});
