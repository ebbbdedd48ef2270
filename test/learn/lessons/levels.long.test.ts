/**
 * Checks every level. The solution must solve the level without any unnecessary action. If the level disables a Raft
 * rule, the solution must fail once that rule is enabled. The typical wrong attempts must not solve the level.
 */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parseGoals } from '../../../src/learn/lessons/lesson.ts';
import { checkLevel, type LevelCheckResult } from '../../../src/learn/lessons/level-check.ts';
import { describeTask, parseLevel } from '../../../src/learn/lessons/level.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { findRuleEffect } from '../../../src/learn/lessons/rule-effect.ts';
import { RULE_EFFECTS } from './rule-effects.ts';
import { openExecutor } from './start-executor.ts';

test('every level passes its checks, and re-enabling its disabled Raft rule prevents a step of the solution', async () => {
  const executor = await openExecutor();
  const problems: string[] = [];
  const ruleEffects: [string, string | undefined][] = [];
  let findingCount = 0;
  for (const level of LEVELS) {
    for await (const { hasPassed, text } of checkLevel(level, executor)) {
      findingCount += 1;
      if (!hasPassed) problems.push(`${level.name}: ${text}`);
      // `checkLevel()` has just played the solution, so the executor still has its commands and need not play it again.
      if (level.mutantName === undefined || !text.startsWith('The solution solves')) continue;
      ruleEffects.push([level.name, (await findRuleEffect(level, executor.time.commands(), executor))?.text]);
      expect(executor.findEvidence(parseGoals(level)), level.name).toBeUndefined();
    }
  }
  expect(problems).toEqual([]);
  expect(findingCount).toBeGreaterThan(120);
  expect(ruleEffects).toEqual([...RULE_EFFECTS].map(([name, text]) => [name, expect.stringMatching(text)]));
}, 600_000);

test('a level whose leaders append a no-op introduces it in its task', () => {
  const silentLevels = LEVELS.filter(
    (level) => level.omitsNoop !== true && !describeTask(level).join().includes('no-op'),
  );
  expect(silentLevels.map(({ name }) => name)).toEqual([]);
});

test('the example level in the guide passes all checks', async () => {
  const executor = await openExecutor();
  const readme = readFileSync(new URL('../../../src/guides/workshops.md', import.meta.url), 'utf8');
  const level = parseLevel(/```text level\n(.*?)```/s.exec(readme)?.[1] ?? '');
  const findings: LevelCheckResult[] = [];
  for await (const finding of checkLevel(level, executor)) findings.push(finding);
  expect(findings.filter(({ hasPassed }) => !hasPassed)).toEqual([]);
  expect(findings).toHaveLength(4);
});
