/**
 * Tests the budget that limits how much work one log entry may cause, with the production limits and on real nodes.
 * Every client protocol reports an exceeded budget, and clients split large deletions into batches.
 */

import { expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { sharded } from '../../src/client/sharding/sharded.ts';
import type { StoreClient } from '../../src/client/store-client.ts';
import { BUDGET, BUDGET_MESSAGES } from '../../src/kv/budget.ts';
import { createPut, createTxn } from '../../src/kv/operation.ts';
import { at } from '../../src/lib/assert.ts';
import { createPrefixRange } from '../../src/lib/key-range.ts';
import { listFollowers, startCluster, createStoreClient } from './support.ts';

/**
 * Long keys reach the budget's byte limit with far fewer writes than short keys need to reach its count limit. The keys
 * must not be longer than this: V8 hashes strings of more than 16,383 characters by their length alone, which would
 * make every Map of them slow.
 */
const KEY_BYTES = 16_000;
const KEYS_PER_TXN = 80;
const KEY_COUNT = KEYS_PER_TXN * Math.ceil(BUDGET.bytesChangedMax / KEY_BYTES / KEYS_PER_TXN);

async function fillOverBudget(client: StoreClient): Promise<void> {
  for (let first = 0; first < KEY_COUNT; first += KEYS_PER_TXN) {
    const puts = Array.from({ length: KEYS_PER_TXN }, (_, i) =>
      createPut(`k/${first + i}/`.padEnd(KEY_BYTES, 'x'), ''),
    );
    expect((await client.executeOperation(createTxn([], puts))).kind).toBe('txn');
  }
}

test('a forwarded deletion over the budget is rejected, and clear() deletes in batches', async () => {
  const cluster = await startCluster({ nodes: 2, clientPorts: true });
  const store = createStoreClient(cluster);
  await fillOverBudget(store);
  await store.set('other', '1');
  const { client: address } = at(listFollowers(cluster), 0);
  const body = JSON.stringify({ key: btoa('k/'), range_end: btoa('k0') });
  const response = await fetch(`http://${address}/v3/kv/deleterange`, { method: 'POST', body });
  expect(await response.json()).toMatchObject({
    code: 3,
    message: `etcdserver: ${BUDGET_MESSAGES.tooManyChanges}`,
  });
  const deletion = { kind: 'deleteRange', range: createPrefixRange('k/'), prevKv: false } as const;
  expect(await store.executeOperation(deletion)).toMatchObject({ reason: 'tooManyChanges' });
  const client = await connect(address);
  onTestFinished(() => client.close());
  expect(await client.clear('k/')).toBe(KEY_COUNT);
  expect(await client.getText('other')).toBe('1');
});

test('reset() deletes in batches', async () => {
  const cluster = await startCluster({ nodes: 1 });
  await fillOverBudget(createStoreClient(cluster));
  await cluster.reset();
  expect(await cluster.client().clear('')).toBe(0);
});

test('a sharded client and a direct client both clear a shard in batches, and keep the key that holds its shard number', async () => {
  const stores = (await Promise.all([startCluster({ nodes: 1 }), startCluster({ nodes: 1 })])).map((each) =>
    createStoreClient(each),
  );
  const client = sharded(stores);
  await client.get('a');
  for (const cleaner of [client, at(stores, 0)]) {
    await fillOverBudget(at(stores, 0));
    expect(await cleaner.clear('')).toBe(KEY_COUNT);
  }
  expect(await sharded(stores).get('a')).toBeUndefined();
});
