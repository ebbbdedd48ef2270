/**
 * Tests writes that are typed after `session` in a pause of the real demo. worksheet.long.test.ts plays their
 * experiment.
 */

import { expect, test } from 'vitest';
import { summarizeNodes } from '../../src/dashboard/state/dashboard-state.ts';
import { at } from '../../src/lib/assert.ts';
import { until } from '../support/until.ts';
import { PausedDemo } from './paused-demo.ts';

/** Lists the names that each running node's log gives to the entries of the cas. */
function listCasNames({ cluster }: PausedDemo): readonly (readonly string[])[] {
  const runningNodes = summarizeNodes(cluster.view()).filter(({ state }) => state === 'running');
  return runningNodes.map(({ entryNames }) => [...(entryNames?.values() ?? [])].filter((name) => name.includes('cas')));
}

// Without a leader, the client retries at the first node. Any other winner gets that copy too, and one of its own.
test.each([
  { transport: 'channel', position: 0 },
  { transport: 'tcp', position: 1 },
] as const)('a cas runs once if follower $position wins over $transport', async ({ transport, position }) => {
  const demo = await PausedDemo.start({ nodes: 3, transport });
  const { leader, nodes } = demo.cluster.view();
  const followers = nodes.filter(({ id }) => id !== leader);
  const winner = at(followers, position).id;

  // The session is opened in the pause.
  const answer = demo.run('session cas a 0 1');
  await demo.awaitNext(/entries=\[\d+ open session]/);
  await demo.run('run until copies 3');
  await demo.run(`crash n${leader}`);
  await demo.run(`timeout n${winner}`);
  await demo.run('run until ok');
  expect(await answer).toBe('swapped');

  await demo.run('run until equal');
  const [names = [], otherNames] = listCasNames(demo);
  const repeatCount = names.length - 1;
  expect(repeatCount).toBeGreaterThan(0);
  expect(names).toEqual(['cas a 0→1', ...Array.from({ length: repeatCount }, () => '↻cas a 0→1')]);
  expect(otherNames).toEqual(names);

  const skipRow = new RegExp(`^n${winner} skips entry \\d+, a repeat of serial number 1, and gives the first answer$`);
  await until('each repeat has a row', () => demo.listRows().filter((row) => skipRow.test(row)).length === repeatCount);
  const rows = demo.listRows();
  expect(rows).toContain(`the client sends cas a 0→1 to n${leader}, with serial number 1`);
  expect(rows).toContain(`the client retries cas a 0→1 at n${winner}, with the same serial number 1`);
  expect(rows).toContainEqual(expect.stringMatching(`^n${winner}>.* AppendEntries .*cas a 0→1 serial=1`));
  expect(rows.findIndex((row) => skipRow.test(row))).toBeLessThan(rows.indexOf('session cas a 0 1 → swapped'));

  await demo.run('resume');
  expect(await demo.run('session cas a 0 1')).toBe('unchanged: the value is not 0');
  expect(demo.runner.executor.summary.verdict).toBe('linearizable');
});

test('an ordinary write is still sent once, and shows no serial number', async () => {
  const demo = await PausedDemo.start({ nodes: 3 });
  const answer = demo.run('cas a 0 1');
  await demo.run('run until copies 3');
  await demo.run('crash leader');
  expect(await answer).toContain('has an unknown outcome');

  await demo.run('resume');
  expect(await demo.run('get a')).toMatch(/^1 /);
  expect(demo.listRows().filter((row) => row.includes('serial'))).toEqual([]);
});
