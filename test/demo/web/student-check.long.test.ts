/**
 * Plays the levels through the page's player. Every level is played with its solution and its typical attempts. Of the sequences
 * of offered moves, a small seeded share is played in every fifth level,
 * or all of them if the environment has `EVERYTHING=1`, which takes hours.
 */
import { readFileSync } from 'node:fs';
import { afterEach, expect, test, vi } from 'vitest';
import { createLevelFragment } from '../../../src/demo/lessons/level-link.ts';
import { type Level, parseLevel } from '../../../src/demo/lessons/level.ts';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { DEAD_END_REASON } from '../../../src/demo/lessons/pauses.ts';
import * as playbackSpeed from '../../../src/demo/web/playback-speed.ts';
import { checkAsStudent } from '../../../src/demo/web/student-check.ts';
import { defined } from '../../../src/lib/assert.ts';
import { Executor } from '../../../src/sim/script/executor.ts';
import { closePlayers, openPlayer, playUntilPaused } from './players.ts';

const IS_COMPLETE = process.env['EVERYTHING'] === '1';

afterEach(async () => {
  vi.restoreAllMocks();
  await closePlayers();
});

function findLevel(name: string): Level {
  return defined(
    LEVELS.find((level) => level.name === name),
    name,
  );
}

async function findProblems(level: Level, share = 0, fragment = level.name): Promise<string> {
  const problems: string[] = [];
  for await (const { hasPassed, text } of checkAsStudent(level, fragment, { share }))
    if (!hasPassed) problems.push(text);
  return problems.join('\n');
}

test.each(LEVELS)(
  'a student of $name reads only true messages, and never waits long',
  async (level) => {
    const share = LEVELS.indexOf(level) % 5 === 0 ? 0.001 : 0;
    expect(await findProblems(level, IS_COMPLETE ? 1 : share)).toBe('');
  },
  IS_COMPLETE ? 7_200_000 : 240_000,
);

test('the check finds feedback that is shown before its conditions hold', async () => {
  // The page chooses feedback with this method, and the check does not use it.
  vi.spyOn(Executor.prototype, 'findEvidence').mockReturnValue([]);
  expect(await findProblems(findLevel('the-consistency-check'))).toMatch(
    /shows "n2 repaired the log.* while "n1 has entry 4 of term 2" does not hold/,
  );
});

const createSource = (goal: string): string => `# Elections without end
# cluster: 3 nodes, n1 first
# tools: crash
# text: Make the elections fail.
# goal: ${goal}
# hint: Crash two servers.
# why: A leader needs a majority.
run until leader n1
# solution
crash n1
crash n2`;

test('the check finds a dead end from which running on solves the level', async () => {
  const level = parseLevel(createSource('term 8'));
  expect(await findProblems(level, 0, await createLevelFragment(createSource('term 8')))).toBe('');
  // A page that has another goal does not know that rising terms solve the level.
  expect(await findProblems(level, 0, await createLevelFragment(createSource('leader n3')))).toMatch(
    /Nothing more happens.* but running on solves the level/,
  );
});

test('the check finds a long wait for a client that times out, unless the player skips ahead', async () => {
  const source = `# A read without a majority
# cluster: 3 nodes, n1 first
# tools: crash, get
# text: Make a read fail.
# goal: refused
# hint: Crash the followers.
# why: A read needs a majority.
run until leader n1
run 100ms
# solution
crash n2
crash n3
get x via n1
run until refused`;
  const [level, fragment] = [parseLevel(source), await createLevelFragment(source)];
  expect(await findProblems(level, 0, fragment)).toBe('');
  const { chooseSpeed } = playbackSpeed;
  vi.spyOn(playbackSpeed, 'chooseSpeed').mockImplementation((trace, atMs, speed) =>
    Math.min(chooseSpeed(trace, atMs, speed), 10 * speed),
  );
  expect(await findProblems(level, 0, fragment)).toContain('makes the student wait more than 15 s');
});

test('elections that nobody can win are no dead end while they lead to the goal', async () => {
  const player = await openPlayer('no-majority');
  for (const id of [1, 2, 3]) await player.runCommand(`crash n${id}`);
  await playUntilPaused(player);
  expect(player.view.isSolved).toBe(true);
});

test('an old leader that commits after the new one has committed the same index violates Leader Completeness', async () => {
  const player = await openPlayer('committed-without-a-majority');
  await player.runCommand('partition n1 n2 | n3 n4 n5');
  while (!player.view.notice.endsWith(DEAD_END_REASON)) await playUntilPaused(player);
  expect(player.view.notice).toContain('send a write to n1');
  await player.runCommand('set x 1 via n1');
  while (player.view.violation === undefined) await playUntilPaused(player);
  expect(player.view.isSolved).toBe(true);
});

test('a student of the example level in README.md reads only true messages', async () => {
  const readme = readFileSync(new URL('../../../src/demo/lessons/README.md', import.meta.url), 'utf8');
  const source = /```text level\n(.*?)```/s.exec(readme)?.[1] ?? '';
  expect(await findProblems(parseLevel(source), 0, await createLevelFragment(source))).toBe('');
});
