/** Tests `run until` on the real cluster of the demo. */

import { PassThrough } from 'node:stream';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { runScreenReader } from '../../src/dashboard/plain/screen-reader.ts';
import { DashboardSession } from '../../src/dashboard/session.ts';
import { createStoreSource } from '../../src/dashboard/source.ts';
import { KeyspaceWindowReader } from '../../src/dashboard/state/keyspace.ts';
import { CONDITIONS } from '../../src/script/conditions.ts';
import { awaitConvergence } from '../cluster/support.ts';
import { until } from '../support/until.ts';
import { typeCommand } from './oracle/inputs.ts';
import { PausedDemo } from './paused-demo.ts';

/** Starts three nodes, of which n1 leads, and pauses them. */
async function startDemo(): Promise<PausedDemo> {
  const demo = await PausedDemo.start({ nodes: 3 });
  await demo.run('resume');
  await demo.cluster.transferLeader(1);
  await demo.run('set a 1');
  await awaitConvergence(demo.cluster);
  await demo.run('run until equal');
  return demo;
}

/**
 * Each line that begins with `?` is a condition to run until. A command that ends with `&` is not awaited. `$index` and
 * `$term` stand for the first index and term after the start.
 */
const STORIES: Readonly<Record<string, readonly string[]>> = {
  'a write': [
    'set x 1 &',
    '? waiting',
    '? n2 has entry $index of term $oldTerm',
    '? copies 3',
    '? 3 copies of entry $index of term $oldTerm',
    '? x = 1',
    '? write committed',
    '? committed $index',
    '? ok',
    '? n2 committed $index',
    '? n3 applied $index',
    '? x = 1 on n3',
    '? equal',
    '? history',
  ],
  'an election that overwrites a write': [
    'isolate n3',
    'set w 1 &',
    '? ok',
    'isolate n1',
    'set x 1 &',
    '? copies 1',
    'freeze n1',
    'rejoin n3',
    '? no leader',
    '? not leader n1',
    '? candidate',
    '? candidate n2',
    '? term $term',
    '? n3 in term $term',
    '? n3 voted for n2',
    '? leader',
    '? leader n2',
    '? leader n2 in term $term',
    '? two leaders',
    'thaw n1',
    'heal',
    '? follower n1',
    '? lost',
    '? any write lost',
    '? n1 lacks entry $nextIndex of term $oldTerm',
  ],
  'a crash before the response': [
    'set x 1 &',
    '? copies 3',
    'crash n1',
    '? n1 crashed',
    '? unknown',
    '? unknown write committed',
    'crash n2',
    'get x via n1 &',
    '? refused',
  ],
  'a split vote': [
    'crash n1',
    'freeze n2',
    'freeze n3',
    'step',
    'thaw n2',
    'thaw n3',
    '? two candidates in one term',
    '? split vote',
  ],
  'a change of members': [
    'resume',
    'snapshot n3',
    '? snapshot on n3',
    'resume',
    'add &',
    '? joint consensus',
    '? 4 voters',
  ],
};

test.for(Object.entries(STORIES))('a run stops at each condition of %s', async ([, lines]) => {
  const demo = await startDemo();
  const { term, nodes } = demo.cluster.view();
  const index = (nodes[0]?.status?.raft.last.index ?? 0) + 1;
  const numbers: Record<string, number> = { $oldTerm: term, $term: term + 1, $index: index, $nextIndex: index + 1 };

  for (const line of lines.map((each) => each.replaceAll(/\$\w+/g, (name) => String(numbers[name])))) {
    if (line.startsWith('? ')) {
      expect(await demo.run(line.replace('?', 'run until'))).toMatch(/^(?:now|no step was needed)/);
      expect(demo.pause).toMatchObject({ state: 'paused', isStepping: false });
      expect(await demo.run(line.replace('?', 'expect'))).toMatch(/^Yes/);
    } else if (line.endsWith(' &')) {
      void demo.run(line.slice(0, -2));
    } else {
      expect(await demo.run(line)).not.toContain('failed');
    }
  }
});

const maskNumbers = (text: string): string => text.replaceAll(/\d+|\$\w+/g, '#');

test('each condition that no story reaches is refused at once, also after "not" and "expect"', async () => {
  const reachedLines = new Set(Object.values(STORIES).flat().map(maskNumbers));
  const others = CONDITIONS.filter(({ syntax }) => !reachedLines.has(maskNumbers(`? ${syntax}`)));
  expect(others).not.toEqual([]);

  const demo = await PausedDemo.start({ nodes: 1 });
  await demo.run('resume');
  for (const { syntax } of others) {
    for (const command of ['run until', 'run until not', 'expect']) {
      expect(await demo.run(`${command} ${syntax}`), syntax).toContain('This needs a simulated cluster');
    }
  }
  expect(demo.pause.isPaused).toBe(false);
});

test('the no-op of a new leader still waits, even if steps were requested during the run', async () => {
  const demo = await startDemo();
  await demo.run('crash n1');
  const [response] = await Promise.all(['run until leader', 'step', 'step'].map((command) => demo.run(command)));
  expect(response).toBe('now a server is the leader');
  expect(await demo.run('run until leader')).toBe('no step was needed, because a server is the leader');
  expect(demo.listNextRows()).toEqual([expect.stringMatching(/AppendEntries .*no-op/)]);
});

test('a run that ends by itself says why, and what it has found', async () => {
  const demo = await startDemo();
  const startMs = demo.pause.clock.nowMs();
  expect(await demo.run('run until x = 1 within 300ms')).toMatch(/limit of 300ms has passed, and it found no x on n/);
  expect(demo.pause.clock.nowMs() - startMs).toBeGreaterThanOrEqual(300);
  expect(await demo.run('run until a = 2 within 60s')).toMatch(/no message needed a step for 3s, and it found a = 1/);

  // Each write causes the next, so the clock never runs.
  const client = demo.cluster.client();
  const write = (): void => void client.set('b', '1').then(write, () => undefined);
  for (let i = 0; i < 4; i++) {
    write();
    await demo.run('step');
  }
  expect(await demo.run('run until x = 1')).toContain('so that no time could pass, and it found no x');
  expect(demo.pause.state).toBe('paused');
});

test('a mistyped condition makes no step, and a frozen node is not said to lack a value', async () => {
  const demo = await startDemo();
  const startMs = demo.pause.clock.nowMs();
  for (const condition of ['leader n9', 'not n2 voted for n9', 'a = 1 on n9']) {
    expect(await demo.run(`run until ${condition}`)).toContain('There is no node 9');
  }
  expect(await demo.run('run to leader')).toBe('Type it like this: run until leader');
  expect(await demo.run('run until color=green')).toContain('Put spaces around');
  expect(demo.pause.clock.nowMs()).toBe(startMs);

  await demo.run('freeze n2');
  expect(await demo.run('run until not a = 1 on n2 within 10ms')).toContain('found no readable store on n2');
});

test('at a breakpoint, the keyspace shows which replicas have not applied a write', async () => {
  const demo = await startDemo();
  void demo.run('set x 1');
  await demo.run('run until write committed');
  const reader = new KeyspaceWindowReader(demo.cluster);
  await reader.update({ filter: 'x', offset: 0, count: 1 });
  expect(reader.current.rows).toMatchObject([{ value: '1', differences: [{ node: 2 }, { node: 3 }] }]);
});

test('Space stops a run at any moment, and the cluster stays paused', async () => {
  const demo = await startDemo();
  const session = new DashboardSession(createStoreSource(demo.cluster), () => undefined);
  session.subscribe(() => undefined);
  onTestFinished(() => session.close());
  await demo.run('crash n1');

  session.handleKeys([...typeCommand('run until leader'), ' ']);
  await until(() => session.getState().uiState.notice?.text === 'run until leader → interrupted');
  expect(demo.pause.state).toBe('paused');

  // Space would resume the cluster at any moment at which it did not count as stepping.
  const running = demo.run('run until leader n1');
  while (demo.cluster.view().leader === 0) {
    expect(demo.pause.isStepping).toBe(true);
    await yieldToEventLoop();
  }
  session.handleKeys([' ']);
  expect(await running).toBe('interrupted');
  expect(demo.pause).toMatchObject({ state: 'paused', isStepping: false });
});

test('a later run, a resumption and a stop each end a run', async () => {
  const demo = await startDemo();
  for (const end of [() => demo.run('run until leader'), () => demo.run('resume'), () => demo.cluster.stop()]) {
    const running = demo.run('run until x = 1');
    await until(() => demo.pause.state === 'advancing');
    await end();
    expect(await running).toBe('interrupted');
  }
});

test('the screen reader lists the command, reads what waits after a run, and knows put and exit', async () => {
  const { cluster } = await startDemo();
  const input = new PassThrough();
  let output = '';
  const printLine = (text: string): void => void (output += `${text}\n`);
  const completion = runScreenReader({ cluster, input, printLine, stopped: new Promise(() => {}) });

  input.write('help\nput x 1\nrun until copies 3\n');
  const ending = /^run until copies 3: now .*\nNext, .*AppendEntries reply .*\nThe cluster is paused/m;
  await expect.poll(() => output).toMatch(ending);
  expect(output).toMatch(/^run until leader: /m);
  input.write('exit\n');
  await completion;
});
