/** Tests changes of members and reads in a pause of the real demo. worksheet.long.test.ts plays their experiments. */

import { expect, test } from 'vitest';
import { countUpVoters, summarizeNodes } from '../../src/dashboard/state/dashboard-state.ts';
import { until } from '../support/until.ts';
import { PausedDemo } from './paused-demo.ts';

/** Resolves when n1 leads a paused cluster of three nodes. */
async function startDemo(leaseReads = false, mode: 'demo' | 'paperDemo' = 'demo'): Promise<PausedDemo> {
  const demo = await PausedDemo.start({ nodes: 3, leaseReads }, mode);
  for (const command of ['resume', 'transfer n1', 'set a 1', 'run until equal']) await demo.run(command);
  return demo;
}

test.each([
  ['add', 4, 'n4 is now a voter'],
  ['remove n3', 2, 'n3 is removed; its data stays on disk'],
  ['remove n1', 2, 'n1 is removed; its data stays on disk'],
  ['replace n2', 3, 'n4 replaces n2 as a voter'],
])('steps carry "%s" through both phases, and its response needs no further step', async (command, count, text) => {
  const demo = await startDemo();
  const response = demo.run(command);
  await demo.awaitNext(/./);

  await demo.run('run until joint consensus');
  await demo.awaitNext(/C-old,new/);
  await demo.stepUntilNext(/C-new/);
  await demo.run(`run until ${count} voters`);
  expect(await response).toBe(text);
  expect(demo.pause.state).toBe('paused');
});

test('a joint configuration outlasts the timeout of its command, and the end of the demo ends the wait', async () => {
  const demo = await startDemo();
  const response = demo.cluster.replaceNode(2, { timeoutMs: 2000 });
  await demo.awaitNext(/add n4/);
  for (const command of ['run until joint consensus', 'step', 'partition n1 n2 | n3 n4', 'resume']) {
    await demo.run(command);
  }

  // The change and the attempt to undo it would both have timed out by now.
  const endMs = demo.cluster.view().atMs + 7000;
  await until('the timeouts have passed', () => demo.cluster.view().atMs > endMs);
  const nodes = summarizeNodes(demo.cluster.view());
  expect(nodes.map(({ faults }) => faults.join())).toEqual([
    'lacks C-new',
    'lacks C-new',
    'lacks C-old',
    'lacks C-old',
  ]);
  expect(nodes[3]?.role).not.toBe('learner');

  await demo.run('heal');
  expect((await response).id).toBe(4);
  expect(demo.cluster.nodes.map(({ id }) => id)).toEqual([1, 3, 4]);

  await demo.run('run until equal');
  const removal = demo.run('remove n3');
  await demo.awaitNext(/./);
  await demo.run('run until joint consensus');
  await demo.run('crash all');
  await demo.cluster.stop();
  expect(await removal).toMatch(/^remove n3 failed/);
});

test('a majority of C-new is not counted as one while its nodes still use C-old,new', async () => {
  const demo = await startDemo();
  const response = demo.run('replace n2');
  await demo.awaitNext(/add n4/);
  await demo.run('run until joint consensus');
  await demo.stepUntilNext(/C-new/);
  const readCounts = (): readonly string[] =>
    countUpVoters(demo.cluster.view()).map(({ voters, upCount }) => `${upCount} of ${voters.join()}`);

  // Only n1 has C-new, so n3 and n4 need a majority of C-old too.
  await demo.run('partition n1 n2 | n3 n4');
  await expect.poll(readCounts).toEqual(['1 of 1,3,4']);
  await demo.run('run until no leader');
  await expect.poll(readCounts).toEqual(['1 of 1,2,3', '2 of 1,3,4']);

  for (const command of ['heal', 'resume']) await demo.run(command);
  expect(await response).toBe('n4 replaces n2 as a voter');
});

test('a change is completed although its leader crashes with the only copy of C-old,new', async () => {
  const demo = await startDemo();
  const response = demo.run('replace n2');
  await demo.awaitNext(/add n4/);
  for (const command of ['run until joint consensus', 'crash n1', 'resume']) await demo.run(command);
  expect(await response).toBe('n4 replaces n2 as a voter');
  await expect
    .poll(() => demo.listRows().join('\n'))
    .toMatch(/n1 crashes[^]* wins term [^]*asks the leader again: promote n4, remove n2\n[^]*C-old,new/);
});

test('a change that the next leader completes from its log is not asked for again', async () => {
  const demo = await startDemo();
  const response = demo.run('replace n2');
  await demo.awaitNext(/add n4/);
  for (const command of ['run until joint consensus', 'step', 'crash n1', 'resume']) await demo.run(command);
  expect(await response).toBe('n4 replaces n2 as a voter');
  await expect.poll(() => demo.listRows().join('\n')).toContain('n2 is removed');
  expect(demo.listRows().join('\n')).not.toContain('asks the leader again');
});

test('the removal of a node that could not be added has a row', async () => {
  const demo = await startDemo();
  const response = demo.cluster.addNode({ timeoutMs: 1000 });
  await demo.awaitNext(/add n4/);
  for (const command of ['isolate n4', 'resume']) await demo.run(command);
  await expect(response).rejects.toThrow();
  await expect.poll(() => demo.listRows()).toContain('n4 is being removed again, because its change has failed');
});

test.each(['remove n1', 'replace n1'])('"%s" first hands over, and a row says so', async (command) => {
  const demo = await startDemo();
  const response = demo.run(command);
  await demo.awaitNext(/./);
  await demo.run('run until joint consensus');
  expect(demo.cluster.view().leader).not.toBe(1);
  await expect.poll(() => demo.listRows().join('\n')).toMatch(/^n1 hands over first[^]*TimeoutNow/m);
  await demo.run('resume');
  expect(await response).toMatch(/n1 is removed|replaces n1/);
});

test.each(['remove n1', 'replace n1'])('under --paper, "%s" lets n1 lead until C-new is committed', async (command) => {
  const demo = await startDemo(false, 'paperDemo');
  const { term } = demo.cluster.view();
  const response = demo.run(command);
  await demo.awaitNext(/./);
  await demo.run('run until joint consensus');
  await demo.stepUntilNext(/C-new/);
  await demo.run('step');
  expect(demo.cluster.view()).toMatchObject({ leader: 1, term });

  await demo.run('step');
  await expect.poll(() => demo.listRows()).toContain('n1 steps down: no longer a member');
  await demo.run('resume');
  expect(await response).toMatch(/n1 is removed|replaces n1/);
});

test('the messages of a typed read are drawn and need no step, and those of other reads are not drawn', async () => {
  const demo = await startDemo();
  const listReadRows = (): readonly string[] =>
    demo
      .listRows()
      .filter((row) => /^(?:n\d|lost).* (?:Heartbeat|ReadIndex)/.test(row))
      .map((row) => row.replace(/ term=.*/, ''));
  const earlierCount = listReadRows().length;
  await demo.cluster.client().read('a');

  await demo.run('cut n3>n1');
  expect(await demo.run('get a via n2')).toBe('1 (confirmed by ReadIndex)');
  await expect
    .poll(() => listReadRows().slice(earlierCount).join('\n'))
    .toMatch(/^n2>n1 ReadIndex\nn1>n2\S* Heartbeat\n[^]*lost n3>n1 Heartbeat reply/);
  await expect.poll(listReadRows).toContain('n1>n2 ReadIndex reply');
});

/** Gives a command, and returns its response and the reasons for which it has waited so far. */
function watchCommand(demo: PausedDemo, command: string) {
  const reasons: string[] = [];
  return { reasons, outcome: demo.runner.run(command, (reason) => void (reason && reasons.push(reason))) };
}

test('a read at a new leader says that it waits for the no-op', async () => {
  const demo = await startDemo();
  for (const command of ['crash n1', 'run until leader']) await demo.run(command);
  const { leader, term } = demo.cluster.view();
  const { reasons, outcome } = watchCommand(demo, 'get a');
  await expect
    .poll(() => reasons)
    .toContain(`waits for the first entry of term ${term}: n${leader} must commit its no-op`);

  for (const command of ['step', 'step']) await demo.run(command);
  expect(await outcome).toMatchObject({ response: '1 (confirmed by ReadIndex)' });
});

test('a read at a follower that lacks a committed entry says that it waits for that entry', async () => {
  const demo = await startDemo();
  await demo.run('cut n1>n3');
  const write = demo.run('set a 2');
  await demo.awaitNext(/a=2/);
  await demo.run('run until write committed');
  const index = (await write).replace('at index ', '');
  await demo.run('heal');

  const { reasons, outcome } = watchCommand(demo, 'get a via n3');
  await expect
    .poll(() => reasons)
    .toContain(`waits for lastApplied: n3 must apply its log up to the read index ${index}`);
  await demo.run('resume');
  expect(await outcome).toMatchObject({ response: '2 (confirmed by ReadIndex)' });
});

test('a second change says that it waits for the first, also before joint consensus', async () => {
  const demo = await startDemo();
  const first = watchCommand(demo, 'add');
  await demo.awaitNext(/add n4/);
  const second = watchCommand(demo, 'add');
  expect([first.reasons, second.reasons]).toEqual([[], ['waits for the change of members that is under way']]);

  await demo.run('resume');
  expect(await second.outcome).toMatchObject({ response: 'n5 is now a voter' });
  const third = watchCommand(demo, 'remove n5');
  await third.outcome;
  expect(third.reasons).toEqual([]);
});

test('a snapshot and a transfer have rows', async () => {
  const demo = await startDemo();
  for (const command of ['resume', 'snapshot n2', 'transfer n3']) await demo.run(command);
  await expect
    .poll(() => demo.listRows().join('\n'))
    .toMatch(/^snapshot n2\n[^]*^snapshot n2 → the snapshot covers [^]*^n1 transfers leadership to n3$/m);
});

test('a read under a lease has no messages', async () => {
  const demo = await startDemo(true);
  expect(await demo.run('get a')).toBe("1 (confirmed by the leader's lease)");
  await demo.run('step');
  await expect.poll(() => demo.listRows().at(-1)).toMatch(/^get a → 1/);
  expect(demo.listRows().at(-2)).toBe('get a');
});
