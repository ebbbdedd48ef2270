/** Tests the optional headers of a level, and the problems that `lesson check` reports for a faulty level. */

import { expect, test } from 'vitest';
import { startLesson } from '../../../src/learn/lessons/lesson.ts';
import { checkLevel } from '../../../src/learn/lessons/level-check.ts';
import { playLevel } from '../../../src/learn/lessons/level-play.ts';
import { parseLevel } from '../../../src/learn/lessons/level.ts';
import { findFeedback, getPauseText, GOOD_MOMENT_HINT } from '../../../src/learn/lessons/pauses.ts';
import { openExecutor } from './start-executor.ts';

const LEVEL_SOURCE = `# A new leader
# cluster: 3 nodes, n1 n3 first
# tools: crash, timeout, set
# text: Make n2 the leader.
# goal: leader n2
# hint: Fire a timer.
# try: crash n3 => leader n1 => n1 still leads.
# near-miss: leader n3; x = 1 => n3 timed out first.
# question: Who leads term 2?
# answer: n1
# answer: n2 (right)
# why: It had the highest term.
run until leader n1
run 70ms
# solution
timeout n2
run 50ms
`;

async function findProblems(text: string): Promise<readonly string[]> {
  const executor = await openExecutor();
  const problems: string[] = [];
  for await (const finding of checkLevel(parseLevel(text), executor)) {
    if (!finding.hasPassed) problems.push(finding.text);
  }
  return problems;
}

/** Checks that a replacement in the level causes the problem. */
async function expectProblem(original: string, replacement: string, expectedMessage: string): Promise<void> {
  expect(await findProblems(LEVEL_SOURCE.replace(original, replacement))).toContainEqual(
    expect.stringContaining(expectedMessage),
  );
}

test('parses the Raft extensions and the quiz question of a level, and does not require a seed', () => {
  const question = {
    text: 'Who leads term 2?',
    choices: new Map([
      ['1', 'n1'],
      ['2', 'n2'],
    ]),
    correctKey: '2',
  };
  expect(parseLevel(LEVEL_SOURCE)).toMatchObject({ seed: 1, timeoutOrder: [1, 3], extensions: [], question });
  expect(parseLevel(`${LEVEL_SOURCE}# extensions: pre-vote, stickiness`).extensions).toEqual([
    'pre-vote',
    'stickiness',
  ]);
});

test.each([
  [
    '# hint: Fire',
    '# extensions: prevote\n# hint: Fire',
    'line 6: There is no extension "prevote": did you mean "pre-vote"?',
  ],
  ['n1 n3 first', 'n1 n1 first', 'line 2: Write it like this'],
  ['leader n3;', 'leder n3;', 'line 8: There is no condition "leder n3"'],
  [' => n3 timed out first.', '', 'line 8: Write it like this: # near-miss'],
  ['=> leader n1 =>', '=>', 'line 7: Write it like this: # try: crash n1; heal => leader n2 => '],
  ['=> leader n1 =>', '=> not leder n1 =>', 'line 7: There is no condition "not leder n1"'],
  [' (right)', '', 'line 9: A question needs'],
  ['answer: n1', 'answer: n1 (right)', 'line 9: A question needs'],
  ['# question: Who leads term 2?', '', 'line 10: A question needs'],
])('rejects a level in which %j is replaced by %j', (original, replacement, expectedMessage) => {
  expect(() => parseLevel(LEVEL_SOURCE.replace(original, replacement))).toThrow(expectedMessage);
});

test('finds a near miss (a `# near-miss` line) only while all its conditions hold', async () => {
  const executor = await openExecutor();
  const level = parseLevel(LEVEL_SOURCE);
  await playLevel(level, ['crash n1'], executor);
  expect(findFeedback(level, executor, [])).toBeUndefined();
  await playLevel(level, ['crash n1', 'run until leader n3', 'set x 1'], executor);
  expect(findFeedback(level, executor, [])?.text).toBe('n3 timed out first.');
});

test.each([
  ['n1 leads. => Start over.', 'n1 leads. Start over.'],
  ['Reset timers keep n1 in office.', `Reset timers keep n1 in office. ${GOOD_MOMENT_HINT}`],
])('adds general advice to the near miss %j only if no advice follows a further =>', async (feedback, expectedText) => {
  const executor = await openExecutor();
  const level = parseLevel(LEVEL_SOURCE.replace(/near-miss: .*/, `near-miss: leader n1 => ${feedback}`));
  await startLesson(level, executor);
  expect(getPauseText(level, executor, [], { kind: 'goodMoment', election: undefined })).toBe(expectedText);
});

test.each([
  ['n1 crashed => Nobody leads.', false],
  ['leader n3 => n1 will respond.', false],
  ['n1 crashed; leader n3 => n1 is down.', true],
  ['leader => Somebody leads.', true],
  ['not two leaders => One server leads at most.', true],
])('shows the near miss %j only if it accounts for the leader and the crashed servers', async (nearMiss, isShown) => {
  const executor = await openExecutor();
  const level = parseLevel(LEVEL_SOURCE.replace(/near-miss: .*/, `near-miss: ${nearMiss}`));
  await startLesson({ ...level, prelude: [...level.prelude, 'crash n1', 'run until leader n3'] }, executor);
  expect(findFeedback(level, executor, []) !== undefined).toBe(isShown);
});

test('finds no problem in a level that works', async () => {
  expect(await findProblems(LEVEL_SOURCE)).toEqual([]);
});

test.each([
  ['run 70ms', 'crash n7', 'The level cannot be played: line 14: "crash n7": there is no n7'],
  ['run 70ms', 'run 70ms\ntimeout n2\nrun 50ms', 'the goals (line 5) are met before the student does anything'],
  ['# solution', '# solution\nset x 1 via n7', 'The solution fails: line 16: "set x 1 via n7": there is no n7'],
  ['# solution', '# solution\ntimeout n1', 'The solution fails: line 16: "timeout n1": n1 is a leader'],
  ['timeout n2', 'crash n3', 'The solution fails: goal "leader n2" (line 5) is not met: n1 leads term 1'],
  ['# solution', '# solution\nheal', 'line 16: "heal": "# tools" does not offer this command'],
  ['# solution', '# solution\ncrash n3', 'Without "crash n3" (line 16), the solution solves the level'],
  ['run 70ms', 'hold vote n1>n7', 'line 14: "hold vote n1>n7": there is no n7'],
  ['# solution', '# solution\ncrash n3\nset x 1 via n3', 'The solution fails: line 17: "set x 1 via n3": '],
  ['try: crash n3', 'try: crash n9', 'line 7: "crash n9": there is no n9'],
  ['try: crash n3', 'try: timeout n2', 'The wrong attempt "timeout n2" (line 7) solves the level'],
])('reports the problem of a level in which %j is replaced by %j', expectProblem);

test.each([
  ['run 70ms', 'run until leader n3 within 1s', 'line 14: "run until leader n3 within 1s": Expected leader n3'],
  [
    'timeout n2',
    'run until candidate within 1s',
    'line 16: "run until candidate within 1s": instead, found no candidate',
  ],
  ['run 70ms', 'add learner\nrun 300ms\ntransfer n4', 'cannot be played: line 16: "transfer n4": Node 4 is a learner'],
  ['timeout n2', 'add learner\nrun 300ms\ntransfer n4', 'fails: line 18: "transfer n4": Node 4 is a learner'],
  ['try: crash n3', 'try: crash n2; crash n3; remove n3', 'line 7: "remove n3": '],
  ['# solution', '# solution\nrun until candidate within 1s', 'The solution fails: line 16: "run until candidate'],
  ['try: crash n3', 'try: run until candidate within 1s', 'line 7: "run until candidate within 1s": instead'],
])('reports the problem of a level in which %j is replaced by %j', expectProblem);
