/** Time stops wherever a student has to act. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parseAction, parseGoals, startLesson } from '../../../src/demo/lessons/lesson.ts';
import type { Level } from '../../../src/demo/lessons/level.ts';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { findRuleEffect } from '../../../src/demo/lessons/rule-effect.ts';
import { watchForPause } from '../../../src/demo/lessons/pauses.ts';
import { at } from '../../../src/lib/assert.ts';
import type { Executor } from '../../../src/sim/script/executor.ts';
import { waitForNextLine } from '../../../src/sim/script/script.ts';
import { startExecutor } from './start-executor.ts';
import { RULE_EFFECTS } from './rule-effects.ts';

const LEVELS_WITH_RULE_OFF = LEVELS.filter(({ broken }) => broken !== undefined);

let executor: Executor;

beforeAll(async () => {
  executor = await startExecutor();
});

afterAll(async () => {
  await executor.close();
  await executor.cluster.stop();
});

async function move(line: string): Promise<void> {
  const action = parseAction(line);
  await waitForNextLine(action, executor.perform(action));
}

function isSolved(level: Level): boolean {
  return executor.findEvidence(parseGoals(level)) !== undefined;
}

/** Lets time run until it stops by itself, and returns the reason. */
async function pressPlay(level: Level): Promise<string | undefined> {
  const findReason = watchForPause(level, executor, executor.time.commands());
  let reason: string | undefined;
  await executor.time.runFor(20_000, () => (reason ??= findReason()) !== undefined || isSolved(level));
  return reason;
}

test.each(LEVELS_WITH_RULE_OFF)(
  '$name can be solved by acting only when time has stopped by itself',
  async (level) => {
    await startLesson(level, executor);
    for (const line of level.solution) {
      const action = parseAction(line);
      if (action.kind !== 'runFor') {
        await move(line);
        continue;
      }
      const endMs = executor.clock.nowMs() + action.ms;
      const isOver = (): boolean =>
        executor.clock.nowMs() >= endMs ||
        (action.until !== undefined && executor.isConditionMet(action.until));
      while (!isSolved(level) && !isOver()) await pressPlay(level);
    }
    expect(isSolved(level)).toBe(true);
    // These moves happen at other times than those of the solution, but the step that the rule prevents must still be found.
    const ruleEffect = await findRuleEffect(level, executor.time.commands(), executor);
    expect(ruleEffect?.text).toMatch(RULE_EFFECTS.get(level.name) ?? /^$/);
  },
);

test('time stops when elections repeat for ever', async () => {
  const level = at(LEVELS_WITH_RULE_OFF, 0);
  await startLesson(level, executor);
  await move('partition n1 | n2 | n3 | n4');
  expect(await pressPlay(level)).toContain('cannot get votes from a majority');
  expect(executor.clock.nowMs()).toBeLessThan(2000);
});
