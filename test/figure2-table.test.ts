/** Checks the names in the table of ARCHITECTURE.md that leads from Figure 2 of the paper to the code. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { RULES } from '../src/demo/lab/figure2.ts';
import { at } from '../src/lib/assert.ts';
import { ROOT } from './support/readme.ts';

const ROW_PATTERN = /^\| (.+?) +\| (`.+` in \[.+?\)) +\| (["`])(.+)\3 +\|$/gm;
/** Matches the name of a function, and captures the path of the next link, which is its file. */
const FUNCTION_PATTERN = /`(#?\w+)`(?=.*?\]\((.+?)\))/g;

const readText = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

const rows = [...readText('src/ARCHITECTURE.md').matchAll(ROW_PATTERN)].map((match) => ({
  rule: at(match, 1),
  functions: [...at(match, 2).matchAll(FUNCTION_PATTERN)],
  isScript: at(match, 3) === '`',
  shownBy: at(match, 4),
}));

test('the table has a row for each rule that the lab cites', () => {
  expect(rows.map(({ rule }) => rule)).toEqual(Object.values(RULES));
});

test('each function is declared in the file that the table names', () => {
  for (const [, functionName, path] of rows.flatMap(({ functions }) => functions)) {
    expect(readText(`src/${path}`)).toMatch(new RegExp(`^(?:  |export function )${functionName}(?:: )?\\(`, 'm'));
  }
});

test('each script in the table exists', () => {
  for (const { shownBy } of rows.filter(({ isScript }) => isScript)) {
    expect(readText(`test/raft/scripts/${shownBy}`)).not.toBe('');
  }
});

test('each test in the table exists', () => {
  for (const { shownBy } of rows.filter(({ isScript }) => !isScript)) {
    expect(readText('test/raft/paper.test.ts')).toContain(shownBy);
  }
});
