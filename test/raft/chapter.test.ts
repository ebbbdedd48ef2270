/** Compares the chapter src/raft/README.md with the scripts that it quotes, and with the code that it names. */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { RULES } from '../../src/lab/diagnose/figure2.ts';
import { at } from '../../src/lib/assert.ts';
import { ROOT, readPage } from '../support/readme.ts';

/** A row of the tables for Figure 2. A comment after the rule holds the id under which the lab cites it. */
const ROW_PATTERN = /^\| .+<!--(\w+)--> +\| (`.+` in \[.+?\)) +\| (["`])(.+)\3 +\|$/gm;
/** Matches the name of a function, and captures the path of the next link, which is its file. */
const FUNCTION_PATTERN = /`(#?\w+)`(?=.*?\]\((.+?)\))/g;

const CHAPTER = readPage('src/raft/README.md');

const rows = [...CHAPTER.matchAll(ROW_PATTERN)].map((match) => ({
  id: at(match, 1),
  functions: [...at(match, 2).matchAll(FUNCTION_PATTERN)],
  isScript: at(match, 3) === '`',
  shownBy: at(match, 4),
}));

test('the table has a row for each rule that the lab cites', () => {
  expect(rows.map(({ id }) => id)).toEqual(Object.keys(RULES));
});

test('each function is declared in the file that the table names', () => {
  for (const [, functionName, path] of rows.flatMap(({ functions }) => functions)) {
    expect(readPage(`src/raft/${path}`)).toMatch(new RegExp(`^(?:  |export function )${functionName}(?:: )?\\(`, 'm'));
  }
});

test('each script in the table exists', () => {
  for (const { shownBy } of rows.filter(({ isScript }) => isScript)) {
    expect(readPage(`test/raft/scripts/${shownBy}`)).not.toBe('');
  }
});

test('each test in the table exists', () => {
  for (const { shownBy } of rows.filter(({ isScript }) => !isScript)) {
    expect(readPage('test/raft/paper.test.ts')).toContain(shownBy);
  }
});

const quotations = Array.from(CHAPTER.matchAll(/^```text (\S+)\n(.*?)\n```$/gms), (match) => ({
  script: at(match, 1),
  lines: at(match, 2).split('\n'),
}));

/** The chapter shows a log without its commit mark, and without the contents of its entries. */
function simplifyLog(line: string): string {
  return /^n\d: /.test(line) ? line.replaceAll(/=\S+| ¦/g, '') : line;
}

test('the chapter quotes a script for each of its examples', () => {
  expect(new Set(quotations.map(({ script }) => script))).toEqual(
    new Set(['elections/first-leader', 'replication/previous-term-must-match', 'commit/figure-8']),
  );
});

test.each(quotations)(
  'the lines that are quoted from $script are recorded there, in this order',
  ({ script, lines }) => {
    const recordedLines = readPage(`test/raft/scripts/${script}`).split('\n').map(simplifyLog);
    let position = -1;
    for (const line of lines) {
      position = recordedLines.indexOf(line, position + 1);
      expect(position, line).not.toBe(-1);
    }
  },
);

test('each function that the text names is declared in the core or in the node', () => {
  const paths = readdirSync(join(ROOT, 'src/raft')).map((name) => `src/raft/${name}`);
  const sources = [...paths.filter((path) => path.endsWith('.ts')), 'src/node/node.ts'].map(readPage).join('\n');
  const text = CHAPTER.slice(0, CHAPTER.indexOf('## From Figure 2'));
  const names = Array.from(text.matchAll(/`(#\w+|[a-z]+[A-Z]\w*)`/g), (match) => at(match, 1));

  const isDeclared = (name: string): boolean => new RegExp(`^(?:  |export function )${name}[:(]`, 'm').test(sources);
  expect(names).toContain('becomeCandidate');
  expect(names.filter((name) => !isDeclared(name))).toEqual([]);
});
