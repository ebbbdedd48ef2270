/**
 * Checks the lab's verdicts on buggy and on correct solutions. Because the checks are slow, only a sample runs unless
 * `EVERYTHING=1` is set.
 */
import { expect, test } from 'vitest';
import { BUGS, DEVIATIONS } from './bugs.ts';
import { type Fixture, SOLUTIONS } from './fixtures.ts';
import { checkFixture, isBugFound, hasExpectedNote, summarizeResult } from './verdicts.ts';

/**
 * The sample consists of the bugs that are hardest to find, one bug for each check of the lab, and the solutions whose
 * styles differ most.
 */
const SAMPLE: ReadonlySet<string> = new Set([
  'repeated vote counted',
  'deposed leader does not start its election timer',
  'only the last term compared',
  'hurried: vote needs both a newer and a longer log',
  'always truncates',
  'commits beyond the last new entry',
  'matchIndex kept from an earlier term',
  'Figure 8',
  'entries beyond a batch of 32 counted as stored',
  'applies twice',
  'replies, then persists',
  'hurried: own vote and new term not persisted',
  'endless loop',
  'message storm',
  'callbacks: timer reset at every step-down',
  'strict check-quorum',
  'ticking',
  'zero-based',
  'role objects',
]);

const isSelected = ({ name }: Fixture): boolean => process.env['EVERYTHING'] === '1' || SAMPLE.has(name);

test('the sample names only fixtures that exist', () => {
  expect([...BUGS, ...DEVIATIONS, ...SOLUTIONS].filter(({ name }) => SAMPLE.has(name))).toHaveLength(SAMPLE.size);
});

test.for(BUGS.filter(isSelected))('the bug "$name" is found in stage $stage or earlier', async (bug) => {
  const result = await checkFixture(bug, 1);
  expect(isBugFound(bug, result), summarizeResult(result)).toBe(true);
});

test.for(DEVIATIONS.filter(isSelected))('$name passes with a note', async (deviation) => {
  const result = await checkFixture(deviation, 1);
  expect(hasExpectedNote(deviation, result), summarizeResult(result)).toBe(true);
});

test.for(SOLUTIONS.filter(isSelected))('the solution $name passes all four stages', async (solution) => {
  const { outcome, passed } = await checkFixture(solution, 1);
  expect(outcome).toEqual({ kind: 'passed' });
  expect(passed.map(({ stage }) => stage)).toEqual([1, 2, 3, 4]);
});
