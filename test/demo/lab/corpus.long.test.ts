/** The lab's verdicts on bugs and on correct solutions. Without `EVERYTHING=1`, only a sample of the slow ones is tried. */
import { expect, test } from 'vitest';
import { BUGS, DEVIATIONS } from './bugs.ts';
import { type Fixture, SOLUTIONS } from './fixtures.ts';
import { checkFixture, isFound, isNoted, summarize } from './verdicts.ts';

/** The bugs that are hardest to find, one for each check of the lab, and solutions in the most different styles. */
const SAMPLE: ReadonlySet<string> = new Set([
  'repeated vote counted',
  'deposed leader has no timer',
  'only the last term compared',
  'hurried: vote needs both a newer and a longer log',
  'always truncates',
  'commits beyond the last new entry',
  'matchIndex kept from an earlier term',
  'Figure 8',
  'applies twice',
  'replies, then persists',
  'hurried: own vote and new term not persisted',
  'endless loop',
  'message storm',
  'callbacks: timer reset at every step-down',
  'ticking',
  'zero-based',
  'role objects',
]);

const isSelected = ({ name }: Fixture): boolean => process.env['EVERYTHING'] === '1' || SAMPLE.has(name);

test('the sample names only fixtures that exist', () => {
  expect([...BUGS, ...DEVIATIONS, ...SOLUTIONS].filter(({ name }) => SAMPLE.has(name))).toHaveLength(
    SAMPLE.size,
  );
});

test.for(BUGS.filter(isSelected))('the bug $name is found by stage $stage', async (bug) => {
  const result = await checkFixture(bug, 1);
  expect(isFound(bug, result), summarize(result)).toBe(true);
});

test.for(DEVIATIONS.filter(isSelected))('$name passes with a note', async (deviation) => {
  const result = await checkFixture(deviation, 1);
  expect(isNoted(deviation, result), summarize(result)).toBe(true);
});

test.for(SOLUTIONS.filter(isSelected))('the solution $name passes all four stages', async (solution) => {
  const { outcome, passed } = await checkFixture(solution, 1);
  expect(outcome).toEqual({ kind: 'passed' });
  expect(passed.map(({ stage }) => stage)).toEqual([1, 2, 3, 4]);
});
