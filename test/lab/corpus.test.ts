/** Runs the whole lab on a few fixtures. `corpus.long.test.ts` and `npm run tool -- lab` check the others. */
import { expect, test } from 'vitest';
import { runLab } from '../../src/lab/run-lab.ts';
import { BUGS, DEVIATIONS, UNCONVENTIONAL_NODES } from './bugs.ts';
import { SOLUTIONS, applyEdit, readSource, withFixture } from './fixtures.ts';
import { createMutants } from './mutants.ts';
import { SHAPES, SHAPE_BUGS } from './shapes.ts';
import { SURVIVORS } from './survivors.ts';
import { checkFixture, findCodeError, isBugFound, summarizeResult } from './verdicts.ts';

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
