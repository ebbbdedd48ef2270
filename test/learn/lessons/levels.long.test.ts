/**
 * Tests the format of levels, and checks every level. The solution must solve the level without any unnecessary action.
 * If the level disables a Raft rule, the solution must fail once that rule is enabled. The typical wrong attempts must
 * not solve the level.
 */

import { describe, expect, test } from 'vitest';
import { parseGoals } from '../../../src/learn/lessons/lesson.ts';
import { type LevelCheckResult, checkLevel } from '../../../src/learn/lessons/level-check.ts';
import { playLevel } from '../../../src/learn/lessons/level-play.ts';
import { countSolutionActions, describeTask, parseLevel } from '../../../src/learn/lessons/level.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { findRuleEffect } from '../../../src/learn/lessons/rule-effect.ts';
import { findCodeBlocks } from '../../support/readme.ts';
import { RULE_EFFECTS } from './rule-effects.ts';
import { openExecutor } from './start-executor.ts';

/** One level of each chapter. */
const SAMPLE_LEVELS = [...new Map(LEVELS.map((level) => [level.chapter, level])).values()];

test.each(SAMPLE_LEVELS)('$name is solved by its solution', async (level) => {
  const executor = await openExecutor();
  const { evidence } = await playLevel(level, level.solution, executor);
  expect(evidence?.length).toBe(level.goals.length);
});

test('an explanation names only servers that have the same part in every win', () => {
  // In these levels, only n5 can raise the term, and the explanation gives an example of what does not happen.
  const otherNames: Record<string, string> = { 'a-disruptive-server': 'n5', 'joint-consensus': 'n1 n2 n3 n4' };
  const problems = LEVELS.flatMap(({ name, explanation, goals }) =>
    (explanation.match(/\bn\d\b/g) ?? [])
      .filter((server) => ![...goals, otherNames[name]].join().includes(server))
      .map((server) => `${name}: ${server}`),
  );
  expect(problems).toEqual([]);
});

const LEVEL_SOURCE = `# Two kings, again
# cluster: 3 nodes, seed 1, n1 n2 first
# messages: one entry each
# broken: any-log-wins
# tools: freeze, cut n1>n2, restart all
# text: Make two nodes
# text: lead.
# goal: two leaders
# hint: Who does not notice how time goes by?
# try: cut n1; run 1s => follower n1 => n1 gave up.
# why: n1 sleeps.
run until leader n1
  0.329 n1 candidate ⇒ leader in term 1
# solution
freeze n1
run until two leaders
`;

describe('parseLevel()', () => {
  test('builds a level from headers and commands', () => {
    const { allowedCommands, ...level } = parseLevel(LEVEL_SOURCE);
    expect(allowedCommands.map(({ syntax }) => syntax)).toEqual(['freeze n1', 'cut n1>n2', 'restart all']);
    expect(level).toEqual({
      name: 'two-kings-again',
      title: 'Two kings, again',
      stopEvents: [],
      nodes: 3,
      seed: 1,
      timeoutOrder: [1, 2],
      oneEntryPerAppend: true,
      mutantName: 'any-log-wins',
      text: 'Make two nodes lead.',
      goals: ['two leaders'],
      hints: ['Who does not notice how time goes by?'],
      wrongAttempts: [
        {
          actions: ['cut n1', 'run 1s'],
          conditions: ['follower n1'],
          text: 'n1 gave up.',
          hasAdvice: false,
          namedServers: [1],
        },
      ],
      nearMisses: [],
      extensions: [],
      lineNumbers: { prelude: [12], solution: [15, 16], goals: [8], wrongAttempts: [10] },
      explanation: 'n1 sleeps.',
      chapter: '',
      paperSection: '',
      prelude: ['run until leader n1'],
      solution: ['freeze n1', 'run until two leaders'],
    });
    expect(countSolutionActions(level)).toBe(1);
  });

  test.each([
    ['# Two kings, again', 'Two kings', 'line 1: Begin with the title'],
    ['# hint:', '# hnt:', 'line 9: There is no header "hnt": did you mean "hint"?'],
    ['# solution', '# soluton', 'line 14: There is no header "soluton": did you mean "solution"?'],
    ['# solution', '', 'line 16: The line "# solution" is missing'],
    ['n1 n2 first', 'n4 first', 'line 2: Write it like this: # cluster: 5 nodes'],
    ['any-log-wins', 'any-log-win', 'line 4: There is no broken rule "any-log-win": did you mean "any-log-wins"?'],
    ['one entry each', 'few', 'line 3: Write it like this: # messages: one entry each'],
    ['tools: freeze', 'tools: freze', 'line 5: There is no command "freze": did you mean "freeze"?'],
    [
      'goal: two leaders',
      'goal: two leader',
      'line 8: There is no condition "two leader": did you mean "two leaders"?',
    ],
    ['cut n1; run', 'cutt n1; run', 'line 10: There is no command "cutt": did you mean "cut"?'],
    [' => ', ' = ', 'line 10: Write it like this: # try'],
    ['freeze n1\n', 'freeze 0\n', 'line 15: Type it like this: freeze n1'],
    ['sleeps', 'sleeps'.repeat(9999), 'line 1: A level has at most 20000 characters'],
  ])(
    'names the invalid line and suggests a correction when %j is replaced by %.20j',
    (original, replacement, expectedMessage) => {
      expect(() => parseLevel(LEVEL_SOURCE.replace(original, () => replacement))).toThrow(expectedMessage);
    },
  );
});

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
  const level = parseLevel(findCodeBlocks('level').join(''));
  const findings: LevelCheckResult[] = [];
  for await (const finding of checkLevel(level, executor)) findings.push(finding);
  expect(findings.filter(({ hasPassed }) => !hasPassed)).toEqual([]);
  expect(findings).toHaveLength(4);
});
