/** Tests that a watch keeps no value that it has delivered. */

import { expect, test } from 'vitest';
import { startCluster } from '../../cluster/support.ts';
import { collectGarbage } from '../../support/garbage.ts';

const KEY_COUNT = 60;
const VALUE_BYTES = 1_000_000;

/** Buffers are counted for this thread only, so the copies in the node's thread do not matter. */
function measureBufferBytes(): number {
  collectGarbage();
  return process.memoryUsage().external;
}

test('a watch frees each initial value once it has delivered it', async () => {
  const client = (await startCluster({ nodes: 1 })).client();
  for (let i = 0; i < KEY_COUNT; i++) await client.set(`file/${i}`, Buffer.alloc(VALUE_BYTES));

  const changes = client.watch('file/', { after: 0 })[Symbol.asyncIterator]();
  await changes.next();
  const loadedBytes = measureBufferBytes();
  const countFreedValues = (): number => (loadedBytes - measureBufferBytes()) / VALUE_BYTES;

  for (let i = 0; i < 30; i++) await changes.next();
  await expect.poll(countFreedValues).toBeGreaterThan(25);

  await client.set('file/new', '');
  while (String((await changes.next()).value?.key) !== 'file/new');
  await expect.poll(countFreedValues).toBeGreaterThan(KEY_COUNT - 5);
});
