/** Tests that the executor performs commands on a real cluster in real time, and under load. */

import { expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { sharedCluster, startCluster } from '../cluster/support.ts';
import { until } from '../support/until.ts';
import { openExecutor } from './open-executor.ts';

const getSharedCluster = sharedCluster({ clientPorts: true });

test('actions that need virtual time fail with a message that suggests a simulated cluster', async () => {
  const { run } = openExecutor(await getSharedCluster());
  const timeCommands = ['run 1s', 'run until leader'];
  const messageCommands = ['drop next', 'hold votes', 'release', 'deliver next', 'duplicate next'];
  for (const line of [...timeCommands, ...messageCommands, 'power cut']) {
    await expect(run(line), line).rejects.toThrow('demo --script');
  }
});

test('actions that do not need virtual time work on a real cluster under load', async () => {
  const cluster = await startCluster();
  const { executor, run } = openExecutor(cluster);
  await run('load 100');
  expect(executor.workload.rate).toBe(100);
  for (const line of ['disk n1 slow', 'clock n1 slow', 'isolate n2', 'slow n1>n3 5ms', 'lossy n3>n1 10%']) {
    await run(line);
  }
  expect(cluster.view().nodes[0]).toMatchObject({ hardware: { disk: 'slow', clock: 'slow' } });
  const repairs = ['disk n1 healthy', 'clock n1 normal', 'rejoin n2', 'partition n1 | n2 n3', 'heal'];
  for (const line of [...repairs, 'freeze n1', 'thaw n1', 'crash n2', 'restart all']) await run(line);
  expect(await run('set color red')).toMatch(/^at index/);
  expect(await run('cas color red blue')).toBe('swapped');
  expect(await run('add learner')).toBe('n4 is a learner');
  expect(await run('promote n4')).toBe('n4 is now a voter');
  expect(await run('transfer n4')).toBe('n4 leads');
  expect(await run('remove n1')).toMatch(/^n1 is removed/);
  expect(await run('replace n2')).toBe('n5 replaces n2 as a voter');
  expect(await run('snapshot n4')).toMatch(/^the snapshot covers/);
  expect(await run('get color')).toBe('blue');
  expect(await run('del color')).toBe('deleted');
  expect(await run('get color')).toBe('no such key');
  await until('enough writes of the workload are acknowledged', () => executor.summary.acknowledgedCount > 20);
  expect(executor.summary.verdict).toBe('linearizable');
  await run('load 0');
  expect(executor.workload.rate).toBe(0);
});

test('another program that writes and deletes the same keys causes no false violation', async () => {
  const cluster = await getSharedCluster();
  const { executor, run } = openExecutor(cluster);
  const otherClient = await connect(cluster.node(1).client);
  onTestFinished(() => otherClient.close());
  await run('load 200');
  await until('enough writes of the workload are acknowledged', async () => {
    await otherClient.set('load/c', '2');
    await otherClient.clear('load/a');
    expect(executor.summary.verdict).not.toBe('violated');
    return executor.summary.acknowledgedCount > 150;
  });
  await run('set color red');
  await otherClient.delete('color');
  await run('get color');
  expect(executor.summary.verdict).toBe('unchecked');
  await run('set color blue');
  await until('every key is checked again', () => executor.summary.verdict === 'linearizable');
});

test('the workload writes at the requested rate', async () => {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 1 });
  onTestFinished(() => cluster.stop());
  const { executor, run } = openExecutor(cluster);
  for (const line of ['run until leader', 'load 2', 'run 2100ms']) await run(line);
  // Two writes per second make four writes in 2.1 s.
  expect(executor.summary).toEqual({ acknowledgedCount: 4, verdict: 'linearizable' });
  for (const line of ['load 130', 'run 1040ms']) await run(line);
  expect(executor.summary.acknowledgedCount).toBe(134);
  expect(() => executor.workload.setRate(Number.NaN)).toThrow('0 to 500');
});
