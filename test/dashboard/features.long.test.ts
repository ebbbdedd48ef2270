/** Tests that the dashboard shows what the LSM engine does. */
import { expect, test } from 'vitest';
import { openEventLog } from './support.ts';

test('every LSM tree flushes and compacts within a minute at 20 writes a second', async () => {
  const { run } = await openEventLog(3, 'lsm');
  const events = await run('load 20', 45_000);
  for (const id of [1, 2, 3]) {
    expect(events).toMatch(new RegExp(`(n${id} flushes its memtable[^]*){4}n${id} compacts its tables: L0 4 → L1`));
  }
});
