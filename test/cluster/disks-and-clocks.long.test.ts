/** Tests disk and clock faults on real nodes. */
import { describe, expect, test } from 'vitest';
import { at } from '../../src/lib/assert.ts';
import { HEALTHY, listDiskAndClockStates, describeDiskFaults } from './hardware-suite.ts';
import { collectEvents, sharedCluster, startCluster, until } from './support.ts';

describeDiskFaults(['memory']);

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
});
