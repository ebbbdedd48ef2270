/**
 * Tests the costs of a sharded transaction: the number of log entries, the number of round trips, and how long a dead
 * client blocks other clients.
 */

import { describe, expect, test } from 'vitest';
import { sleepFor } from '../../../src/client/clock.ts';
import { TwoPhaseCommit } from '../../../src/client/sharding/two-phase.ts';
import type { TransactionAttempt } from '../../../src/client/transaction.ts';
import { createPut, createTxn } from '../../../src/kv/operation.ts';
import { Random } from '../../../src/lib/random.ts';
import { VirtualShards } from './virtual-shards.ts';

/** The latency of each request, and therefore also of a batch of parallel requests. */
const REQUEST_MS = 5;

function createShards(): VirtualShards {
  return new VirtualShards(2, () => REQUEST_MS);
}

/**
 * Creates a client that uses the first digit of a key as its shard number. The client dies after `writesBeforeDeath`
 * writes.
 */
function createClient(shards: VirtualShards, name: string, writesBeforeDeath?: number): TwoPhaseCommit {
  return new TwoPhaseCommit(new Map(shards.createConnections(writesBeforeDeath).entries()), {
    findShard: ({ start }) => Number(start[0]),
    generateCoordinatorName: () => name,
    clock: shards.clock,
  });
}

const writeKeys =
  (...keys: readonly string[]) =>
  (tx: TransactionAttempt): void =>
    keys.forEach((key) => tx.set(key, 'new'));

describe('a transaction over shards', () => {
  test('that writes to one shard costs one log entry and one round trip', async () => {
    const shards = createShards();
    expect(await shards.run(() => createClient(shards, 'carl').transact(writeKeys('0a', '0b')))).toBe(REQUEST_MS);
    expect(shards.entryCount).toBe(1);
  });

  test('that writes to two shards costs three log entries, and returns after two round trips', async () => {
    const shards = createShards();
    const carl = createClient(shards, 'carl');
    await shards.run(() => carl.transact(writeKeys('0a', '1a')));
    // The first transaction costs one more entry, because it also creates the coordinator's record.
    expect(shards.entryCount).toBe(4);
    expect(await shards.run(() => carl.transact(writeKeys('0a', '0b', '1a', '1b')))).toBe(2 * REQUEST_MS);
    expect(shards.entryCount).toBe(7);
  });

  test.each(['0a', '1a'])(
    'whose client dies blocks other writers of %s for at most 4 s, and does not block readers',
    async (key) => {
      const shards = createShards();
      await shards.run(() => createClient(shards, 'dora').transact(writeKeys('0a', '1a')));
      expect(await shards.run(() => createClient(shards, 'carl', 2).transact(writeKeys('0a', '1a')))).toBe(Infinity);
      const reader = createClient(shards, 'eve');
      const readMs = await shards.run(() => reader.transact(async (tx) => expect(await tx.getText(key)).toBe('new')));
      // The reader reads the key, and then the coordinator's record.
      expect(readMs).toBeLessThanOrEqual(2 * REQUEST_MS);
      expect(await shards.run(() => reader.transact(writeKeys(key)))).toBeLessThanOrEqual(4000);
    },
  );
});

describe('a lock that its client rolls back', () => {
  test('delays a write only until then', async () => {
    const shards = createShards();
    const [ann, bob] = [createClient(shards, 'ann'), createClient(shards, 'bob')];
    const [home] = shards.createConnections();
    let bobsWrite: Promise<unknown> | undefined;

    // Ann locks 1a, and then fails at the home shard, where 0a has changed. Her second attempt writes nothing.
    const transfer = async (tx: TransactionAttempt): Promise<void> => {
      if ((await tx.get('0a')) !== undefined) return;
      await home?.executeOperation(createTxn([], [createPut('0a', 'changed')]));
      writeKeys('0a', '1a')(tx);
      bobsWrite = sleepFor(shards.clock, 1.5 * REQUEST_MS).then(() => bob.transact(writeKeys('1a')));
    };
    const elapsedMs = await shards.run(async () => {
      await ann.transact(transfer);
      await bobsWrite;
    });

    // These are the change of 0a, Ann's record, lock, decision and rollback, and Bob's two attempts.
    expect(shards.entryCount).toBe(7);
    expect(elapsedMs).toBeLessThan(20 * REQUEST_MS);
  });

  test.each([1, 2, 3, 4, 5])('stalls none of three writers on three shards (seed %i)', async (seed) => {
    const random = new Random(seed);
    const shards = new VirtualShards(3, () => random.int(1, REQUEST_MS));
    const write = (name: string) => createClient(shards, name).transact(writeKeys('0a', '1a', '2a'));
    expect(await shards.run(() => Promise.all(['ann', 'bob', 'carl'].map(write)))).toBeLessThan(1000);
  });
});
