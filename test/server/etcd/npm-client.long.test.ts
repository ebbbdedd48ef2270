/** Runs `etcd3`, a third-party client from npm, against a real cluster. */

import { beforeAll, expect, onTestFinished, test } from 'vitest';
import type { ClusterNode } from '../../../src/cluster/api.ts';
import { sharedCluster } from '../../cluster/support.ts';
import { type Etcd3, loadEtcd3 } from '../../live/programs/npm-clients.ts';
import { until } from '../../support/until.ts';

// If a busy machine caused an election, the client might repeat a transaction that has already taken a lock.
const getCluster = sharedCluster({ clientPorts: true, electionMs: 1000 });

// The first run installs the package.
beforeAll(() => void loadEtcd3(), 300_000);

/** Opens a client that is closed when the test ends. */
function connectTo(nodes: readonly ClusterNode[]): Etcd3 {
  const Client = loadEtcd3();
  const client = new Client({ hosts: nodes.map((node) => node.client) });
  onTestFinished(() => client.close());
  return client;
}

test('under a constant load of puts, a lease with keep-alive outlasts its TTL, and one without expires', async () => {
  const cluster = await getCluster();
  const client = connectTo(cluster.nodes);
  const lease = client.lease(5);
  await lease.put('session').value('ann');
  // This lease is granted later and lasts longer, so its end shows that the TTL of the first lease has passed.
  await client.lease(6, { autoKeepAlive: false }).put('witness').value('');

  await until('the witness has expired', async () => {
    await Promise.all(Array.from({ length: 50 }, (_, i) => lease.put(`load/${i}`).value('v')));
    return (await client.get('witness').string()) === null;
  });
  expect(await client.get('session').string()).toBe('ann');

  await lease.revoke();
  expect(await client.getAll().prefix('').keys()).toEqual([]);
});

test('a lock has one holder until it is released', async () => {
  const cluster = await getCluster();
  const client = connectTo(cluster.nodes);
  const acquire = () => client.lock('job').ttl(60).acquire();

  const firstLock = await acquire();
  await expect(acquire()).rejects.toThrow('Failed to acquire a lock');
  await firstLock.release();
  const secondLock = await acquire();
  await secondLock.release();
});

test('the client finds its writes after a crash of the leader', async () => {
  const cluster = await getCluster();
  const client = connectTo(cluster.nodes);
  await client.put('color').value('red');

  await (await cluster.leader()).crash();
  // This write ends when the other nodes have elected a leader.
  await cluster.client().set('other', '');
  expect(await client.get('color').string()).toBe('red');
  await client.put('color').value('blue');
  expect(await client.get('color').string()).toBe('blue');
});

test('a watch at a follower continues after the leader is cut off', async () => {
  const cluster = await getCluster();
  const leader = await cluster.leader();
  const client = connectTo(cluster.nodes.filter(({ id }) => id !== leader.id));
  const watcher = await client.watch().prefix('color/').create();
  const watchedKeys: string[] = [];
  watcher.on('put', ({ key }) => void watchedKeys.push(key.toString()));
  await client.put('color/red').value('');

  cluster.isolate(leader.id);
  await until('another node leads', () => ![0, leader.id].includes(cluster.view().leader));
  await client.put('color/green').value('');
  await expect.poll(() => watchedKeys).toEqual(['color/red', 'color/green']);
  await watcher.cancel();
});
