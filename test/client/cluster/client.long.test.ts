/** Tests the client of an in-process cluster with many keys and requests, and reset() with a wiped node. */
import { describe, expect, test } from 'vitest';
import { sharedCluster, startCluster, createStoreClient } from '../../cluster/support.ts';
import { testResetOfWipedNode } from '../../cluster/reset-suite.ts';

const getCluster = sharedCluster({ clientPorts: true });

describe('Cluster.reset()', () => {
  test('deletes all keys and leases, using only a few log entries for 1,000 keys', async () => {
    const cluster = await getCluster();
    const client = createStoreClient(cluster);
    const keys = ['', '\u{10ffff}', ...Array.from({ length: 1000 }, (_, i) => `k${i}`)];
    await Promise.all(keys.map((key) => client.set(key, 'v')));
    await client.executeOperation({ kind: 'leaseGrant', id: 7n, ttlSeconds: 600 });
    const firstWrite = await client.write('index', '1');
    await cluster.reset();
    expect(await client.scan('')).toEqual([]);
    expect(await client.query({ kind: 'leases' })).toMatchObject({ ids: [] });
    expect((await client.write('index', '2')).index).toBeLessThan(firstWrite.index + 10);
  });

  testResetOfWipedNode([['on threads', () => startCluster()]]);
});

describe('Cluster.client()', () => {
  test('matches each of many concurrent requests with its own response', async () => {
    const cluster = await getCluster();
    const client = cluster.client();
    const keys = Array.from({ length: 3000 }, (_, i) => `k${i}`);
    await Promise.all(keys.map((key) => client.set(key, `v-${key}`)));
    const values = await Promise.all(keys.map((key) => client.getText(key)));
    expect(values).toEqual(keys.map((key) => `v-${key}`));
  });
});
