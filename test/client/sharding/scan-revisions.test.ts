/**
 * Tests that a scan of shards shows each transaction as a whole or not at all, with real state machines in virtual
 * time.
 */

import { describe, expect, test } from 'vitest';
import { sleepFor } from '../../../src/client/clock.ts';
import { LOCK_PREFIX, PAUSE_PREFIX } from '../../../src/client/sharding/reserved-keys.ts';
import { TwoPhaseCommit, collectKeyValues } from '../../../src/client/sharding/two-phase.ts';
import type { StoreConnection } from '../../../src/client/transaction.ts';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import { type Operation, type Txn, createRangeQuery, createTxn, isReadOnly } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { at } from '../../../src/lib/assert.ts';
import { toLatin1 } from '../../../src/lib/bytes.ts';
import { OxideError } from '../../../src/lib/errors.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { createLogCommand } from '../../support/requests.ts';
import { SEED, listSeeds } from '../../support/seed.ts';
import { LONG } from '../../support/tags.ts';
import { VirtualShards } from './virtual-shards.ts';

const SHARDS = [0, 1, 2];
const TIMEOUT_MS = 10_000;

/** Changes or rejects the writes of one client. */
type Interceptor = (txn: Txn, shard: number) => Txn | Promise<Txn>;

function createShard() {
  const machine = new StateMachine(new MemoryEngine());
  const apply = (operation: Operation) => {
    const response = machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(operation)));
    return response.kind === 'done' ? response.result : expect.fail(response.kind);
  };
  return {
    run(txn: Txn) {
      const result = isReadOnly(txn) ? machine.query(txn) : apply(txn);
      return result.kind === 'txn' ? result : expect.fail(result.kind);
    },
  };
}

const putsKey = ({ success }: Txn, prefix: string): boolean =>
  success.some((step) => step.kind === 'put' && step.key.startsWith(prefix));

const dieBeforeRelease: Interceptor = (txn) => (txn.success[0]?.kind === 'txn' ? new Promise(() => {}) : txn);

/** Makes shard 0 full. */
const refusePuts: Interceptor = (txn, shard) =>
  shard === 0 && putsKey(txn, '') ? Promise.reject(new OxideError('storage_full', 'Full')) : txn;

/** A key such as `k1a` is on shard 1. */
class Store {
  readonly #shards = SHARDS.map(createShard);
  readonly virtual: VirtualShards;

  constructor(seed = SEED) {
    const random = new Random(seed);
    this.virtual = new VirtualShards(this.#shards, () => random.int(1, 5));
  }

  /** @param delayMs how much longer each request of this client takes */
  createClient(intercept: Interceptor = (txn) => txn, delayMs = 0): TwoPhaseCommit {
    const { clock } = this.virtual;
    const delay = async () => delayMs > 0 && (await sleepFor(clock, delayMs));
    const connections = this.virtual.createConnections().map((connection, shard): StoreConnection => ({
      query: (query) => delay().then(() => connection.query(query)),
      executeOperation: async (txn) => {
        await delay();
        return connection.executeOperation(txn.kind === 'txn' ? await intercept(txn, shard) : txn);
      },
    }));
    return new TwoPhaseCommit(new Map(connections.entries()), { findShard: ({ start }) => Number(start[1]), clock });
  }

  read(shard: number, prefix: string, revision = 0): readonly (readonly [string, string])[] {
    const query = { ...createRangeQuery(createPrefixRange(prefix)), revision };
    const keyValues = collectKeyValues(at(this.#shards, shard).run(createTxn([], [query])));
    return keyValues.map(({ key, value }) => [key, toLatin1(value)]);
  }

  async scan(client: TwoPhaseCommit, shards = SHARDS): Promise<ReadonlyMap<string, string>> {
    const revisions = await client.scanRevisions.choose(shards, createPrefixRange('k'), TIMEOUT_MS);
    return new Map(shards.flatMap((shard, i) => this.read(shard, 'k', at(revisions, i))));
  }

  /** Runs `work`, while each of `loops` is repeated without a rest. */
  async runBeside(loops: readonly (() => Promise<unknown>)[], work: () => Promise<unknown>): Promise<void> {
    const state = { isDone: false };
    const repeat = async (loop: () => Promise<unknown>): Promise<void> => {
      while (!state.isDone) await loop();
    };
    const run = () => Promise.all([...loops.map(repeat), work().finally(() => (state.isDone = true))]);
    expect(await this.virtual.run(run)).toBeLessThan(Infinity);
  }
}

/** Sets all its keys to the number of its transactions. */
function createWriter(client: TwoPhaseCommit, ...keys: readonly string[]) {
  const writer = {
    keys,
    count: 0,
    write: async (): Promise<void> => {
      await client.transact((tx) => keys.forEach((key) => tx.set(key, String(writer.count + 1))));
      writer.count += 1;
    },
  };
  return writer;
}

/** Scans several times, and expects each writer's keys to have one value, which is no older than the scan. */
async function expectWholeScans(
  writers: readonly ReturnType<typeof createWriter>[],
  scan: () => Promise<ReadonlyMap<string, string>>,
  { shards = SHARDS, seed = SEED } = {},
): Promise<void> {
  for (let i = 0; i < 8; i++) {
    const countsBefore = writers.map(({ count }) => count);
    const found = await scan();
    for (const [w, { keys }] of writers.entries()) {
      const values = keys.filter((key) => shards.includes(Number(key[1]))).map((key) => Number(found.get(key) ?? 0));
      expect(new Set(values).size, `seed ${seed}: ${values.join()}`).toBe(1);
      expect(values[0], `seed ${seed}`).toBeGreaterThanOrEqual(at(countsBefore, w));
    }
  }
}

describe.each([
  ['all shards', SHARDS],
  ['one shard', [1]],
])('a scan of %s', (_, shards) => {
  test.each([0, 10])(
    'is whole beside busy writers and readers, if its link takes %d ms more',
    LONG,
    async (delayMs) => {
      for (const seed of listSeeds(3)) {
        const store = new Store(seed);
        const writers = [
          createWriter(store.createClient(), 'k0a', 'k1a', 'k1b', 'k2a'),
          createWriter(store.createClient(), 'k0c', 'k1c', 'k1d'),
          createWriter(store.createClient(), 'k1e', 'k2e'),
        ];
        // This reader applies a single lock of a transaction that has two on its shard.
        const reader = store.createClient();
        const read = () => reader.transact((tx) => tx.get('k1a'));

        let pauseCount = 0;
        const scanner = store.createClient((txn) => {
          if (putsKey(txn, PAUSE_PREFIX)) pauseCount += 1;
          return txn;
        }, delayMs);
        const scan = () => store.scan(scanner, shards);
        const loops = [read, ...writers.map(({ write }) => write)];
        await store.runBeside(loops, () => expectWholeScans(writers, scan, { shards, seed }));

        expect(pauseCount > 0).toBe(shards.length > 1);
        expect(SHARDS.flatMap((shard) => store.read(shard, PAUSE_PREFIX))).toEqual([]);
      }
    },
  );

  test('of an idle store only applies the locks of a dead client, and then writes nothing', async () => {
    const store = new Store();
    await store.virtual.run(createWriter(store.createClient(dieBeforeRelease), 'k0a', 'k1a').write);
    expect(store.read(1, LOCK_PREFIX)).toHaveLength(1);

    const entryCount = store.virtual.entryCount;
    for (let i = 0; i < 2; i++) {
      await store.runBeside([], async () =>
        expect((await store.scan(store.createClient(), shards)).get('k1a')).toBe('1'),
      );
      expect(store.virtual.entryCount).toBe(entryCount + 1);
    }
  });
});

test('a scan of one shard reads again if a reader has just applied one of two locks', async () => {
  const store = new Store();
  await store.virtual.run(createWriter(store.createClient(dieBeforeRelease), 'k0a', 'k1a').write);

  // While the scan applies the first transaction, a second one commits and is applied in part.
  let interruption: Promise<unknown> | undefined;
  const scanner = store.createClient(async (txn) => {
    interruption ??= createWriter(store.createClient(dieBeforeRelease), 'k0b', 'k1b', 'k1c')
      .write()
      .then(() => store.createClient().transact((tx) => tx.get('k1b')));
    await interruption;
    return txn;
  });
  await store.runBeside([], async () =>
    expect([...(await store.scan(scanner, [1])).keys()]).toEqual(['k1a', 'k1b', 'k1c']),
  );
});

test('a scan of one shard gives up if it always finds a transaction applied in part', async () => {
  const store = new Store();
  let count = 0;
  const applyInPart = async (): Promise<void> => {
    count += 1;
    await createWriter(store.createClient(dieBeforeRelease), `k0a${count}`, `k1a${count}`, `k1b${count}`).write();
    await store.createClient().transact((tx) => tx.get(`k1a${count}`));
  };
  await store.virtual.run(applyInPart);

  const scanner = store.createClient((txn) => applyInPart().then(() => txn), 500);
  await store.runBeside([], () => expect(store.scan(scanner, [1])).rejects.toThrow('stop some writers'));
});

test('a scan notices a decision that falls between its reads of two shards', async () => {
  const store = new Store();
  const { clock } = store.virtual;
  await store.virtual.run(createWriter(store.createClient(dieBeforeRelease), 'k0a', 'k1a').write);

  // The scan finds the lock on shard 2 undecided. The decision reaches shard 1 while the scan is still busy there.
  const lateWriter = store.createClient(async (txn, shard) => {
    if (putsKey(txn, 'k1b')) await sleepFor(clock, 100);
    return dieBeforeRelease(txn, shard);
  });
  const scanner = store.createClient((txn) => sleepFor(clock, 200).then(() => txn));
  const scan = async (): Promise<void> => {
    await sleepFor(clock, 50);
    expect([...(await store.scan(scanner)).keys()]).toEqual(['k0a', 'k1a', 'k1b', 'k2b']);
  };
  await store.runBeside([], () => Promise.all([createWriter(lateWriter, 'k1b', 'k2b').write(), scan()]));
});

describe('a pause', () => {
  test('lets a writer through, however many clients scan', async () => {
    const store = new Store();
    const writer = createWriter(store.createClient(), 'k0a', 'k1a');
    // The revisions keep moving even while the transactions are held back.
    const otherWriter = createWriter(store.createClient(), 'k2b');
    const scans = Array.from({ length: 8 }, () => store.createClient()).map((client) => () => store.scan(client));
    await store.runBeside([otherWriter.write, ...scans], async () => {
      for (let i = 0; i < 10; i++) await writer.write();
    });
    expect(writer.count).toBe(10);
  });

  test('whose client dies blocks a transaction for at most 4 s', async () => {
    const store = new Store();
    const writer = createWriter(store.createClient(), 'k0a', 'k1a');
    let onDeath: (() => void) | undefined;
    const death = new Promise<void>((resolve) => (onDeath = resolve));
    const scanner = store.createClient((txn) => {
      if (txn.success.at(-1)?.kind !== 'deleteRange') return txn;
      onDeath?.();
      return new Promise(() => {});
    });
    const otherWriter = createWriter(store.createClient(), 'k2b');
    await store.runBeside([otherWriter.write], () => Promise.race([death, store.scan(scanner)]));

    expect(store.read(0, PAUSE_PREFIX)).toHaveLength(1);
    expect(await store.virtual.run(writer.write)).toBeLessThanOrEqual(4000);
  });

  test('that a writer has deleted is not trusted', async () => {
    const store = new Store();
    const { write } = createWriter(store.createClient(), 'k0a', 'k1a');
    const slowWrite = () => write().then(() => sleepFor(store.virtual.clock, 500));
    const scanner = store.createClient(undefined, 2000);
    await store.runBeside([slowWrite], () => expect(store.scan(scanner)).rejects.toThrow('this client is too slow'));
  });

  test('that an older client ignores makes the scan fail', LONG, async () => {
    const store = new Store();
    const olderClient = store.createClient((txn) => ({
      ...txn,
      compares: txn.compares.filter(({ range }) => range.start !== PAUSE_PREFIX),
    }));
    const { write } = createWriter(olderClient, 'k0a', 'k1a');
    const scanner = store.createClient(undefined, 100);
    await store.runBeside([write], () => expect(store.scan(scanner)).rejects.toThrow('upgrade or stop that client'));
  });

  describe('that a full shard refuses', () => {
    test('is not needed while that shard stands still', async () => {
      const store = new Store();
      const writer = createWriter(store.createClient(), 'k1a', 'k2a');
      const scanner = store.createClient(refusePuts);
      await store.runBeside([writer.write], () => expectWholeScans([writer], () => store.scan(scanner)));
    });

    test('makes the scan fail if that shard moves on, as when it has room again', LONG, async () => {
      const store = new Store();
      const { write } = createWriter(store.createClient(), 'k0a', 'k1a');
      const scanner = store.createClient(refusePuts, 100);
      await store.runBeside([write], () => expect(store.scan(scanner)).rejects.toThrow('a shard is too full'));
      expect(store.read(1, PAUSE_PREFIX)).toEqual([]);
    });
  });
});
