/** Acts on a cluster in real time. */
import { expect, onTestFinished, test } from 'vitest';
import type { Cluster } from '../../../src/cluster/cluster.ts';
import { connect } from '../../../src/client.ts';
import { parseCommand } from '../../../src/sim/script/commands.ts';
import { Stage } from '../../../src/sim/script/executor.ts';
import { sharedCluster, started, until } from '../../cluster/support.ts';

const healthy = sharedCluster({ clientPorts: true });

function openStage(cluster: Cluster): { stage: Stage; run: (line: string) => Promise<string> } {
  const stage = new Stage(cluster);
  onTestFinished(() => stage.close());
  const run = async (line: string): Promise<string> => {
    const parsed = parseCommand(line);
    if (parsed.kind === 'error') throw new Error(parsed.why);
    return (await stage.perform(parsed.act)).text;
  };
  return { stage, run };
}

test('acts that need virtual time name the simulated demo', async () => {
  const { run } = openStage(await healthy());
  const time = ['run', 'stop', 'run 1s', 'run until leader', 'step', 'back', 'faster', 'undo', 'share'];
  const messages = ['drop next', 'hold votes', 'release', 'deliver next', 'duplicate next'];
  for (const line of [...time, ...messages, 'power cut'])
    await expect(run(line), line).rejects.toThrow('demo --simulated');
});

test('all other acts work on a real cluster, under load', async () => {
  const cluster = await started();
  const { stage, run } = openStage(cluster);
  await run('load 100');
  expect(stage.workload.rate).toBe(100);
  for (const line of ['disk n1 slow', 'clock n1 slow', 'cut n2', 'slow n1>n3 5ms', 'lossy n3>n1 10%'])
    await run(line);
  expect(cluster.view().nodes[0]).toMatchObject({ hardware: { disk: 'slow', clock: 'slow' } });
  const repairs = ['disk n1 healthy', 'clock n1 right', 'rejoin n2', 'partition n1 | n2 n3', 'heal'];
  for (const line of [...repairs, 'freeze n1', 'thaw n1', 'crash n2', 'restart all']) await run(line);
  expect(await run('set color red')).toMatch(/^at index/);
  expect(await run('cas color red blue')).toBe('swapped');
  expect(await run('add learner')).toBe('n4 is a learner');
  expect(await run('promote n4')).toBe('n4 votes');
  expect(await run('transfer n4')).toBe('n4 leads');
  expect(await run('remove n1')).toMatch(/^n1 is removed/);
  expect(await run('replace n2')).toBe('n5 votes in its place');
  expect(await run('snapshot n4')).toMatch(/^the snapshot covers/);
  expect(await run('get color')).toBe('blue');
  expect(await run('del color')).toBe('deleted');
  expect(await run('get color')).toBe('no such key');
  await until('the load has written', () => stage.summary.acknowledgedCount > 20);
  expect(stage.summary.verdict).toBe('linearizable');
  await run('load 0');
  expect(stage.workload.stats.isOn).toBe(false);
});

test('another program that writes and deletes the same keys causes no alarm', async () => {
  const cluster = await healthy();
  const { stage, run } = openStage(cluster);
  const other = await connect(cluster.node(1).client);
  onTestFinished(() => other.close());
  await run('load 200');
  await until('the load has written', async () => {
    await other.set('hits', '2');
    await other.clear('cart/');
    expect(stage.summary.verdict).not.toBe('violated');
    return stage.summary.acknowledgedCount > 150;
  });
  await run('set color red');
  await other.delete('color');
  await run('get color');
  expect(stage.summary.verdict).toBe('unchecked');
  await run('set color blue');
  await until('every key is checked again', () => stage.summary.verdict === 'linearizable');
});

test('a cluster that loses an acknowledged write is caught', async () => {
  const cluster = await started({ nodes: 1, clientPorts: true });
  const { stage, run } = openStage(cluster);
  await run('set color red');
  expect(stage.summary).toEqual({ acknowledgedCount: 1, verdict: 'linearizable' });
  await run('wipe n1');
  await run('restart n1');
  expect(await run('get color')).toBe('no such key');
  expect(stage.summary.verdict).toBe('violated');
});
