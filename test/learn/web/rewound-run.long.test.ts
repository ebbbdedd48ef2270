/** A command in the past replaces the rest of a run only if it has an effect, and every refusal is in the page's terms. */

import { afterEach, describe, expect, test } from 'vitest';
import { createLevelFragment } from '../../../src/learn/lessons/level-link.ts';
import { PAUSED_NOTICE } from '../../../src/learn/lessons/pauses.ts';
import type { Player } from '../../../src/learn/web/play/player.ts';
import { listStudentCommands } from '../../../src/learn/web/play/run.ts';
import { listOfferedCommands } from '../../../src/learn/web/play/tools.ts';
import { defined } from '../../../src/lib/assert.ts';
import { COMMANDS } from '../../../src/script/commands.ts';
import { closePlayers, openPlayer } from './players.ts';

afterEach(closePlayers);

/** Tools that the page does not have: the command line, its options, data directories and the demo. */
const FOREIGN_ADVICE = /oxide-kv|--[a-z]|director|status|demo|new one/;

/** Opens free play, in which n3 leads, and makes moves. A number lets that many milliseconds pass. */
async function play(moves: string, fragment = 'free'): Promise<Player> {
  const player = await openPlayer(fragment);
  player.setPlaying(false);
  for (const move of moves.split('; ').filter(Boolean)) {
    if (/^\d+$/.test(move)) await passTime(player, Number(move));
    else await player.runCommand(move);
    expect(['', PAUSED_NOTICE], move).toContain(player.view.notice);
  }
  return player;
}

/** Playback would skip quiet times by an amount that depends on the machine, so this replays a longer run instead. */
async function passTime(player: Player, ms: number): Promise<void> {
  const run = defined(player.saveRun(), 'run');
  const endMs = run.nowMs + ms;
  const { urlFragment } = defined(player.view.scene, 'scene');
  await player.open(urlFragment, false, { ...run, nowMs: endMs, playthrough: { ...run.playthrough, endMs } });
}

/** Gives the run a future, and goes back to the present. */
async function rewind(player: Player): Promise<void> {
  const { nowMs } = player.view;
  await passTime(player, 5);
  await player.runCommand('clock n5 slow');
  player.seek(nowMs);
}

const NO_LEADER = 'crash n1; crash n2; crash n3; 400';
const LEARNER = 'add learner; 300';
const WIPED = 'wipe n2; restart n2; 300';

/** Each row has the earlier moves, and the commands to try after them. */
type Rows = readonly (readonly [moves: string, commands: string])[];

const WITHOUT_EFFECT: Rows = [
  ['', 'crash n9; restart n9; freeze n9; wipe n9; timeout n9; isolate n9; disk n9 slow; clock n9 fast; cut n1>n9'],
  [
    '',
    'thaw n2; timeout n3; rejoin n2; disk n1 healthy; clock n1 normal; heal; heal n1>n2; restart all; load off; load 0',
  ],
  ['', 'slow n1>n2 0ms; lossy n1>n2 0%; partition n1 | n9; set x 1 via n9; get x on n1; expire x; expire 77'],
  ['', 'promote n2; promote leader; transfer n3; transfer leader; promote n9; remove n9; replace n9; snapshot n9'],
  ['', 'hold vote n1>n9; hold from n9; hold n1>n1; hold next vote; release; drop vote; deliver vote; duplicate vote'],
  ['', 'pause; step; resume; tour; run 2s; run until leader; expect leader; nonsense; crash'],
  ['crash n2', 'crash n2; freeze n2; timeout n2; snapshot n2; transfer n2; get x via n2; set x 1 via n2; get x on n2'],
  ['freeze n2', 'freeze n2; transfer n2; snapshot n2'],
  ['wipe n2', 'wipe n2'],
  ['isolate n2; cut n3>n4; disk n3 slow; clock n3 fast', 'isolate n2; cut n3>n4; disk n3 slow; clock n3 fast'],
  ['partition n1 n2 | n3 n4 n5', 'partition n1 n2 | n3 n4 n5'],
  ['crash all', 'crash all; power cut; crash leader; set x 1; add'],
  ['hold votes from n2', 'hold votes from n2; hold vote n2>n3; hold vote from n2 in term 2'],
  ['100; snapshot n1; 100', 'snapshot n1'],
  ['load on; 100', 'load on; promote n2; transfer n3'],
  [LEARNER, 'transfer n6; timeout n6'],
  ['disk n2 failing; set x 1; 100', 'timeout n2'],
  [WIPED, 'timeout n2; get x via n2; del x via n2; cas x 1 2 via n2; session set x 1 via n2; transfer n2'],
  [NO_LEADER, 'get x; promote n4; remove n4; transfer n4'],
  ['wipe n1; wipe n2; wipe n3', 'reset'],
];

const WITH_EFFECT: Rows = [
  ['', 'crash n2; restart n2; freeze n2; wipe n2; timeout n2; isolate n2; disk n2 full; clock n2 fast'],
  ['', 'partition n1 | n2 n3; cut n1>n2; slow n1>n2 40ms; lossy n1>n2 50%; crash all; power cut; load on; load 50'],
  ['', 'set x 1; del x; cas x 1 2; session set x 1; get x; get x via n2; hold vote; hold vote in term 2'],
  ['', 'add; add learner; remove n2; remove leader; replace n2; transfer n2; snapshot n3'],
  ['set x 1', 'drop next; deliver next; duplicate next; hold next'],
  ['set x 1; 50', 'reset'],
  ['crash n2; freeze n1; isolate n4; hold vote', 'restart all; thaw n1; rejoin n4; heal; release; hold votes'],
  ['crash n3', 'set x 1; get x'],
  [LEARNER, 'promote n6'],
  // The timer fires only when the server has written the entry.
  ['disk n2 slow; set x 1; 10', 'timeout n2'],
  [WIPED, 'replace n2'],
  // These wait for a majority, which the next move may bring back.
  ['isolate n3', 'set x 1 via n3; get x via n3'],
  [NO_LEADER, 'set x 1; add'],
  ['hold appends', 'remove n2; add'],
];

function listCases(rows: Rows): readonly (readonly [command: string, moves: string])[] {
  return rows.flatMap(([moves, commands]) => commands.split('; ').map((command) => [command, moves] as const));
}

function listUntried(commands: typeof COMMANDS, rows: Rows): readonly string[] {
  const names = new Set(listCases(rows).map(([command]) => command.split(' ')[0]));
  return commands.map(({ syntax }) => syntax).filter((syntax) => !names.has(syntax.split(' ')[0]));
}

function listMoves(player: Player): unknown {
  return player.saveRun()?.playthrough.commands.map(({ text }) => text);
}

describe('in a rewound run', () => {
  test('every kind of command is tried without an effect, and with one if the page offers it', () => {
    expect(listUntried(COMMANDS, WITHOUT_EFFECT)).toEqual([]);
    expect(listUntried(listStudentCommands(), WITH_EFFECT)).toEqual([]);
  });

  test.each(WITHOUT_EFFECT)('after "%s", the rest is kept by: %s', async (moves, commands) => {
    const player = await play(moves);
    await rewind(player);
    const { playthrough, nowMs } = defined(player.saveRun(), 'run');
    const { endMs } = player.view;

    for (const command of commands.split('; ')) {
      await player.runCommand(command);
      expect(player.saveRun(), command).toMatchObject({ playthrough, nowMs });
      expect(player.view.notice, command).toMatch(/\w/);
      expect(player.view.notice, command).not.toMatch(FOREIGN_ADVICE);
      // A seek clears the notice.
      player.seek(endMs);
      player.seek(nowMs);
    }
  });

  test.each(listCases(WITH_EFFECT))('"%s" after "%s" does what it does in the present', async (command, moves) => {
    const [present, past] = [await play(moves), await play(moves)];
    await rewind(past);
    for (const player of [present, past]) await player.runCommand(command);

    expect(past.view.notice).toBe(PAUSED_NOTICE);
    expect(listMoves(past)).toEqual(listMoves(present));
    expect(past.view.endMs).toBeCloseTo(present.view.endMs);
  });

  test('a refused request is a move in a level whose goal is a refusal', async () => {
    const lines = ['# No answer', '# cluster: 3 nodes, n1 n2 first', '# tools: set, clock n1 slow', '# text: Fail.'];
    lines.push('# goal: refused', '# hint: Ask n3.', '# why: It is down.', 'run until leader n1', 'crash n3');
    const player = await play('20', await createLevelFragment([...lines, '# solution', 'set x 1 via n3'].join('\n')));
    player.seek(player.view.nowMs - 10);
    await player.runCommand('set x 1 via n3');
    expect(player.view.moveCount).toBe(1);
  });
});

describe('free play', () => {
  test('offers to wipe a server, unless that has just happened', async () => {
    expect(listOfferedCommands((await play('crash n2')).view)).toEqual(expect.arrayContaining(['wipe n1', 'wipe n2']));
    expect(listOfferedCommands((await play('wipe n2')).view)).not.toContain('wipe n2');
  });

  test.each([
    [WIPED, 'set x 1 via n2', 'n2 was wiped'],
    ['wipe n2; isolate n2; restart n2; 300', 'get x via n2', 'n2 was wiped'],
    ['wipe n1; wipe n2; wipe n3; restart all; 500', 'get x via n1', 'n1 was wiped'],
    ['wipe n1; wipe n2; wipe n3; restart all; 500', 'set x 1', '(n1, n2, n3)'],
    ['wipe n1; wipe n2; wipe n3; restart all; 500', 'replace n1', '(n1, n2, n3)'],
    ['disk n2 full; disk n4 full; disk n5 full; set y 1; 500', 'set x 1', 'is full'],
    ['disk n2 failing; set y 1; 100', 'get x via n2', 'its disk has failed'],
  ])("after %s, refuses %s in the page's terms", async (moves, command, text) => {
    const player = await play(`${moves}; ${command}`);
    await player.executor.time.runFor(30_000, () => player.view.lastOutcome.includes('refused'));
    expect(player.view.lastOutcome).toContain(text);
    expect(player.view.lastOutcome).not.toMatch(FOREIGN_ADVICE);
  });
});
