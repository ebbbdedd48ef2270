/** Checks that a level pauses by itself wherever the student has to act. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { parseAction, parseGoals, startLesson } from '../../../src/learn/lessons/lesson.ts';
import type { Level } from '../../../src/learn/lessons/level.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { formatPauseReason, type PauseReason, watchForPause } from '../../../src/learn/lessons/pauses.ts';
import { findRuleEffect } from '../../../src/learn/lessons/rule-effect.ts';
import { at } from '../../../src/lib/assert.ts';
import type { Executor } from '../../../src/script/executor.ts';
import { waitForNextLine } from '../../../src/script/script.ts';
import { RULE_EFFECTS } from './rule-effects.ts';
import { startExecutor } from './start-executor.ts';

const LEVELS_WITH_DISABLED_RULE = LEVELS.filter(({ mutantName }) => mutantName !== undefined);

let executor: Executor;

beforeAll(async () => {
  executor = await startExecutor();
});

afterAll(async () => {
  await executor.close();
  await executor.cluster.stop();
});

async function performAction(line: string): Promise<void> {
  const action = parseAction(line);
  await waitForNextLine(action, executor.perform(action));
}

function isSolved(level: Level): boolean {
  return executor.findEvidence(parseGoals(level)) !== undefined;
}

/** Lets virtual time run until the level pauses or is solved, and returns the reason for the pause. */
async function runUntilPause(level: Level): Promise<string | undefined> {
  const findPauseReason = watchForPause(level, executor, executor.time.commands());
  let reason: PauseReason | undefined;
  await executor.time.runFor(20_000, () => (reason ??= findPauseReason()) !== undefined || isSolved(level));
  return reason && formatPauseReason(reason);
}

test.each(LEVELS_WITH_DISABLED_RULE)('$name can be solved by acting only at its automatic pauses', async (level) => {
  await startLesson(level, executor);
  for (const line of level.solution) {
    const action = parseAction(line);
    if (action.kind !== 'runFor') {
      await performAction(line);
      continue;
    }
    const endMs = executor.clock.nowMs() + action.ms;
    const isWaitOver = (): boolean =>
      executor.clock.nowMs() >= endMs || (action.until !== undefined && executor.isConditionMet(action.until));
    while (!isSolved(level) && !isWaitOver()) await runUntilPause(level);
  }
  expect(isSolved(level)).toBe(true);
  // In this run, the actions happen at different times than in the stored solution. `findRuleEffect` must still find
  // the event that the disabled rule would have prevented.
  const ruleEffect = await findRuleEffect(level, executor.time.commands(), executor);
  expect(ruleEffect?.text).toMatch(RULE_EFFECTS.get(level.name) ?? /^$/);
});

test('a level pauses when elections keep failing because no candidate can reach a majority', async () => {
  const level = at(LEVELS_WITH_DISABLED_RULE, 0);
  await startLesson(level, executor);
  await performAction('partition n1 | n2 | n3 | n4');
  expect(await runUntilPause(level)).toContain('cannot get votes from a majority');
  expect(executor.clock.nowMs()).toBeLessThan(2000);
});
