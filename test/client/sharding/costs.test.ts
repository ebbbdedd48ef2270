/**
 * Tests the costs of a sharded transaction: log entries, round trips until the response, and how long a dead client blocks
 * others.
 */
import { describe, expect, test } from 'vitest';
import type { TransactionAttempt } from '../../../src/client/transaction.ts';
import { TwoPhaseCommit } from '../../../src/client/sharding/two-phase.ts';
import { VirtualShards } from './bench.ts';

/** Each request takes this long, and so does a round of parallel requests. */
const REQUEST_MS = 5;

function createBench(): VirtualShards {
  return new VirtualShards(2, () => REQUEST_MS);
}

/** Creates a client that puts each key on the shard that its first character names. It dies after `writes` writes. */
function client(bench: VirtualShards, name: string, writes?: number): TwoPhaseCommit {
  return new TwoPhaseCommit(new Map(bench.createHosts(writes).entries()), {
    findShard: ({ start }) => Number(start[0]),
    generateName: () => name,
    clock: bench.clock,
  });
}

const write =
  (...keys: readonly string[]) =>
  (tx: TransactionAttempt): void =>
    keys.forEach((key) => tx.set(key, 'new'));

describe('a transaction over shards', () => {
  test('that writes to one shard costs one log entry and one round trip', async () => {
    const bench = createBench();
    expect(await bench.run(() => client(bench, 'carl').transact(write('0a', '0b')))).toBe(REQUEST_MS);
    expect(bench.entries).toBe(1);
  });

  test('that writes to two shards costs three log entries, and two round trips until its response', async () => {
    const bench = createBench();
    const carl = client(bench, 'carl');
    await bench.run(() => carl.transact(write('0a', '1a')));
    // The first transaction has also created the coordinator's record.
    expect(bench.entries).toBe(4);
    expect(await bench.run(() => carl.transact(write('0a', '0b', '1a', '1b')))).toBe(2 * REQUEST_MS);
    expect(bench.entries).toBe(7);
  });

  test.each(['0a', '1a'])(
    'whose client dies keeps others from %s for at most 4 s, and does not block readers',
    async (key) => {
      const bench = createBench();
      await bench.run(() => client(bench, 'dora').transact(write('0a', '1a')));
      expect(await bench.run(() => client(bench, 'carl', 2).transact(write('0a', '1a')))).toBe(Infinity);
      const reader = client(bench, 'eve');
      const readMs = await bench.run(() =>
        reader.transact(async (tx) => expect(await tx.getText(key)).toBe('new')),
      );
      // The reader reads the key, and then the coordinator's record.
      expect(readMs).toBeLessThanOrEqual(2 * REQUEST_MS);
      expect(await bench.run(() => reader.transact(write(key)))).toBeLessThanOrEqual(4000);
    },
  );
});
