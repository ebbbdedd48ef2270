/**
 * Tests that the level "Figure 8" reproduces that figure of the Raft paper, in whichever way a student performs its
 * steps.
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { listFigureSteps } from '../../../src/learn/lessons/figure-8.ts';
import { parseAction, startLesson } from '../../../src/learn/lessons/lesson.ts';
import { playLevel } from '../../../src/learn/lessons/level-play.ts';
import { LEVELS } from '../../../src/learn/lessons/levels.ts';
import { findFeedback } from '../../../src/learn/lessons/pauses.ts';
import { defined } from '../../../src/lib/assert.ts';
import type { Executor } from '../../../src/script/executor.ts';
import { waitForNextLine } from '../../../src/script/script.ts';
import { startExecutor } from './start-executor.ts';

const LEVEL = defined(
  LEVELS.find(({ name }) => name === 'figure-8'),
  'Figure 8',
);
/** The commands for steps (b) to (d) of Figure 8 in the Raft paper. */
const STEP_B = 'crash n1; run until leader n5; set x 9 via n5; run 20ms';
const STEP_C = 'crash n5; restart n1; run until n1 committed 2';
const STEP_D = 'crash n1; restart n5';

let executor: Executor;

beforeAll(async () => {
  executor = await startExecutor();
});

afterAll(async () => {
  await executor.close();
  await executor.cluster.stop();
});

test.each([
  ['as written', `${STEP_B}; ${STEP_C}; ${STEP_D}`],
  ['with a write that is not sent to a specific node', `${STEP_B.replace(' via n5', '')}; ${STEP_C}; ${STEP_D}`],
  [
    'slowly',
    `${STEP_B}; run 1s; crash n5; run 1500ms; restart n1; run until n1 committed 2; crash n1; run 1500ms; restart n5`,
  ],
  [
    'with forced timeouts',
    'crash n1; timeout n5; run 20ms; set x 9 via n5; run 5ms; crash n5; restart n1; run 60ms; timeout n1; run 20ms; timeout n1; run until n1 committed 2; restart n5; crash n1',
  ],
])('steps (b) to (d) solve the level with the term numbers of the paper, when performed %s', async (_, commands) => {
  const { evidence } = await playLevel(LEVEL, commands.split('; '), executor);
  expect(evidence?.[0]).toMatch(/^n5 .* term 5 .* of term 2 at index 2, .* n1 committed in term 4/);
  const servers = executor.time.trace().at(-1)?.servers ?? [];
  expect(servers.map(({ log }) => log.map(({ term }) => term).join(' '))).toEqual(['1 2', '1 3', '1 3', '1 3', '1 3']);
  expect(listFigureSteps(executor.time.trace()).map(({ letter }) => letter)).toEqual(['a', 'b', 'c', 'd']);
  expect(servers.slice(1).map(({ votedFor }) => votedFor)).toEqual([5, 5, 5, 5]);
});

test.each([
  [`${STEP_B}; ${STEP_C}; set z 1 via n1; run 50ms; ${STEP_D}`, 'This is case (e)'],
  [`crash n1; run until leader n5; ${STEP_C}; ${STEP_D}`, 'no log has an entry of term 3'],
  [`${STEP_B}; crash n5; restart n1; run until leader n1; ${STEP_D}`, 'was never committed'],
  [`${STEP_B}; ${STEP_C}; run 200ms; ${STEP_D}`, 'ours halt rather than overwrite'],
  [`${STEP_B}; ${STEP_C}; crash n1`, 'restart n5'],
  [STEP_B, 'That is (b)'],
])('"%s" does not solve the level, and the feedback says why', async (commands, reason) => {
  const { evidence } = await playLevel(LEVEL, commands.split('; '), executor);
  expect(evidence).toBeUndefined();
  expect(findFeedback(LEVEL, executor, [])?.text).toContain(reason);
});

/** Returns each step that the latest run has reached: its letter, its caption, and the terms in each log. */
function describeSteps(): readonly string[] {
  return listFigureSteps(executor.time.trace()).map(({ letter, caption, servers }) => {
    const logs = servers.map(({ log }) => log.map(({ term }) => term).join('')).join(' ');
    return `(${letter}) ${logs}: ${caption}`;
  });
}

test('the steps show the logs of the run, up to the overwrite', async () => {
  await playLevel(LEVEL, `${STEP_B.replace('x 9', 'z 4')}; crash n4; ${STEP_C}; ${STEP_D}`.split('; '), executor);
  expect(describeSteps()).toEqual([
    '(a) 12 12 1 1 1: In term 2, n1 has `x=7` on 2 servers.',
    '(b) 12 12 1 1 13: In term 3, n5 appends `z=4` at the same index.',
    '(c) 12 12 12 1 13: In term 4, n1 has `x=7` on 3 servers, and has **committed** it.',
    '(d) 12 13 13 1 13: In term 5, n5 **overwrites** `x=7`.',
  ]);
  expect([...(listFigureSteps(executor.time.trace())[3]?.overwritingEntries?.keys() ?? [])]).toEqual([2, 3]);
});

test('step (d) marks only the entries that step (c) shows', async () => {
  await playLevel(LEVEL, LEVEL.solution, executor);
  const [c, d] = listFigureSteps(executor.time.trace()).slice(2);
  const holders = c?.servers.filter(({ id, log }) => id !== 1 && log[1]?.term === 2).map(({ id }) => id);
  expect([...(d?.overwritingEntries?.keys() ?? [])]).toEqual(holders);
});

test('a write in term 4 leads to step (e) instead of (d)', async () => {
  await playLevel(LEVEL, `${STEP_B}; ${STEP_C}; set z 1 via n1; run 50ms`.split('; '), executor);
  expect(describeSteps().slice(3)).toEqual(['(e) 124 124 124 124 13: In term 4, n1 secures `x=7` with a newer entry.']);
});

test('a run that has left the figure shows only step (a)', async () => {
  await playLevel(LEVEL, [], executor);
  expect(describeSteps()).toEqual(['(a) 12 12 1 1 1: In term 2, n1 has `x=7` on 2 servers.']);
});

test('the level explains why n1 loses the election of term 3', async () => {
  await startLesson(LEVEL, executor);
  for (const line of `${STEP_B}; crash n5; restart n1; run until candidate n1; run 50ms`.split('; ')) {
    await waitForNextLine(parseAction(line), executor.perform(parseAction(line)));
  }
  expect(findFeedback(LEVEL, executor, [])?.text).toContain('n3 and n4 have already voted for n5');
  const servers = executor.time.trace().at(-1)?.servers ?? [];
  expect(servers.slice(2, 4)).toMatchObject([3, 4].map((id) => ({ id, currentTerm: 3, votedFor: 5 })));
});
