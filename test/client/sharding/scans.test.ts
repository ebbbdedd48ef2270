/** Tests that the scans of a transaction on shards are from one moment, in orders that a real cluster rarely produces. */

import { expect, test } from 'vitest';
import { TwoPhaseCommit } from '../../../src/client/sharding/two-phase.ts';
import type { StoreConnection } from '../../../src/client/transaction.ts';
import { at } from '../../../src/lib/assert.ts';
import { VirtualShards } from './virtual-shards.ts';

test('two scans of one prefix agree, even if the response to the earlier one arrives last', async () => {
  const shards = new VirtualShards(1, () => 1);
  const connection = at(shards.createConnections(), 0);
  const createClient = (shard: StoreConnection): TwoPhaseCommit =>
    new TwoPhaseCommit(new Map([[0, shard]]), { findShard: () => 0, clock: shards.clock });

  // The first response is held back while a key is created and a second scan finds it.
  let beforeResponse: (() => Promise<void>) | undefined;
  const reader = createClient({
    ...connection,
    query: async (query) => {
      const delay = beforeResponse;
      beforeResponse = undefined;
      const result = await connection.query(query);
      await delay?.();
      return result;
    },
  });

  let counts: readonly number[] = [];
  await shards.run(() =>
    reader.transact(async (tx) => {
      let secondCount = 0;
      beforeResponse = async () => {
        if (counts.length === 0) await createClient(connection).transact((writer) => writer.set('item/1', ''));
        secondCount = (await tx.scan('item/')).length;
      };
      counts = [(await tx.scan('item/')).length, secondCount];
    }),
  );
  expect(counts).toEqual([1, 1]);
});
