import { expect, test } from 'vitest';
import { Table } from './table.ts';

test('the table shows ratios with their verdicts, failures and missing figures', () => {
  const table = new Table([{ name: 'old' }, { name: 'new', baseline: 'old' }]);
  for (let round = 0; round < 5; round++) {
    table.add({ label: 'puts', isRate: true }, 'old', 1000);
    table.add({ label: 'puts', isRate: true }, 'new', 2000);
    table.add({ label: 'wait' }, 'old', 10);
    table.add({ label: 'wait' }, 'new', round === 0 ? new Error('lost') : 20);
  }
  for (const sample of [3, 5]) table.add({ label: 'fill' }, 'old', sample);
  for (const sample of [7, 5]) table.add({ label: 'fill' }, 'new', sample);
  table.add({ label: 'list', isDetail: true }, 'new', new Error('too\n| slow'));

  expect(table.format().split('\n')).toEqual([
    '|      |     old |                              new |',
    '| ---- | ------: | -------------------------------: |',
    '| puts |   1,000 |  2,000 (2.00×, 2.00–2.00, ahead) |',
    '| wait |      10 |               20 (1 of 5 failed) |',
    '| fill | 4 [3–5] | 6 [5–7] (0.67×, too few samples) |',
    '',
    '|      | old |              new |',
    '| ---- | --: | ---------------: |',
    '| list |   – | failed: too slow |',
  ]);
});
