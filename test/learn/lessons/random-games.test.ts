/**
 * Plays random games. A game is a sequence of random commands in the last level, where no Raft rule is disabled. A
 * safety violation in a game is therefore a real bug in the store.
 */

import { expect, test } from 'vitest';
import { parseAction, startLesson } from '../../../src/learn/lessons/lesson.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { parseCondition } from '../../../src/script/conditions.ts';
import type { Executor } from '../../../src/script/executor.ts';
import { waitForNextLine } from '../../../src/script/script.ts';
import { DEEP, LONG } from '../../support/tags.ts';
import { startExecutor } from './start-executor.ts';

const COMMANDS_PER_GAME = 12;
const DELAYS_BETWEEN_COMMANDS_MS = [1, 20, 100, 400];
/**
 * Nodes report only a short preview of each value. Values that begin with this long prefix all have the same preview,
 * which tests that the safety checks still tell such values apart.
 */
const LONG_VALUE_PREFIX = `=${'long '.repeat(60)}`;
const FORBIDDEN_CONDITIONS = ['violated'].map((text) => defined(parseCondition(text), text));

interface GameResult {
  readonly commands: readonly string[];
  /** The violation that was reported, or undefined if there was none. */
  readonly violation: string | undefined;
  /** The number of client requests that got a response. */
  readonly responseCount: number;
}

/** Plays one game. The same seed gives the same game. */
async function playGame(seed: number, executor: Executor): Promise<GameResult> {
  const random = new Random(`game/${seed}`);
  const level = at(LEVELS, LEVELS.length - 1);
  await startLesson({ ...level, seed, timeoutOrder: [], prelude: ['run until leader'] }, executor);
  const commands = ['load on'];
  for (let i = 0; i < COMMANDS_PER_GAME; i++) {
    commands.push(generateCommand(random.pick(level.allowedCommands).syntax, random));
  }
  for (const line of commands) {
    const action = parseAction(line);
    // A command that is impossible in the current state, such as thawing a running node, is skipped.
    await waitForNextLine(action, executor.perform(action)).catch(() => undefined);
    await executor.time.runFor(random.pick(DELAYS_BETWEEN_COMMANDS_MS), () => false);
    const violation = FORBIDDEN_CONDITIONS.flatMap((condition) => executor.findEvidence([condition]) ?? []).join('; ');
    if (violation !== '') return { commands, violation, responseCount: 0 };
  }
  return { commands, violation: undefined, responseCount: executor.history.status.responseCount };
}

/** Generates a command from the example in its help text, by substituting random nodes and a random value. */
function generateCommand(syntax: string, random: Random): string {
  const nodeNames = random.toShuffled(['n1', 'n2', 'n3', 'n4', 'n5']);
  const value = random.pick(['1', '2', `${LONG_VALUE_PREFIX}1`, `${LONG_VALUE_PREFIX}2`]);
  return syntax
    .replaceAll(/\bn(\d)/g, (_, id: string) => at(nodeNames, Number(id) - 1))
    .replace(/^set x 1/, () => `set x ${value}`);
}

/**
 * Plays `gameCount` games with the seeds 1, 2, and so on, and checks that none violates a safety property. Returns the
 * number of client requests that got a response.
 */
async function playAndCheckGames(gameCount: number): Promise<number> {
  const executor = await startExecutor();
  let responseCount = 0;
  try {
    for (let seed = 1; seed <= gameCount; seed++) {
      const game = await playGame(seed, executor);
      expect(game.violation, `seed ${seed}: ${game.commands.join('; ')}`).toBeUndefined();
      responseCount += game.responseCount;
    }
  } finally {
    await executor.close();
    await executor.cluster.stop();
  }
  return responseCount;
}

/** Plays the games, and checks that they were both safe and eventful. */
async function expectSafeGames(gameCount: number): Promise<void> {
  // The response count shows that the cluster made progress during the games.
  expect(await playAndCheckGames(gameCount)).toBeGreaterThan(10 * gameCount);
}

test('random commands and faults violate no safety property when all Raft rules are enabled (games: 1)', () =>
  expectSafeGames(1));

const GAME_COUNT = process.env['EVERYTHING'] === '1' ? 1000 : 30;

test(
  `none of ${GAME_COUNT} random games violates a safety property when all Raft rules are enabled`,
  { ...DEEP, timeout: 1_200_000 },
  () => expectSafeGames(GAME_COUNT),
);

test('random commands and faults violate no safety property when all Raft rules are enabled (games: 3)', LONG, () =>
  expectSafeGames(3),
);
