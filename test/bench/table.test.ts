import { expect, test } from 'vitest';
import { Table } from './table.ts';

test('the table shows medians, changes from the baseline, failures and missing figures', () => {
  const table = new Table([{ name: 'old' }, { name: 'new', baseline: 'old' }]);
  for (const figure of [9000, 1000, 2000]) table.add({ label: 'puts' }, 'old', figure);
  for (const result of [2000, new Error('lost'), 2200]) table.add({ label: 'puts' }, 'new', result);
  table.add({ label: 'list', isDetail: true }, 'new', new Error('too\n| slow'));
  expect(table.format().split('\n')).toEqual([
    '|      |                 old |                                        new |',
    '| ---- | ------------------: | -----------------------------------------: |',
    '| puts | 2,000 (1,000–9,000) | 2,100 (2,000–2,200, 1 of 3 failed, +5.0 %) |',
    '',
    '|      | old |              new |',
    '| ---- | --: | ---------------: |',
    '| list |   – | failed: too slow |',
  ]);
});

test('a single round shows no range, because it says nothing about the noise', () => {
  const table = new Table([{ name: 'new' }]);
  table.add({ label: 'puts' }, 'new', 2000);
  expect(table.format()).toContain('| puts | 2,000 |');
});
