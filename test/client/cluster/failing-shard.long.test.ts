/** Tests what a sharded client reports while one of its shards is down or full. */

import { expect, test, vi } from 'vitest';
import { LOCK_PREFIX } from '../../../src/client/sharding/reserved-keys.ts';
import { connect, sharded } from '../../../src/index.ts';
import { at } from '../../../src/lib/assert.ts';
import { OxideError } from '../../../src/lib/errors.ts';
import { catchErrorCode, createStoreClient, startCluster } from '../../cluster/support.ts';
import { until } from '../../support/until.ts';
import { closeLater } from '../servers.ts';

/** These keys are spread over both shards. */
const KEYS = Array.from({ length: 12 }, (_, i) => `key/${i}`);

const startShards = () => Promise.all([1, 2].map(() => startCluster({ nodes: 1, clientPorts: true })));

test.each([0, 1])('clear() without shard %d ends as unknown if and only if it has deleted keys', async (i) => {
  const clusters = await startShards();
  const clients = clusters.map((cluster) => cluster.client());
  const store = sharded(clients);
  closeLater(store);
  for (const key of KEYS) await store.set(key, '');

  // This shard fails at once, while the deletion on the other one is still under way.
  await at(clients, i).close();
  expect(await catchErrorCode(store.clear('key/'))).toBe('unknown');
  expect(await at(clients, 1 - i).scan('key/')).toEqual([]);
  expect(await catchErrorCode(store.clear('key/'))).toBe('closed');
});

test('a full shard that cannot finish a transaction is named, with the remedy', async () => {
  const clusters = await startShards();
  const remote = await connect(clusters.map((cluster) => cluster.node(1).client).join('+'));
  const clients = clusters.map((cluster) => createStoreClient(cluster));
  const local = sharded(clients);
  for (const store of [remote, local]) closeLater(store);

  // The transaction is committed, but the request that would release its locks is lost.
  const spies = clients.map((client) => {
    const execute = client.executeOperation.bind(client);
    return vi.spyOn(client, 'executeOperation').mockImplementation((operation) => {
      const isRelease = operation.kind === 'txn' && operation.success[0]?.kind === 'txn';
      return isRelease ? Promise.reject(new OxideError('unavailable', 'Lost')) : execute(operation);
    });
  });
  await local.transaction((tx) => KEYS.forEach((key) => tx.set(key, '')));
  for (const spy of spies) spy.mockRestore();

  const locks = await Promise.all(clients.map((client) => client.scan(LOCK_PREFIX)));
  const i = locks.findIndex(({ length }) => length > 0);
  const node = at(clusters, i).node(1);
  node.setDisk('full');
  await until(async () => (await catchErrorCode(at(clients, i).set('other', ''))) === 'storage_full');

  for (const call of [() => remote.scan('key/'), () => remote.clear('key/')]) {
    const message = await call().then(String, String);
    expect(message).toContain(`The shard at ${node.client} is full`);
    expect(message).toMatch(/`oxide-kv del`.* and then again with all shards/);
    expect(message).not.toContain('still work');
  }
  await expect(local.scan('key/')).rejects.toThrow(`Shard ${i + 1} of 2 is full`);

  node.setDisk('healthy');
  await until(async () => (await catchErrorCode(remote.clear('key/'))) === 'none');
  expect(await remote.scan('key/')).toEqual([]);
});

test('a watch sees the later writes of a client that began while a shard was down', async () => {
  const clusters = await startShards();
  const addresses = clusters.map((cluster) => cluster.node(1).client).join('+');
  await (await connect(addresses)).close();
  await at(clusters, 0).node(1).crash();
  const store = await connect(addresses, { wait: false });
  closeLater(store);
  await at(clusters, 0).node(1).restart();

  const changes = store.watch('key/');
  await Promise.all(KEYS.map((key) => store.set(key, 'first')));
  await Promise.all(KEYS.map((key) => store.set(key, 'second')));

  const firstValues = new Map<string, string>();
  for await (const { key, value } of changes) {
    if (!firstValues.has(String(key))) firstValues.set(String(key), String(value));
    if (firstValues.size === KEYS.length || firstValues.get(String(key)) === 'second') break;
  }
  expect(new Set(firstValues.values())).toEqual(new Set(['first']));
});
