/**
 * Tests writes that are typed after `session` in a pause of the real demo. worksheet.long.test.ts plays their
 * experiment.
 */

import { expect, onTestFinished, test } from 'vitest';
import { summarizeNodes } from '../../src/dashboard/state/dashboard-state.ts';
import { at } from '../../src/lib/assert.ts';
import { getErrorMessage } from '../../src/lib/errors.ts';
import { REQUEST_TIMEOUT_MS } from '../../src/script/executor.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { openExecutor } from '../script/open-executor.ts';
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

test('a write in a session outlasts the timeout at which an ordinary write gives up', async () => {
  const demo = await PausedDemo.start({ nodes: 3 });
  await demo.run('resume');
  await demo.run('session set x 1');
  await demo.run('crash all');
  await demo.run('restart n1');

  const answer = demo.run('session cas x 1 2');
  expect(await demo.run('set y 1')).toContain('No answer in time');
  await demo.run('restart all');
  expect(await answer).toBe('swapped');
  // The retries of one wait must not push everything else out of the diagram.
  const rows = demo.listRows();
  expect(rows.filter((row, i) => row.includes('retries') && row === rows[i - 1])).toEqual([]);
});

test('a write in a session ends when the demo quits', async () => {
  const demo = await PausedDemo.start({ nodes: 1 });
  await demo.run('crash n1');
  const answer = demo.run('session set x 1');
  await demo.awaitViews(1);
  await demo.runner.executor.close();
  expect(await answer).toContain('The client was closed');
});

test('a simulated run keeps the timeout of a write in a session', async () => {
  const cluster = await VirtualCluster.start({ nodes: 1, seed: 1 });
  onTestFinished(() => cluster.stop());
  const { executor, run } = openExecutor(cluster);
  await run('crash n1');
  const answer = run('session set x 1').catch(getErrorMessage);
  await run(`run ${REQUEST_TIMEOUT_MS + 100}ms`);
  expect(executor.isWaiting).toBe(false);
  expect(await answer).toContain('No answer in time');
});

test('a write whose session the store does not know is no repeat, and is sent again in a new session', async () => {
  const demo = await PausedDemo.start({ nodes: 1 });
  await demo.run('resume');
  await demo.run('session set x 1');
  await demo.run('wipe n1');
  await demo.run('restart n1');
  await until('n1 leads again', () => demo.cluster.view().leader === 1);
  expect(await demo.run('session cas x 1 2')).toContain('unchanged');

  await expect.poll(() => listCasNames(demo)).toEqual([['refused cas x 1→2', 'cas x 1→2']]);
  await expect
    .poll(() => demo.listRows().filter((row) => row.includes('skips')))
    .toEqual([expect.stringMatching(/^n1 skips entry \d+: it does not know the client's session$/)]);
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
