/**
 * Plays every lesson as a student would on the page: it uses only the buttons, and acts only when the player pauses.
 */
import { afterEach, expect, test } from 'vitest';
import { parseAction } from '../../../src/learn/lessons/lesson.ts';
import { actsOnCluster } from '../../../src/learn/lessons/level.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { listOfferedCommands } from '../../../src/learn/web/play/tools.ts';
import { defined } from '../../../src/lib/assert.ts';
import { formatAction } from '../../../src/sim/script/action.ts';
import { closePlayers, openPlayer, playUntilPaused } from './players.ts';

afterEach(closePlayers);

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
