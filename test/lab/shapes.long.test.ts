/**
 * Checks a sample of the matrix of shapes and mistakes. `npm run tool -- lab shapes` checks all of it, with more seeds.
 */

import { expect, test } from 'vitest';
import { HARMLESS_BUGS, SHAPES, SHAPE_BUGS } from './shapes.ts';
import { checkFixture, isBugFound, summarizeResult } from './verdicts.ts';

test('every bug that is listed as harmless exists', () => {
  expect(SHAPE_BUGS.map(({ name }) => name)).toEqual(expect.arrayContaining([...HARMLESS_BUGS.keys()]));
});

test.for([
  'tick: vote counted twice',
  'pre-vote: vote taken back',
  'outbox: Figure 8',
  'group commit: commits beyond the last new entry',
])('the bug "%s" is found', async (name) => {
  const bug = SHAPE_BUGS.find((each) => each.name === name) ?? expect.unreachable();
  const result = await checkFixture(bug, 1, true);
  expect(isBugFound(bug, result), summarizeResult(result)).toBe(true);
});

test('a node that moves one entry per heartbeat passes without a note', async () => {
  const shape = SHAPES.find(({ name }) => name === 'one entry per message') ?? expect.unreachable();
  expect(summarizeResult(await checkFixture(shape, 1))).toBe('passed');
});
