/** What a transaction over shards costs: entries of the logs, rounds until the answer, and the time that a dead client blocks others. */
import { describe, expect, test } from 'vitest';
import type { Attempt } from '../../../src/client/transaction.ts';
import { TwoPhaseCommit } from '../../../src/client/sharding/two-phase.ts';
import { Bench } from './bench.ts';

/** Each request takes this long, so a round of requests that are sent together does. */
const REQUEST_MS = 5;

function benchOf(): Bench {
  return new Bench(2, () => REQUEST_MS);
}

/** A client of its own. Keys are on the shard that they begin with. @param writes after so many it dies */
function client(bench: Bench, name: string, writes?: number): TwoPhaseCommit {
  return new TwoPhaseCommit(new Map(bench.seenBy(writes).entries()), {
    shardOf: ({ start }) => Number(start[0]),
    newName: () => name,
    clock: bench.clock,
  });
}

const write =
  (...keys: readonly string[]) =>
  (tx: Attempt): void =>
    keys.forEach((key) => tx.set(key, 'new'));

describe('a transaction over shards', () => {
  test('that writes on one costs one entry and one round', async () => {
    const bench = benchOf();
    expect(await bench.run(() => client(bench, 'carl').transact(write('0a', '0b')))).toBe(REQUEST_MS);
    expect(bench.entries).toBe(1);
  });

  test('that writes on two costs three entries, and two rounds until its answer', async () => {
    const bench = benchOf();
    const carl = client(bench, 'carl');
    await bench.run(() => carl.transact(write('0a', '1a')));
    // The first one has made the record of the coordinator.
    expect(bench.entries).toBe(4);
    expect(await bench.run(() => carl.transact(write('0a', '0b', '1a', '1b')))).toBe(2 * REQUEST_MS);
    expect(bench.entries).toBe(7);
  });

  test.each(['0a', '1a'])(
    'whose client dies keeps others from %s for 4 s at most, and readers not at all',
    async (key) => {
      const bench = benchOf();
      await bench.run(() => client(bench, 'dora').transact(write('0a', '1a')));
      expect(await bench.run(() => client(bench, 'carl', 2).transact(write('0a', '1a')))).toBe(Infinity);
      const reader = client(bench, 'eve');
      const readMs = await bench.run(() =>
        reader.transact(async (tx) => expect(await tx.getText(key)).toBe('new')),
      );
      // It reads, and asks the record.
      expect(readMs).toBeLessThanOrEqual(2 * REQUEST_MS);
      expect(await bench.run(() => reader.transact(write(key)))).toBeLessThanOrEqual(4000);
    },
  );
});
