/**
 * Plays the levels through the page's player. Every level is played with its solution and its typical attempts. Of the
 * sequences of offered moves, a small seeded share is played in every fifth level, or all of them if the environment
 * has `EVERYTHING=1`, which takes hours.
 */

import { afterEach, expect, test, vi } from 'vitest';
import { createLevelFragment } from '../../../src/learn/lessons/level-link.ts';
import { type Level, parseLevel } from '../../../src/learn/lessons/level.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { DEAD_END_REASON } from '../../../src/learn/lessons/pauses.ts';
import * as playbackSpeed from '../../../src/learn/web/play/playback-speed.ts';
import type { Player } from '../../../src/learn/web/play/player.ts';
import { checkAsStudent, checkNotice } from '../../../src/learn/web/play/student-check.ts';
import { defined } from '../../../src/lib/assert.ts';
import { Executor } from '../../../src/script/executor.ts';
import { findCodeBlocks } from '../../support/readme.ts';
import { sampleRows } from '../../support/tags.ts';
import { ADVICE_WALKS } from './advice-walks.ts';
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
  for await (const { hasPassed, text } of checkAsStudent(level, fragment, { share })) {
    if (!hasPassed) problems.push(text);
  }
  return problems.join('\n');
}

test.each(sampleRows(LEVELS, 3))(
  'a student of $name reads no false statement, and never waits long',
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
    /shows "The log is repaired.* while its conditions do not hold/,
  );
});

/** Makes a move or presses a button. `Run` is pressed again after a stop at a message. */
async function takeStep(player: Player, step: string): Promise<void> {
  if (step === 'Undo') return await player.undo();
  if (step === 'Reset') return await player.reset();
  if (step !== 'Run') return await player.runCommand(step);
  do await playUntilPaused(player);
  while (player.view.stop !== undefined);
}

test.each(sampleRows(LEVELS, 3))(
  'each piece of advice in $name is reached, and following it leads on',
  async (level) => {
    const texts = [...level.wrongAttempts, ...level.nearMisses].map(({ text }) => text);
    const shownTexts = new Set<string>();
    for (const walk of defined(ADVICE_WALKS[level.name], 'walks')) {
      const player = await openPlayer(level.name);
      let previousText: string | undefined;
      for (const step of walk.split('; ')) {
        if (player.view.isSolved) break;
        if (step === 'Ignore') {
          previousText = undefined;
          continue;
        }
        await takeStep(player, step);
        checkNotice(player, level, step === 'Run');
        const text = texts.find((each) => player.view.notice.includes(each));
        if (text === undefined) continue;
        expect(text, `after "${step}" in "${walk}"`).not.toBe(previousText);
        shownTexts.add((previousText = text));
      }
      expect(player.view.isSolved, walk).toBe(true);
    }
    expect(texts.filter((text) => !shownTexts.has(text))).toEqual([]);
  },
);

test.each([
  ['an-unknown-outcome', 'crash n1; Run; set x 1 via n2; Run', /^Nothing more happens/],
  ['a-command-applied-twice', 'del x; Run; Run; del x', /^$/],
  ['no-fsync', 'power cut; restart all; Run; crash n2; crash n3; Run', /^Nothing more happens/],
  ['elected-by-half', 'isolate n1; Run; Run', /^n3 has been elected/],
  ['the-election-restriction', 'timeout n5; timeout n4; Run', /^n4 has been elected/],
  ['two-leaders-two-terms', 'isolate n3; isolate n4; isolate n5; Run', /^n3, n4 and n5 cannot get votes/],
  ['two-leaders-two-terms', 'isolate n5; isolate n4; isolate n3; Run', /^n3, n4 and n5 cannot get votes from a/],
])('in %s, the notice after "%s" is about the present state', async (name, steps, notice) => {
  const player = await openPlayer(name);
  for (const step of steps.split('; ')) await takeStep(player, step);
  expect(player.view.notice).toMatch(notice);
});

test.each([
  ['no-majority', 'crash n1; crash n2; crash n3; crash n4; Run', true],
  ['an-overwritten-write', 'isolate n1; Run; heal; Run; isolate n2; set x 1 via n2; Run; heal; Run', true],
  // Here n1 rejects a request only because its term is stale.
  ['the-consistency-check', 'heal; Run; timeout n3; Run; timeout n1; Run; Run', false],
])('in %s, whether "%s" wins agrees with the task', async (name, steps, isSolved) => {
  const player = await openPlayer(name);
  for (const step of steps.split('; ')) await takeStep(player, step);
  expect(player.view.isSolved).toBe(isSolved);
});

test('advice on a move that is made while time runs appears at once', async () => {
  const player = await openPlayer('no-fsync');
  player.setPlaying(true);
  await player.runCommand('power cut');
  await player.tick(100);
  expect(player.view).toMatchObject({ isPlaying: false, notice: expect.stringContaining('All servers are down') });
});

test.each([
  ['n2 leads now, and n1 is down. Act while n3 leads.', 'n2 is the leader of term 2.', /^$/],
  ['n3 leads term 99.', 'Done.', /"n3 leads term 99" is false/],
  ['n2 still leads term 99.', 'Done.', /"n2 leads term 99" is false/],
  ['n3 is a candidate.', 'Done.', /"n3 is a candidate" is false/],
  ['n3 has crashed.', 'Done.', /"n3 has crashed" is false/],
  ['n3 has `x=1`.', 'Done.', /"n3 has `x=1`" is false/],
  ['Go on.', 'n1 still leads.', /the solution shows "n1 still leads." while/],
])('the check compares the feedback %j and the explanation %j with the servers', async (feedback, why, problem) => {
  const source = `# Claims
# cluster: 3 nodes, n1 n2 first
# tools: crash, restart
# text: Make n1 a follower.
# goal: follower n1
# hint: Restart it.
# near-miss: leader n2; n1 crashed => ${feedback}
# why: ${why}
run until leader n1
# solution
crash n1
run until leader n2
restart n1`;
  expect(await findProblems(parseLevel(source), 0, await createLevelFragment(source))).toMatch(problem);
});

test.each([
  ['crash all', 'crash all', 'no leader', /needs "crash all", which no button sends\..* offers no move$/],
  ['crash, crash all', 'crash all', 'no leader', /offers "crash n1", "crash n2", "crash n3"$/],
  ['heal, slow', 'slow n1>n2 900ms', 'leader n2', /needs "slow n1>n2 900ms".* offers "slow n1>n2 80ms", /],
  ['partition', 'partition n1 | n2 | n3', 'candidate n2', /needs "partition n1 \| n2 \| n3"/],
  ['partition', 'partition n3 n2 | n1', 'leader n2', /^$/],
  ['crash', 'crash leader', 'leader n2', /^$/],
])('with the tools "%s", the check knows whether a button sends "%s"', async (tools, move, goal, problem) => {
  const source = `# Buttons
# cluster: 3 nodes, n1 n2 first
# tools: ${tools}
# text: Reach the goal.
# goal: ${goal}
# hint: Use the tool.
# why: It took effect.
run until leader n1
run 100ms
# solution
${move}`;
  expect(await findProblems(parseLevel(source), 0, await createLevelFragment(source))).toMatch(problem);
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

test('a student of the example level in the guide reads no false statement', async () => {
  const source = findCodeBlocks('level').join('');
  expect(await findProblems(parseLevel(source), 0, await createLevelFragment(source))).toBe('');
});
