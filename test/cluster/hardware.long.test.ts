/** Tests disk faults with the LSM engine and across restarts, and the timers of a fast clock. */
import { describe, expect, test } from 'vitest';
import { awaitConvergence, sharedCluster, startCluster, getStatus, until } from './support.ts';
import { HEALTHY, listDiskAndClockStates, describeDiskFaults } from './hardware-suite.ts';

describeDiskFaults(['lsm']);

describe.each(['memory', 'lsm'] as const)('with the %s engine', (engine) => {
  const getCluster = sharedCluster({ engine });

  test('injected faults survive a crash, and reset() clears them', async () => {
    const cluster = await getCluster();
    const node = cluster.node(1);
    node.setDisk('full');
    node.setClock('losing');
    await node.crash();
    await node.restart();
    const { index } = await cluster.client().write('color', 'blue');
    await until('the disk is still full', () => getStatus(cluster, 1)?.storage === 'full');
    expect(getStatus(cluster, 1)?.raft.durable).toBeLessThan(index);
    expect(listDiskAndClockStates(cluster)[0]).toEqual({ disk: 'full', clock: 'losing' });
    cluster.node(2).setDisk('failing');
    cluster.node(3).setDisk('slow');
    await cluster.reset();
    expect(listDiskAndClockStates(cluster)).toEqual([HEALTHY, HEALTHY, HEALTHY]);
    await cluster.client().set('color', 'red');
    await awaitConvergence(cluster);
  });
});

test('a disk error during startup makes that start fail, but the next start succeeds', async () => {
  const cluster = await startCluster({ nodes: 1 });
  const [node, client] = [cluster.node(1), cluster.client()];
  await client.set('color', 'red');
  await node.crash();
  node.setDisk('failing');
  await expect(node.restart()).rejects.toThrow('EIO');
  await node.restart();
  expect(await client.getText('color')).toBe('red');
});

describe('clocks', () => {
  test('a fast clock shortens timers that are already set', async () => {
    // With a normal clock, this key would outlive the test.
    const cluster = await startCluster({ nodes: 1 });
    const client = cluster.client();
    await client.set('color', 'red', { ttlMs: 21_000 });
    cluster.node(1).setClock('fast');
    await until('the key expires', async () => (await client.getText('color')) === undefined);
  });
});
