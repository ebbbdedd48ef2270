/** Tests disk and clock faults on real nodes. */

import { describe, expect, test } from 'vitest';
import type { Cluster } from '../../src/cluster/cluster.ts';
import { at } from '../../src/lib/assert.ts';
import { until } from '../support/until.ts';
import {
  awaitConvergence,
  catchErrorCode,
  collectEvents,
  getStatus,
  listFollowers,
  sharedCluster,
  startCluster,
} from './support.ts';

const HEALTHY = { disk: 'healthy', clock: 'normal' };

function listDiskAndClockStates(cluster: Cluster): readonly unknown[] {
  return cluster.view().nodes.map((node) => node.hardware);
}

describe.each(['memory', 'lsm'] as const)('with the %s engine', (engine) => {
  const getCluster = sharedCluster({ engine });

  test('a follower with a full disk stores nothing, and catches up once it has free space again', async () => {
    const cluster = await getCluster();
    const node = at(listFollowers(cluster), 0);
    node.setDisk('full');
    const { index } = await cluster.client().write('color', 'red');
    await until('the disk is full', () => getStatus(cluster, node.id)?.storage === 'full');
    expect(getStatus(cluster, node.id)?.raft.durable).toBeLessThan(index);
    node.setDisk('healthy');
    await until('the follower has applied the write', () => (getStatus(cluster, node.id)?.raft.applied ?? 0) >= index);
    await until('the follower has free space', () => getStatus(cluster, node.id)?.storage === 'ok');
  });

  test('a cluster whose disks are all full acknowledges no write, but serves reads', async () => {
    const cluster = await getCluster();
    const client = cluster.client();
    await client.set('color', 'red');
    for (const node of cluster.nodes) node.setDisk('full');
    expect(await catchErrorCode(cluster.client({ timeoutMs: 300 }).set('size', 'big'))).not.toBe('none');
    expect(await client.getText('color')).toBe('red');
    for (const node of cluster.nodes) node.setDisk('healthy');
    await until('writes work', async () => (await catchErrorCode(client.set('color', 'blue'))) === 'none');
  });

  test('a node stops when its disk fails, and has every acknowledged write after a restart', async () => {
    const cluster = await getCluster();
    const client = cluster.client();
    await client.set('color', 'red');
    const leader = await cluster.leader();
    leader.setDisk('failing');
    await client.set('size', 'big');
    await until('the old leader has stopped', () => getStatus(cluster, leader.id)?.storage === 'failed');
    expect(listDiskAndClockStates(cluster)).toEqual([HEALTHY, HEALTHY, HEALTHY]);
    await leader.restart();
    await awaitConvergence(cluster);
    await cluster.transferLeader(leader.id);
    expect([await client.getText('color'), await client.getText('size')]).toEqual(['red', 'big']);
  });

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

test('a slow disk delays the acknowledgement', async () => {
  const cluster = await startCluster({ nodes: 1 });
  const client = cluster.client();
  await client.set('color', 'red');
  cluster.node(1).setDisk('slow');
  const startMs = performance.now();
  await client.set('color', 'blue');
  // Only a lower bound is checked, because an upper bound would depend on the machine's speed.
  expect(performance.now() - startMs).toBeGreaterThan(100);
});

describe('clocks', () => {
  const getCluster = sharedCluster();

  test('a leader with a slow clock is replaced, and its events are still timestamped with the real time', async () => {
    const cluster = await getCluster();
    const leader = await cluster.leader();
    const events = collectEvents(cluster);
    leader.setClock('slow');
    const listEventsSinceFault = (): typeof events =>
      events.slice(events.findLastIndex(({ kind }) => kind === 'clock'));
    await until('another node leads', () => ![0, leader.id].includes(cluster.view().leader));
    await until('the old leader steps down', () =>
      listEventsSinceFault().some(({ node, kind }) => node === leader.id && kind === 'role'),
    );
    const leaderRoleEvent = listEventsSinceFault().find(({ node, kind }) => node === leader.id && kind === 'role');
    const peerRoleEvent = listEventsSinceFault().find(({ node, kind }) => node !== leader.id && kind === 'role');
    expect(leaderRoleEvent?.atMs).toBeGreaterThan(peerRoleEvent?.atMs ?? Infinity);
    expect(at(listEventsSinceFault(), 0)).toMatchObject({ node: leader.id, kind: 'clock' });
  });

  test('invalid disk and clock states are rejected, and change nothing', async () => {
    const cluster = await getCluster();
    // @ts-expect-error -- JavaScript can pass anything
    expect(() => cluster.node(1).setDisk('fast')).toThrow('"healthy", "slow", "full" or "failing"');
    // @ts-expect-error -- JavaScript can pass anything
    expect(() => cluster.node(1).setClock(10)).toThrow('"normal"');
    expect(listDiskAndClockStates(cluster)).toEqual([HEALTHY, HEALTHY, HEALTHY]);
  });

  test('a fast clock shortens timers that are already set', async () => {
    // With a normal clock, this key would outlive the test.
    const cluster = await startCluster({ nodes: 1 });
    const client = cluster.client();
    await client.set('color', 'red', { ttlMs: 21_000 });
    cluster.node(1).setClock('fast');
    await until('the key expires', async () => (await client.getText('color')) === undefined);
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
