/**
 * Checks the lab's verdicts on buggy and on correct solutions. Because the checks are slow, the gate runs only a
 * sample. The deep run checks every bug, and `EVERYTHING=1` adds the remaining deviations and solutions.
 */

import { expect, test } from 'vitest';
import { runLab } from '../../src/lab/run-lab.ts';
import { DEEP, LONG } from '../support/tags.ts';
import { BUGS, DEVIATIONS, UNCONVENTIONAL_NODES } from './bugs.ts';
import { type Fixture, SOLUTIONS, applyEdit, readSource, withFixture } from './fixtures.ts';
import { createMutants } from './mutants.ts';
import { SHAPES, SHAPE_BUGS } from './shapes.ts';
import { SURVIVORS } from './survivors.ts';
import { checkFixture, findCodeError, hasExpectedNote, isBugFound, summarizeResult } from './verdicts.ts';

test('the text that an edit replaces must occur exactly once', () => {
  expect(applyEdit('a(1);\n  b();', ['(1); b', '$&'])).toBe('a$&();');
  expect(() => applyEdit('a b', ['c', ''])).toThrow('0 times');
  expect(() => applyEdit('a a', ['a', ''])).toThrow('2 times');
});

test('the edits of every fixture apply, and no two fixtures have the same source', () => {
  const fixtures = [...SOLUTIONS, ...BUGS, ...DEVIATIONS, ...UNCONVENTIONAL_NODES];
  expect(new Set(fixtures.map(readSource)).size).toBe(fixtures.length);
});

test('the edit of every mistake applies to its shape', () => {
  const fixtures = [...SHAPES, ...SHAPE_BUGS];
  expect(new Set(fixtures.map(readSource)).size).toBe(fixtures.length);
});

test('every name in the list of surviving mutants refers to an existing mutant', () => {
  const names = new Set(createMutants().map(({ name }) => name));
  expect(SURVIVORS.flatMap(({ mutants }) => mutants).filter((name) => !names.has(name))).toEqual([]);
});

test.for([
  ['votes twice', 'stage 1: Election Safety'],
  ['fixed timeout', 'stage 1: A leader is elected'],
])('the bug "%s" is reported as %s', async ([name, summary]) => {
  const bug = BUGS.find((each) => each.name === name) ?? expect.unreachable();
  const result = await withFixture(bug, (path) => runLab(path, { seed: 1 }));
  expect(summarizeResult(result)).toBe(summary);
  expect(isBugFound(bug, result)).toBe(true);
});

test.for(UNCONVENTIONAL_NODES)(
  'the report on $name shows the line that breaks a convention, and a remedy',
  async (fixture) => {
    expect(findCodeError(await checkFixture(fixture, 1))).toMatchObject({
      kind: 'convention',
      remedy: expect.any(String),
      location: { source: expect.stringMatching(/async|await|Promise|setTimeout|Date\.now/) },
    });
  },
);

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

test('the sample names only fixtures that exist', LONG, () => {
  expect([...BUGS, ...DEVIATIONS, ...SOLUTIONS].filter(({ name }) => SAMPLE.has(name))).toHaveLength(SAMPLE.size);
});

for (const bug of BUGS) {
  test(`the bug "${bug.name}" is found in stage ${bug.stage} or earlier`, isSelected(bug) ? LONG : DEEP, async () => {
    const result = await checkFixture(bug, 1);
    expect(isBugFound(bug, result), summarizeResult(result)).toBe(true);
  });
}

test.for(DEVIATIONS.filter(isSelected))('$name passes with a note', LONG, async (deviation) => {
  const result = await checkFixture(deviation, 1);
  expect(hasExpectedNote(deviation, result), summarizeResult(result)).toBe(true);
});

test.for(SOLUTIONS.filter(isSelected))('the solution $name passes all four stages', LONG, async (solution) => {
  const { outcome, passed } = await checkFixture(solution, 1);
  expect(outcome).toEqual({ kind: 'passed' });
  expect(passed.map(({ stage }) => stage)).toEqual([1, 2, 3, 4]);
});
