/** Tests the notices, predictions and replays of the player in lessons that take long to play. */

import { afterEach, describe, expect, test } from 'vitest';
import { createLevelFragment } from '../../../src/learn/lessons/level-link.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { closePlayers, openPlayer, playUntilPaused, revealSolution, expectLinkReopensRun } from './players.ts';

afterEach(closePlayers);
const LEVEL_WITH_DISABLED_RULE = defined(
  LEVELS.find(({ name }) => name === 'figure-8'),
  'Figure 8',
);

describe('a level', () => {
  test.each([
    ['a-disruptive-server', [], 'raised its term'],
    ['the-no-op-entry', ['set x 2 via n1'], 'n2 does not know'],
  ])('says what has happened at the good moment to act in %s', async (name, commands, text) => {
    const player = await openPlayer(name);
    for (const command of commands) await player.runCommand(command);
    await playUntilPaused(player);
    expect(player.view.notice).toMatch(new RegExp(`${text}.*good moment`));
  });

  test('accepts no prediction once it is solved', async () => {
    const { name, question } = at(
      LEVELS.filter((level) => level.question !== undefined),
      0,
    );
    const player = await openPlayer(name);
    await revealSolution(player);
    await player.predict(defined(question, 'question').correctKey);
    expect(player.view).toMatchObject({ isSolved: true, answer: undefined });
  });

  test('clears the notice when a hint is shown', async () => {
    const player = await openPlayer(LEVEL_WITH_DISABLED_RULE.name);
    await player.runCommand('crash n1');
    await playUntilPaused(player);
    expect(player.view.notice).toContain('send a write to n5');
    await player.showNextHint();
    expect(player.view).toMatchObject({ hintCount: 1, notice: '' });
  });

  test('has no violation when it is replayed with its disabled rule enabled, and free play never inherits a disabled rule', async () => {
    const player = await openPlayer(LEVEL_WITH_DISABLED_RULE.name);
    await revealSolution(player);
    expect(player.view.violation?.property).toBe('Leader Completeness');
    await player.replayWithRuleOn();
    expect(player.view).toMatchObject({ violation: undefined, isSolved: false });
    expect(player.view.notice).toContain('With the rule on');
    expect(player.view.scene?.isRuleRestored).toBe(true);
    await player.reset();
    expect(player.view.scene).not.toHaveProperty('isRuleRestored');
    expect(player.view.scene?.lesson.mutantName).toBe(LEVEL_WITH_DISABLED_RULE.mutantName);
    await player.open('free');
    expect(player.view.scene?.lesson).not.toHaveProperty('mutantName');
  });
});

test('the replay with the rule on speaks of no hint, goal or move, because it offers none', async () => {
  const player = await openPlayer('a-stale-read');
  await revealSolution(player);
  await player.replayWithRuleOn();
  await playUntilPaused(player);
  expect(player.view.notice).toBe('Nothing more happens by itself. “Reset” switches the rule off again.');
});

describe('free play', () => {
  test.each(['crash n9', 'set x 1 via n9', 'remove n9'])(
    'refuses "%s" in the past and in the present, and keeps the run',
    async (command) => {
      const player = await openPlayer('free');
      player.setPlaying(false);
      const startMs = player.view.nowMs;
      for (const move of ['crash n2', 'crash n4', 'set x 1']) await player.runCommand(move);
      const { endMs, lastOutcome } = player.view;
      const { playthrough } = defined(player.saveRun(), 'run');

      for (const nowMs of [startMs, endMs]) {
        player.seek(nowMs);
        await player.runCommand(command);
        expect(player.view).toMatchObject({ nowMs, endMs, lastOutcome, moveCount: 3 });
        expect(player.view.notice).toMatch(/n(?:ode )?9/);
        expect(player.saveRun()?.playthrough).toEqual(playthrough);
      }

      player.seek(startMs);
      await player.runCommand('crash n5');
      expect(player.saveRun()?.playthrough.commands.map(({ text }) => text)).toEqual(['crash n2', 'crash n5']);
    },
  );

  test.each([
    ...['crash n2', 'wipe n2', 'isolate n4', 'heal n1>n3', 'disk n1 healthy', 'load off'].map(
      (each) => [each, true] as const,
    ),
    ...['restart n2', 'rejoin n4', 'release', 'hold vote from n1', 'load on', 'clock n1 fast'].map(
      (each) => [each, false] as const,
    ),
  ])('after "%s" in the past, whether the future is kept is %s', async (command, isKept) => {
    const player = await openPlayer('free');
    player.setPlaying(false);
    for (const move of ['wipe n2', 'isolate n4', 'hold vote from n5']) await player.runCommand(move);
    const pastMs = player.view.nowMs;
    await player.step(1);
    await player.runCommand('freeze n5');

    player.seek(pastMs);
    await player.runCommand(command);
    expect(player.saveRun()?.playthrough.commands.at(-1)?.text).toBe(isKept ? 'freeze n5' : command);
  });

  test('keeps the outcome of the newest write when an older one times out', async () => {
    const player = await openPlayer('free');
    player.setPlaying(false);
    const follower = player.view.trace.at(-1)?.servers.find(({ role }) => role === 'follower')?.id;
    for (const move of [`isolate n${follower}`, `set x 1 via n${follower}`, 'set y 2']) await player.runCommand(move);
    await player.executor.time.runFor(30_000, () => false);
    expect(player.view.lastOutcome).toMatch(/^`set y 2` → ok/);
  });
});

describe('a shared link', () => {
  test.each([').', '%5D'])('of a level may end with "%s"', async (end) => {
    const source =
      '# Away\n# cluster: 3 nodes\n# tools: crash\n# text: Stop it.\n# goal: n1 crashed\n# hint: Select it.\n# why: It is down.\n# solution\ncrash n1';
    for (const fragment of ['no-majority', await createLevelFragment(source)]) {
      const player = await openPlayer(fragment + end);
      expect(player.view).toMatchObject({ notice: '', scene: { urlFragment: fragment } });
    }
  });

  test('of a level that was solved and played on is solved, although its goal no longer holds', async () => {
    const player = await openPlayer('a-split-vote');
    await revealSolution(player);
    while (!player.view.trace.at(-1)?.servers.some(({ role }) => role === 'leader')) await player.step(1);
    expect((await openPlayer(defined(await player.share(), 'link'))).view.isSolved).toBe(true);
  });

  test('reopens the same run of the scene "free"', () => expectLinkReopensRun('free'));
});
