/** Tests that the executor performs commands on a cluster. */

import { expect, onTestFinished, test } from 'vitest';
import { LOAD_KEYS } from '../../src/script/workload.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { awaitInVirtualTime } from '../client/cluster/virtual-fixture.ts';
import { startCluster } from '../cluster/support.ts';
import { until } from '../support/until.ts';
import { openExecutor } from './open-executor.ts';

test('the loss of an acknowledged write is reported as a violation', async () => {
  const cluster = await startCluster({ nodes: 1, clientPorts: true });
  const { executor, run } = openExecutor(cluster);
  await run('set color red');
  expect(executor.summary).toEqual({ acknowledgedCount: 1, verdict: 'linearizable' });
  await run('wipe n1');
  await run('restart n1');
  expect(await run('get color')).toBe('no such key');
  expect(executor.summary.verdict).toBe('violated');
});

test('a reset of a simulated cluster ends its disk and clock faults, and causes no violation', async () => {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 1 });
  onTestFinished(() => cluster.stop());
  const { executor, run } = openExecutor(cluster);
  await awaitInVirtualTime([cluster], run('set color red'));
  cluster.node(1).setDisk('full');
  await awaitInVirtualTime([cluster], cluster.node(1).restart());
  cluster.node(2).setDisk('failing');
  cluster.node(3).setClock('losing');
  await awaitInVirtualTime([cluster], run('reset'));
  for (const node of cluster.view().nodes) {
    expect(node).toMatchObject({ state: 'running', hardware: { disk: 'healthy', clock: 'normal' } });
  }
  expect(await awaitInVirtualTime([cluster], run('get color'))).toBe('no such key');
  expect(executor.summary.verdict).not.toBe('violated');
});

test('"load on" leaves the keys of the user alone on a real cluster', async () => {
  const cluster = await startCluster({ nodes: 1 });
  const { executor, run } = openExecutor(cluster);
  await run('set x mine');
  await run('load on');
  await until(() => executor.summary.acknowledgedCount > LOAD_KEYS.length + 1);

  const keys = (await cluster.client().scan('')).map(({ key }) => String(key));
  expect(keys).toEqual([...LOAD_KEYS, 'x']);
  expect(await run('get x')).toContain('mine');
});

test('"via leader" sends a request to the node that leads now, and to no other', async () => {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 1 });
  onTestFinished(() => cluster.stop());
  const { run } = openExecutor(cluster);
  await expect(run('get color via leader')).rejects.toThrow('there is currently no leader');

  await run('run until leader');
  await awaitInVirtualTime([cluster], run('set color red via leader'));
  await run('expect color = red');

  // Without "via", the client would find the next leader.
  await run('isolate leader');
  await expect(awaitInVirtualTime([cluster], run('get color via leader'))).rejects.toMatchObject({
    code: 'unavailable',
  });
});
