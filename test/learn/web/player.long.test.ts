/** Tests the player, which runs the lessons behind the web page, without a browser. */

import { afterEach, describe, expect, test } from 'vitest';
import { parseAction } from '../../../src/learn/lessons/lesson.ts';
import { actsOnCluster } from '../../../src/learn/lessons/level.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { IDLE_MS } from '../../../src/learn/web/play/player.ts';
import { COMMANDS_MAX, RUN_MS_MAX } from '../../../src/learn/web/play/scene.ts';
import { listOfferedCommands } from '../../../src/learn/web/play/tools.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { formatAction } from '../../../src/script/action.ts';
import { type SharedRun, decodeRun, encodeRun } from '../../../src/sim/virtual/run-text.ts';
import { closePlayers, openPlayer, playUntilPaused, reloadPlayer, revealSolution } from './players.ts';

afterEach(closePlayers);

const FIRST_LEVEL = at(LEVELS, 0);

describe('a level', () => {
  test('offers to heal only while a link has a fault', async () => {
    const player = await openPlayer('elected-by-half');
    expect(listOfferedCommands(player.view)).not.toContain('heal');
    await player.runCommand('isolate n1');
    expect(listOfferedCommands(player.view)).toContain('heal');
  });

  test('is solved by the commands of its solution, and is unsolved again after undo', async () => {
    const player = await openPlayer(FIRST_LEVEL.name);
    for (const line of FIRST_LEVEL.solution.filter(actsOnCluster)) await player.runCommand(line);
    expect(player.view.isSolved).toBe(false);
    await playUntilPaused(player);
    expect(player.view).toMatchObject({ isSolved: true, isOwnRun: true, moveCount: 1 });
    await player.undo();
    expect(player.view).toMatchObject({ isSolved: false, moveCount: 0 });
  });

  test('plays if Run is pressed while a move is still being simulated', async () => {
    const player = await openPlayer('installsnapshot');
    const unsubscribe = player.subscribe(() => {
      if (player.view.lastOutcome === '') return;
      unsubscribe();
      player.setPlaying(true);
    });
    await player.runCommand('snapshot n1');
    expect(player.view).toMatchObject({ isPlaying: true, moveCount: 1 });
  });

  test('gives feedback on a typical wrong attempt, and rejects commands that the level does not allow', async () => {
    const player = await openPlayer(FIRST_LEVEL.name);
    const { actions, text } = at(FIRST_LEVEL.wrongAttempts, 0);
    for (const line of actions.filter((each) => parseAction(each).kind !== 'runFor')) await player.runCommand(line);
    await playUntilPaused(player);
    expect(player.view).toMatchObject({ isSolved: false, notice: expect.stringContaining(text) });
    player.seek(player.view.nowMs - 1);
    expect(player.view.notice).toBe('');
    await player.runCommand('power cut');
    expect(player.view.notice).toContain('not available in this lesson');
  });
});

describe('playback', () => {
  test('steps back and forth through the same points in time, and a command after a rewind discards the later history', async () => {
    const player = await openPlayer('free');
    await player.runCommand('set x 1');
    const timesMs = [];
    for (let i = 0; i < 4; i++) {
      await player.step(1);
      timesMs.push(player.view.nowMs);
    }
    expect(new Set(timesMs).size).toBe(4);
    await player.step(-1);
    expect(player.view.nowMs).toBeLessThan(at(timesMs, 3));
    await player.step(1);
    expect(player.view.nowMs).toBeCloseTo(at(timesMs, 3));
    await player.runCommand('crash n1');
    player.seek(at(timesMs, 0));
    await player.runCommand('crash n2');
    expect(player.view.endMs).toBeCloseTo(at(timesMs, 0));
    const crashedServers = player.view.trace.at(-1)?.servers.filter(({ status }) => status === 'crashed');
    expect(crashedServers?.map(({ id }) => id)).toEqual([2]);
  });

  test('stops after a minute without input', async () => {
    const player = await openPlayer('free');
    await player.tick(IDLE_MS - 1);
    player.resetIdleTimer();
    await player.tick(IDLE_MS - 1);
    expect(player.view.isPlaying).toBe(true);
    await player.tick(1);
    expect(player.view.isPlaying).toBe(false);
  });
});

describe('a saved run', () => {
  test("is still the student's own when it is solved, and a shared one is not", async () => {
    const own = await openPlayer(FIRST_LEVEL.name);
    await own.runCommand('crash n1');
    const link = defined(await own.share(), 'link');
    const reloadedOwn = await reloadPlayer(own, FIRST_LEVEL.name);
    const reloadedShared = await reloadPlayer(await openPlayer(link), link);

    for (const player of [reloadedOwn, reloadedShared]) await playUntilPaused(player);
    expect(reloadedOwn.view).toMatchObject({ isSolved: true, isOwnRun: true, moveCount: 1 });
    expect(reloadedShared.view).toMatchObject({ isSolved: true, isOwnRun: false, moveCount: 1 });
  });

  test('keeps a rule that was switched back on', async () => {
    const player = await openPlayer('elected-by-half');
    await revealSolution(player);
    await player.replayWithRuleOn();
    const { view } = await reloadPlayer(player, 'elected-by-half');
    expect(view.scene?.isRuleRestored).toBe(true);
    expect(view).toMatchObject({ notice: player.view.notice, nowMs: player.view.nowMs, isPlaying: false });
  });

  test('is dropped with a notice if it cannot be replayed', async () => {
    const player = await openPlayer(FIRST_LEVEL.name);
    const savedRun = { ...defined(player.saveRun(), 'run'), hintCount: 1 };
    const playthrough = { commands: [{ atMs: player.view.endMs, text: 'no such command' }], endMs: player.view.endMs };
    await player.open(FIRST_LEVEL.name, true, { ...savedRun, playthrough });
    expect(player.view).toMatchObject({ scene: { name: FIRST_LEVEL.name }, moveCount: 0, hintCount: 0 });
    expect(player.view.notice).toContain('cannot be replayed');
  });
});

describe('a shared link', () => {
  test('lets the student win by a move, but not by one after the win', async () => {
    const sender = await openPlayer(FIRST_LEVEL.name);
    const player = await openPlayer(defined(await sender.share(), 'link'));
    await player.runCommand('crash n1');
    await playUntilPaused(player);
    expect(player.view).toMatchObject({ isSolved: true, isOwnRun: true });

    const spectator = await openPlayer(defined(await player.share(), 'link'));
    await spectator.runCommand('crash n3');
    expect(spectator.view).toMatchObject({ isSolved: true, isOwnRun: false, moveCount: 2 });
  });

  test('with hostile content shows an error message, and the player remains usable', async () => {
    const player = await openPlayer('free');
    const run = await decodeRun(defined(await player.share(), 'link'));
    const forgeLink = async (fields: Partial<SharedRun>): Promise<string> =>
      `free&${await encodeRun({ ...run, ...fields })}`;
    const command = { atMs: run.endMs, text: 'heal' };
    const links = [
      '__proto__',
      'level=',
      'level=AAAA',
      'free&',
      'free&okv2.a.00000000',
      await encodeRun(run),
      await forgeLink({ endMs: RUN_MS_MAX + 1 }),
      await forgeLink({ commands: Array.from({ length: COMMANDS_MAX + 1 }, () => command) }),
      await forgeLink({ commands: [{ ...command, text: 'run 20h' }] }),
      await forgeLink({ commands: [{ ...command, text: 'no such command' }] }),
    ];
    for (const link of links) {
      await player.open(link);
      expect(player.view, link).toMatchObject({
        scene: undefined,
        isBusy: false,
        notice: expect.stringMatching(/\w/),
      });
    }
    await player.open('free');
    expect(player.view.scene?.kind).toBe('free');
  });
});

/** Removes the word `next` from a message selector, because a button and a solution may differ in it. */
const removeNextKeyword = (command: string): string => command.replace(' next ', ' ');

test.each(LEVELS)(
  '$title can be solved with the buttons, and a shared link reopens the solved run',
  async ({ name, solution, wrongAttempts }) => {
    const player = await openPlayer(name);
    player.setSpeed(0.1);
    const notices = new Set<string>();
    player.subscribe(() => notices.add(player.view.notice));
    let shouldWaitBeforeNextAction = false;
    const playUntil = async (isDone: () => boolean): Promise<void> => {
      for (let i = 0; i < 6 && !isDone(); i++) await playUntilPaused(player);
    };
    for (const line of solution) {
      if (!actsOnCluster(line)) {
        shouldWaitBeforeNextAction = true;
        continue;
      }
      if (shouldWaitBeforeNextAction) {
        await playUntil(() => player.view.isSolved || player.view.notice.includes('good moment'));
      }
      shouldWaitBeforeNextAction = false;
      if (player.view.isSolved) break;
      const command = formatAction(parseAction(line));
      const offeredCommands = listOfferedCommands(player.view);
      expect(offeredCommands.map(removeNextKeyword)).toContain(removeNextKeyword(command));
      await player.runCommand(offeredCommands.includes(command) ? command : removeNextKeyword(command));
    }
    await playUntil(() => player.view.isSolved);
    expect(player.view.isSolved, player.view.notice).toBe(true);
    for (const { text } of wrongAttempts) expect([...notices].join('\n')).not.toContain(text);

    const { view } = await openPlayer(defined(await player.share(), 'link'));
    const { scene, moveCount, violation } = player.view;
    expect(view).toMatchObject({ scene: { name: scene?.name }, moveCount, isSolved: true, isOwnRun: false });
    expect(view.violation?.text).toBe(violation?.text);
  },
);
