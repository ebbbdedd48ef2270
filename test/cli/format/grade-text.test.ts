import { expect, test } from 'vitest';
import { createTableFormatter, formatCsvRow } from '../../../src/cli/format/grade-text.ts';
import { findCodeBlocks } from '../../support/readme.ts';

test.for([
  ['Berg, Änna', '"Berg, Änna"'],
  ['a "b"; c', '"a ""b""; c"'],
  ['=1+1', "'=1+1"],
  [' +1', "' +1"],
  ['-1', "'-1"],
  ['@SUM(1,2)', `"'@SUM(1,2)"`],
  ['\t=a\r\n\u001b[2J\u202e', '␉=a␍␊␛[2J⟨U+202E⟩'],
] as const)('CSV keeps %j as text', ([text, cell]) => {
  expect(formatCsvRow([text, 'failed', '0', text])).toBe(`${cell},failed,0,${cell}\n`);
});

test('the table is laid out as the guide shows', () => {
  const table = findCodeBlocks('grades').join('');
  const rows = table
    .trimEnd()
    .split('\n')
    .map((line) => line.split(/ {2,}/));
  const formatRow = createTableFormatter(['Anna Berg'], 80);
  expect(rows.map(([a = '', b = '', c = '', d = '']) => formatRow([a, b, c, d])).join('')).toBe(table);
});

test('a terminal gets a long cause beside a short name, and below a long one', () => {
  const cause = 'several nodes: first/raft.ts, second/raft.ts';
  expect(createTableFormatter(['陈'], 66)(['陈', 'not checked', '0 of 4', cause]).split('\n')).toEqual([
    '陈       not checked    0 of 4  several nodes: first/raft.ts,',
    '                                second/raft.ts',
    '',
  ]);
  const name = 'a'.repeat(50);
  expect(createTableFormatter([name], 80)([name, 'not checked', '0 of 4', cause])).toBe(
    `${name}  not checked    0 of 4\n    ${cause}\n`,
  );
});
