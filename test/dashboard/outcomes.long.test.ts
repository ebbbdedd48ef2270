/** Tests the line that states the outcome of a fault, on simulated clusters. */

import { setImmediate } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { compactHistory } from '../../src/cluster/shared-methods.ts';
import type { ClusterEvent } from '../../src/cluster/view.ts';
import { CommandRunner } from '../../src/dashboard/input/command-runner.ts';
import { type IncidentState, observeIncident } from '../../src/dashboard/outcome/incident.ts';
import { type Outcome, Outcomes } from '../../src/dashboard/outcome/outcomes.ts';
import { listUsableNodes } from '../../src/dashboard/queries.ts';
import { countUpVoters, summarizeNodes } from '../../src/dashboard/state/dashboard-state.ts';
import { wrap } from '../../src/dashboard/terminal/text.ts';
import { mutantRegistry } from '../../src/sim/mutants/index.ts';
import { VirtualCluster, type VirtualClusterOptions } from '../../src/sim/virtual/virtual-cluster.ts';
import { openSession, SMALL_TERMINAL } from './support.ts';

/** Starts a cluster that n1 leads, and in which three writes to the same key have been acknowledged. */
async function start(options: Partial<VirtualClusterOptions> = {}) {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 5, timeoutOrder: [1], ...options });
  const runner = new CommandRunner(cluster);
  const announced: Outcome[] = [];
  const outcomes = new Outcomes(runner.executor, (outcome) => announced.push(outcome));
  onTestFinished(async () => {
    outcomes.close();
    await runner.executor.close();
    await cluster.stop();
  });
  /** Gives the commands, between which a number lets that many milliseconds pass. */
  const give = async (...steps: readonly (string | number)[]): Promise<void> => {
    for (const step of steps) {
      if (typeof step === 'number') await cluster.time.runFor(step, () => false);
      else void runner.run(step, () => undefined);
      await setImmediate();
    }
  };
  /** Gives the commands, and returns the next outcome that is announced. */
  const play = async (...steps: readonly (string | number)[]): Promise<Outcome | undefined> => {
    const count = announced.length;
    await give(...steps);
    for (let round = 0; round < 50 && announced.length === count; round++) await give(250);
    return announced[count];
  };
  await give(1000, 'set x 1', 100, 'set x 2', 100, 'set x 3', 100);
  return { cluster, outcomes, announced, give, play };
}

const forAll = (command: string): string[] => [1, 2, 3].map((id) => `${command} n${id}`);

/** In `expected`, `L` stands for the present leader, and `T` for a time. */
test.each<[steps: (string | number)[], expected: string, source: string]>([
  [['crash n1'], 'Leader n1 crashed. L took over in T s.', 'L'],
  [['crash n2'], 'n2 crashed. n1 still leads.', 'n1'],
  [['crash n2', 100, 'restart n2'], 'n2 crashed and restarted. n1 still leads.', 'n2'],
  [['restart n2'], 'n2 crashed and restarted. n1 still leads.', 'n2'],
  [['freeze n1'], 'Leader n1 froze. L took over in T s.', 'L'],
  [['freeze n1', 20, 'thaw n1'], 'Leader n1 froze and thawed. n1 still leads.', 'n1'],
  [['partition n1 | n2 n3'], 'Leader n1 was cut off. L took over in T s.', 'L'],
  [['wipe n2'], 'n2 was wiped. n1 still leads.', 'n1'],
  [['wipe n2', 'restart n2'], 'n2 was wiped and restarted. n1 still leads. n2 has not caught up yet.', 'n1'],
  [['disk n2 slow'], 'n2 got a slow disk. n1 still leads.', 'n1'],
  [['disk n2 slow', 'disk n3 slow'], 'n2 and n3 got slow disks. n1 still leads.', 'n1'],
  [['slow n2>n3 5ms', 'slow n2>n1 5ms'], 'n2 got slow links to n1 and n3. n1 still leads.', 'n1'],
  [['add learner'], 'n4 joined as a learner. n1 still leads.', 'n4'],
  [['snapshot n1', 200, 'crash n2'], 'n2 crashed. n1 still leads.', 'n1'],
  [['remove n3'], 'n3 was removed. n1 still leads.', 'n1'],
  [['remove n1'], 'Leader n1 was removed. L took over in T s.', 'L'],
  [['transfer n3'], 'n1 stopped leading. n3 took over in T s.', 'n3'],
])('after %j, the line says "%s"', async (steps, expected, source) => {
  const { cluster, play } = await start();
  const outcome = await play(...steps);
  const text = `${expected} All 3 writes acknowledged by then were read back from ${source}.`;
  expect(outcome?.text.replace(/(under )?\d\.\d s/, 'T s')).toBe(
    text.replaceAll(/\bL\b/g, `n${cluster.view().leader}`),
  );
});

test('the time is that from the crash to the election, and the line lasts', async () => {
  const { cluster, outcomes, give, play } = await start();
  const crashMs = cluster.view().atMs;
  let electionMs = 0;
  cluster.onView(({ leader, atMs }) => (electionMs ||= leader > 1 ? atMs : 0));
  const outcome = await play('crash n1');
  expect(outcome?.text).toContain(`took over in ${((electionMs - crashMs) / 1000).toFixed(1)} s`);
  await give('set x 4', 10_000);
  expect(outcomes.current).toEqual({ ...outcome, stage: 'final', tone: 'good' });
});

test('a fault of a leader that has only just taken over is timed by itself', async () => {
  const { cluster, give, play } = await start({ nodes: 5 });
  await give('crash n1');
  await cluster.time.runFor(5000, () => cluster.view().leader > 1);
  const { leader } = cluster.view();
  expect((await play(`crash n${leader}`))?.text).toMatch(new RegExp(`^Leader n${leader} crashed\\. n\\d took over`));
});

test('a fault of a leader just after a transfer to it is timed by itself, even if no view fell into the transfer', async () => {
  const { cluster, give } = await start();
  let state: IncidentState | undefined;
  const observe = (): string | undefined => {
    const view = cluster.view();
    const nodes = summarizeNodes(view);
    const counts = { usableNodes: listUsableNodes(view), voterCounts: countUpVoters(view) };
    const facts = { nodes, ...counts, hasCurrentLeader: true, hasWorkingLeader: true, patienceMs: 2000 };
    state = observeIncident(state, { ...view, ...facts }, () => undefined);
    return state.outcome?.text;
  };

  observe();
  await give('transfer n3', 100);
  expect(observe()).toMatch(/^n1 stopped leading\. n3 took over/);
  await give('isolate n3', 10);
  observe();
  await give(1000);
  expect(observe()).toMatch(/^Leader n3 was cut off\. n\d took over in 1\.0 s/);
});

test('an election is not timed from a fault that the leader has outlasted', async () => {
  const { play } = await start();
  const outcome = await play('slow n1>n2 5ms', 2000, 'crash n1');
  expect(outcome?.text).toMatch(/crashed\. n\d took over in 0\.\d s/);
});

test('a change of members that follows an election at once does not take its place', async () => {
  const { play } = await start({ nodes: 5, timeoutOrder: [1, 2] });
  expect((await play('crash n1'))?.text).toMatch(/^Leader n1 crashed\. n2 took over/);
  expect((await play('remove n5'))?.text).toMatch(/^Leader n1 crashed; n5 was removed\. n2 took over/);
  expect((await play(5000, 'remove n1'))?.text).toMatch(/^n1 was removed\. n2 still leads/);
});

test('the hand-over of a leader that leaves is told, even if the event of the removal comes after the election', async () => {
  const { cluster, give } = await start();
  // In a real cluster, an event waits for the reports of all threads, but a view does not.
  const events: ClusterEvent[] = [];
  cluster.onEvent((event) => events.push(event));
  const onEvent = vi.spyOn(cluster, 'onEvent').mockReturnValue(() => undefined);
  const { executor } = new CommandRunner(cluster);
  const outcomes = new Outcomes(executor);
  onTestFinished(async () => {
    outcomes.close();
    await executor.close();
  });
  cluster.onView(({ leader }) => {
    if (leader > 1) for (const event of events.splice(0)) onEvent.mock.lastCall?.[0](event);
  });

  await give('remove n1', 250, 250, 250, 250, 250, 250);
  expect(outcomes.current?.text).toMatch(/n1 was removed\. n\d took over/);
});

describe('an election that no fault has caused', () => {
  /** Each step is followed by 100 ms, so the next one comes before the line has concluded anything. */
  test.each<[steps: string[], expected: string]>([
    [['timeout n2', 'crash n3'], 'n3 crashed. n2 still leads.'],
    [['timeout n2', 'crash n1'], 'n1 crashed. n2 still leads.'],
    [['transfer n2', 'remove n3'], 'n3 was removed. n2 still leads.'],
    [['transfer n2', 'remove n1'], 'n1 was removed. n2 still leads.'],
    [['crash n3', 'timeout n2'], 'n1 stopped leading. n2 took over'],
    [['isolate n3', 'transfer n2'], 'n1 stopped leading. n2 took over'],
    [['remove n3', 'transfer n2'], 'n1 stopped leading. n2 took over'],
    [['timeout n2', 'timeout n3'], 'n2 stopped leading. n3 took over'],
    [['restart n3', 'transfer n2'], 'n3 crashed and restarted; n1 stopped leading. n2 took over'],
    [['cut n1>n3', 'timeout n2'], 'Leader n1 lost the link to n3; n1 stopped leading. n2 took over'],
  ])('is not put down to the other one of %j', async (steps, expected) => {
    const { play } = await start({ nodes: 5, extensions: [] });
    const outcome = await play(...steps.flatMap((step) => [step, 100]));
    expect(outcome?.text.slice(0, expected.length)).toBe(expected);
  });

  test('keeps its cause if a fault falls into it', async () => {
    const { play } = await start({ nodes: 5, extensions: [] });
    const outcome = await play('hold votes to n2', 'timeout n2', 50, 'crash n1', 'crash n3', 10, 'release');
    expect(outcome?.text).toMatch(/^n1 stopped leading; n1 and n3 crashed\. n\d took over/);
  });

  test('is not put down to the fault that caused the election before it', async () => {
    const { cluster, give, play } = await start({ nodes: 5, extensions: [], timeoutOrder: [1, 2] });
    await give('crash n1');
    await cluster.time.runFor(5000, () => cluster.view().leader === 2);
    expect((await play(20, 'timeout n3'))?.text).toMatch(/^n2 stopped leading\. n3 took over in under 0\.1 s/);
  });
});

test('a cas counts as an acknowledged write if it has swapped, and is read back', async () => {
  const { give, play } = await start();
  await give('cas x 3 4', 100, 'cas x 3 5', 100, 'session cas x 4 6', 100);
  expect((await play('crash n1'))?.text).toContain('All 5 writes acknowledged by then were read back');
});

test('a hand-over by a leader that has just won is timed by itself', async () => {
  const { outcomes, give, play } = await start({ nodes: 5, timeoutOrder: [1, 2] });
  expect((await play('crash n1'))?.text).toMatch(/^Leader n1 crashed\. n2 took over/);
  await give(1000, 'replace n2');
  for (let round = 0; round < 100; round++) await give(20);
  expect(outcomes.current?.text).toMatch(/^Leader n2 was removed.*\. n\d took over in (under 0\.1|0\.[12]) s/);
});

test.each([
  [[1], 'Wiped nodes wait for n1, which was removed.'],
  [[1, 2], 'Wiped nodes wait for n1 and n2, which were removed.'],
  [[1, 2, 3], 'Wiped nodes wait for the first members, which were removed.'],
])('after the first members %j were replaced, wiping all nodes leaves only a new demo', async (ids, reason) => {
  const { give, play } = await start();
  for (const id of ids) await play(5000, `replace n${id}`);
  const names = [1, 2, 3].map((id) => `n${id + ids.length}`);
  await give(5000);
  await play(...names.map((name) => `wipe ${name}`));
  expect((await play('restart all'))?.text).toBe(
    `All 3 nodes restarted. There is no leader. ${reason} Only a new demo helps.`,
  );
});

test('wiped nodes that wait for a removed member are said to', async () => {
  const { play } = await start({ nodes: 4 });
  await play('remove n4');
  await play(...forAll('wipe'));
  expect((await play(...forAll('restart')))?.text).toBe(
    'All 3 nodes restarted. There is no leader. Wiped nodes wait for n4, which was removed. Only a new demo helps.',
  );
});

test('many changes at once do not push the result out of two rows of a small terminal', async () => {
  const { play } = await start({ nodes: 5 });
  const outcome = await play('crash n1', 'freeze n2', 20, 'thaw n2', 'isolate n3', 'disk n4 slow', 'restart n5');
  expect(wrap(outcome?.text ?? '', SMALL_TERMINAL.width - 3, 2).join(' ')).toMatch(/ read back from [^…]+\.$/);
});

test('each change of a link has an outcome', async () => {
  const { play } = await start({ nodes: 5 });
  const causes = {
    'cut n1>n2': 'Leader n1 lost the link to n2',
    'cut n1>n3': 'Leader n1 lost the link to n3',
    'heal n1>n2': 'Leader n1 regained a healthy link to n2',
    'lossy n1>n3 1%': 'Leader n1 got a lossy link to n3',
    'lossy n1>n3 2%': 'Leader n1 got a lossy link to n3',
    heal: 'Leader n1 regained a healthy link to n3',
    'partition n1 n2 n3 | n4 n5': 'n4 and n5 were cut off',
    'isolate n5': 'n4 lost the link to n5; n5 lost the link to n4',
  };
  for (const [command, cause] of Object.entries(causes)) {
    expect((await play(command))?.text).toContain(`${cause}. n1 still leads. All 3`);
  }
});

describe('a node that has not caught up yet', () => {
  test('is read once it has, including the writes of the wait', async () => {
    const { play } = await start();
    await play('crash n2', 'set x 4', 100, 'hold append n1>n2');
    expect((await play('restart n2'))?.text).toContain('n2 has not caught up yet. All 4');
    expect(await play('set x 5', 100, 'release')).toEqual({
      stage: 'final',
      tone: 'good',
      text: 'n2 restarted. n1 still leads. All 5 writes acknowledged by then were read back from n2.',
    });
  });

  test('gets a final outcome even if a slow link keeps it behind a steady load', async () => {
    const { outcomes, announced, give, play } = await start();
    await play('load 2', 'crash n2', 'slow n1>n2 5s');
    expect((await play('restart n2'))?.stage).toBe('provisional');
    for (let round = 0; round < 60 && outcomes.current?.stage !== 'final'; round++) await give(1000);
    expect(announced.slice(2)).toMatchObject([{ tone: 'good', text: expect.stringMatching(/from n2\.$/) }]);
  });

  test('causes no further reads, and is not blamed for a later election', async () => {
    const { cluster, play } = await start();
    await play('wipe n2', 'restart n2');
    const read = vi.spyOn(cluster, 'readKeyspace');
    expect(await play()).toBeUndefined();
    expect(read).not.toHaveBeenCalled();
    expect((await play('transfer n3'))?.text).toMatch(/^n1 stopped leading\. n3 took over/);
  });
});

async function startWithSuccessor() {
  const fixture = await start({ timeoutOrder: [1, 2], extensions: [] });
  expect((await fixture.play('isolate n1'))?.text).toContain('n2 took over');
  return fixture;
}

describe('a deposed leader that comes back into view', () => {
  test('does not make a short freeze of its successor look like an election', async () => {
    const { play } = await startWithSuccessor();
    expect((await play('freeze n2', 20, 'thaw n2'))?.text).toMatch(/^Leader n2 froze and thawed\. n2 still leads\./);
  });

  test('is not the one from which the next leader takes over', async () => {
    const { play } = await startWithSuccessor();
    expect((await play('crash n2'))?.text).toContain('n1 leads, but has no working majority');
    expect((await play('restart n2'))?.text).toMatch(/^n2 restarted\. n[23] was elected in/);
  });
});

test('a disk that fails is one fault', async () => {
  const { play } = await start();
  expect((await play('disk n2 failing', 'set x 4'))?.text).toMatch(/^n2 got a failing disk and stopped\. /);
});

test('without a majority, the line says why there is no leader, and nothing about the writes', async () => {
  const { play } = await start();
  expect(await play('crash n2', 'isolate n3')).toEqual({
    stage: 'stalled',
    tone: 'warning',
    text: 'n2 crashed; n3 was cut off. There is no leader. A majority is 2, and only 1 can take part.',
  });
  expect((await play('heal'))?.text).toMatch(/^n3 was reconnected\. n\d was elected in .* All 3 .* from n3\.$/);
});

test('a single node that is cut off still leads', async () => {
  const { play } = await start({ nodes: 1 });
  expect((await play('isolate n1'))?.text).toMatch(/n1 still leads\. All 3/);
});

test('writes that were compacted out of the history are not said to be read back, or lost', async () => {
  const { cluster, give, play } = await start();
  const client = cluster.client();
  await Promise.all([compactHistory(client), give(100)]);
  await Promise.all([client.close(), give(100)]);
  expect((await play('crash n1'))?.text).toMatch(/s\. The last 1 write acknowledged by then was read back/);
});

test('a replica that does not respond is not said to have the writes', async () => {
  const { cluster, play } = await start();
  const read = vi.spyOn(cluster, 'readKeyspace').mockRejectedValue(new Error('timeout'));
  expect(await play('crash n1')).toMatchObject({
    tone: 'warning',
    text: expect.stringMatching(/could not be read back from n\d yet/),
  });
  read.mockRestore();
  expect(await play()).toMatchObject({
    stage: 'final',
    text: expect.stringContaining('All 3 writes acknowledged by then'),
  });
});

test('the check does not change a simulated run', async () => {
  const [checked, unchecked] = [await start({ engine: 'lsm' }), await start({ engine: 'lsm' })];
  unchecked.outcomes.close();
  for (const { give } of [checked, unchecked]) await give('crash n1', 1500, 'set x 4', 500);
  expect(checked.announced).toHaveLength(1);
  expect(checked.cluster.hash).toBe(unchecked.cluster.hash);
});

test('the line claims no working store while a wiped majority waits for the survivor, or is refused by it', async () => {
  const { play } = await start();
  const waiting = await play('crash n3', 'wipe n1', 'wipe n2', 'restart n1', 'restart n2');
  expect(waiting?.text).toMatch(/There is no leader\. A majority is 2, and no node works\./);
  expect((await play('restart n3'))?.text).toMatch(/There is no leader\. A majority is 2, and only 1 can take part\.$/);
});

describe('the line turns red', () => {
  test('after all nodes were wiped, even if new writes have taken the lost revisions', async () => {
    const { play } = await start();
    expect((await play(...forAll('wipe')))?.text).toMatch(/^All 3 nodes were wiped\. There is no leader\./);
    expect(await play(...forAll('restart'))).toMatchObject({
      tone: 'bad',
      text: expect.stringMatching(/ LOST: 3 of 3 writes acknowledged by then\. The first is x=1\.$/),
    });
    const outcome = await play('set x 4', 500, 'set x 5', 100, 'set x 6', 100, 'crash leader');
    expect(outcome?.text).toMatch(/ LOST: 3 of 6 writes acknowledged by then\. The first is x=1\.$/);
  });

  test('if a single write is lost, although its key has the newest value', async () => {
    const { give, play } = await start({ mutantName: 'commits-without-majority', mutantRegistry });
    await give('isolate n1', 'set x 4 via n1', 50, 'crash n1', 2000, 'set x 5', 1000);
    expect(await play('restart n1')).toMatchObject({
      tone: 'bad',
      text: expect.stringMatching(/ LOST: 1 of 5 writes acknowledged by then\. The first is x=4\.$/),
    });
  });
});

test('at 80×24 the whole line is shown, and the panels stay where they are', async () => {
  const { type, draw } = await openSession(5);
  const findPanels = async (): Promise<number> =>
    (await draw(SMALL_TERMINAL)).split('\n').findIndex((row) => /^[╭┌]/.test(row));
  await type(':load 2\r');
  const row = await findPanels();
  expect(row).toBeGreaterThan(0);
  await type('c', 100);
  expect(await findPanels()).toBe(row);
  await type('');
  expect(await findPanels()).toBe(row);
  expect((await draw(SMALL_TERMINAL)).replaceAll(/\s+/g, ' ')).toMatch(
    /Leader n1 crashed\. (n\d) took over in \d\.\d s\. All \d writes acknowledged by then were read back from \1\./,
  );
});
