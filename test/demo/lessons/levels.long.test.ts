/**
 * Checks every level. The solution must solve the level without any unnecessary action. If the level disables a Raft rule, the
 * solution must fail once that rule is enabled. The typical wrong attempts must not solve the level.
 */
import { expect, onTestFinished, test } from 'vitest';
import { checkLevel } from '../../../src/demo/lessons/level-check.ts';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { findRuleEffect } from '../../../src/demo/lessons/rule-effect.ts';
import type { Executor } from '../../../src/sim/script/executor.ts';
import { RULE_EFFECTS } from './rule-effects.ts';
import { startExecutor } from './start-executor.ts';

async function openExecutor(): Promise<Executor> {
  const executor = await startExecutor();
  onTestFinished(async () => {
    await executor.close();
    await executor.cluster.stop();
  });
  return executor;
}

test('every level passes its checks, and re-enabling its disabled Raft rule prevents a step of the solution', async () => {
  const executor = await openExecutor();
  const problems: string[] = [];
  const ruleEffects: [string, string | undefined][] = [];
  let findingCount = 0;
  for (const level of LEVELS)
    for await (const { hasPassed, text } of checkLevel(level, executor)) {
      findingCount += 1;
      if (!hasPassed) problems.push(`${level.name}: ${text}`);
      // `checkLevel()` has just played the solution, so the executor still has its commands and need not play it again.
      if (level.mutantName !== undefined && text.startsWith('The solution solves'))
        ruleEffects.push([level.name, (await findRuleEffect(level, executor.time.commands(), executor))?.text]);
    }
  expect(problems).toEqual([]);
  expect(findingCount).toBeGreaterThan(120);
  expect(ruleEffects).toEqual([...RULE_EFFECTS].map(([name, text]) => [name, expect.stringMatching(text)]));
}, 600_000);
