/** Tests that the place of a waiter never outlives the waiter, and what waiting for a lock costs. */

import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { type Clock, SYSTEM_CLOCK, sleepFor } from '../../../src/client/clock.ts';
import { LOCK_QUEUE_PREFIX } from '../../../src/client/sharding/reserved-keys.ts';
import { StoreClient } from '../../../src/client/store-client.ts';
import { Cluster, type ClusterClient, OxideError, sharded } from '../../../src/index.ts';
import type { Operation } from '../../../src/kv/operation.ts';
import { WorkMeter } from '../../../src/kv/work-meter.ts';
import { assert, at } from '../../../src/lib/assert.ts';
import { listTransportsWithProxy } from '../../support/transports.ts';
import { runInVirtualTime } from './virtual-fixture.ts';

const LONG_TTL_MS = 600_000;
const FAULTS = ['deletion fails', 'deletion hangs', 'creation ends unknown', 'creation arrives late'] as const;
type Fault = (typeof FAULTS)[number];

/** The queue of one lock, whose waiters all belong to one client. */
class Queue {
  readonly #client: ClusterClient;
  readonly #clusters: readonly ClusterClient[];
  readonly #clock: Clock;
  readonly #calls: Promise<unknown>[] = [];
  readonly #served: number[] = [];
  #release: () => void = () => {};
  ttlMs = LONG_TTL_MS;

  /** @param clusters the clients through which `client` reaches each of its clusters */
  constructor(client: ClusterClient, clock: Clock, clusters: readonly ClusterClient[] = [client]) {
    this.#client = client;
    this.#clock = clock;
    this.#clusters = clusters;
  }

  hold(): Promise<void> {
    const released = new Promise<void>((resolve) => (this.#release = resolve));
    return new Promise((resolve) => {
      const hold = (): Promise<void> => {
        resolve();
        return released;
      };
      this.#calls.push(this.#client.lock('job', hold, { ttlMs: LONG_TTL_MS }));
    });
  }

  /** Lists the revisions that created the places, oldest first. */
  async listPlaces(): Promise<readonly number[]> {
    const scans = this.#clusters.map((each) => each.scan(LOCK_QUEUE_PREFIX));
    return (await Promise.all(scans))
      .flat()
      .map(({ created }) => created)
      .toSorted((a, b) => a - b);
  }

  async waitForLength(length: number): Promise<void> {
    while ((await this.listPlaces()).length !== length) await sleepFor(this.#clock, 50);
  }

  async addWaiters(count: number): Promise<void> {
    const { length } = await this.listPlaces();
    for (let i = 0; i < count; i++) {
      const position = this.#calls.length;
      this.#calls.push(this.#client.lock('job', () => this.#served.push(position), { ttlMs: this.ttlMs }));
      // The simulated network reorders concurrent requests.
      await sleepFor(this.#clock, 30);
    }
    await this.waitForLength(length + count);
  }

  /** Adds a waiter that leaves, and whose place stays behind because of `fault`. */
  async abandonPlace(fault: Fault): Promise<void> {
    const { length } = await this.listPlaces();
    const controller = new AbortController();
    let deliverCreation: (() => Promise<unknown>) | undefined;

    for (const store of this.#clusters) {
      assert(store instanceof StoreClient, 'Expected the client of one cluster');
      const execute = store.executeOperation.bind(store);
      vi.spyOn(store, 'executeOperation').mockImplementation(async (operation, options) => {
        if (operation.kind === 'deleteRange' && fault !== 'creation arrives late') {
          if (fault === 'deletion hangs') await sleepFor(this.#clock, 20_000);
          throw new OxideError('unavailable', 'The deletion was dropped');
        }
        const losesResponse = fault.startsWith('creation') && isCreation(operation) && !controller.signal.aborted;
        if (!losesResponse) return execute(operation, options);

        if (fault === 'creation arrives late') deliverCreation = () => execute(operation);
        else await execute(operation);
        controller.abort();
        throw new OxideError('unknown', 'The response was lost');
      });
    }

    const call = this.#client.lock('job', () => undefined, { ttlMs: this.ttlMs, signal: controller.signal });
    if (fault.startsWith('deletion')) {
      await this.waitForLength(length + 1);
      controller.abort();
    }
    await expect(call).rejects.toThrow('aborted');
    if (deliverCreation !== undefined) await sleepFor(this.#clock, 200).then(deliverCreation);
    await this.waitForLength(length + 1);
  }

  /** Releases the lock, and checks that all waiters get it in order. */
  async drain(): Promise<void> {
    this.#release();
    await Promise.all(this.#calls);
    expect(this.#served).toEqual(this.#calls.slice(1).map((_, i) => i + 1));
  }
}

function isCreation(operation: Operation): boolean {
  const compare = operation.kind === 'txn' ? operation.compares[0] : undefined;
  return compare?.operand === 0 && compare.range.start.startsWith(LOCK_QUEUE_PREFIX);
}

describe.each([
  { ttlMs: LONG_TTL_MS, boundMs: 9000 },
  { ttlMs: 2500, boundMs: 2500 },
])('with a ttlMs of $ttlMs, an abandoned place expires in time and the others stay', ({ ttlMs, boundMs }) => {
  test.each(FAULTS)('if its %s', async (fault) => {
    await runInVirtualTime(1, async (cluster) => {
      const queue = new Queue(cluster.client(), cluster.time);
      queue.ttlMs = ttlMs;
      await queue.hold();
      await queue.addWaiters(40);
      await queue.abandonPlace(fault);
      await queue.addWaiters(1);
      const livePlaces = (await queue.listPlaces()).toSpliced(40, 1);

      await sleepFor(cluster.time, boundMs + 200);
      expect(await queue.listPlaces()).toEqual(livePlaces);
      await sleepFor(cluster.time, 2 * boundMs);
      expect(await queue.listPlaces()).toEqual(livePlaces);
      await queue.drain();
    });
  });
});

/** Measures the log entries of 12 s of waiting, and the versions that the store then visits for each handover. */
async function measureCosts(waiterCount: number): Promise<{ entries: number; workPerHandover: number }> {
  const costs = { entries: 0, workPerHandover: 0 };
  await runInVirtualTime(1, async (cluster) => {
    const client = cluster.client();
    const queue = new Queue(client, cluster.time);
    await queue.hold();
    await queue.addWaiters(waiterCount);

    const { index } = await client.write('probe', '');
    await sleepFor(cluster.time, 12_000);
    costs.entries = (await client.write('probe', '')).index - index;

    const addWork = vi.spyOn(WorkMeter.prototype, 'add');
    await queue.drain();
    costs.workPerHandover = addWork.mock.calls.reduce((sum, [work]) => sum + work, 0) / waiterCount;
    addWork.mockRestore();
  });
  return costs;
}

test('neither waiting nor a handover costs more with a longer queue', async () => {
  const short = await measureCosts(10);
  const long = await measureCosts(80);
  expect.soft(long.entries).toBeLessThanOrEqual(short.entries + 2);
  expect(long.workPerHandover).toBeLessThan(1.25 * short.workPerHandover);
});

async function expectExpiry(client: ClusterClient, stores: readonly ClusterClient[]): Promise<void> {
  onTestFinished(() => client.close());
  const queue = new Queue(client, SYSTEM_CLOCK, stores);
  queue.ttlMs = 4000;
  await queue.hold();
  await queue.addWaiters(1);
  await queue.abandonPlace('creation ends unknown');
  await queue.addWaiters(1);
  const livePlaces = (await queue.listPlaces()).toSpliced(1, 1);

  await queue.waitForLength(2);
  expect(await queue.listPlaces()).toEqual(livePlaces);
  await queue.drain();
}

describe('on real nodes, an abandoned place expires while the others are renewed', () => {
  let clusters: readonly Cluster[];
  beforeAll(async () => {
    clusters = await Promise.all([0, 1, 2].map(() => Cluster.start({ nodes: 1, clientPorts: true })));
  });
  afterAll(() => Promise.all(clusters.map((cluster) => cluster.stop())));

  describe.each(listTransportsWithProxy(() => at(clusters, 0)))('over %s', (_transport, open) => {
    test('the order is kept', async () => {
      const client = await open();
      await expectExpiry(client, [client]);
    });

    test('a renewal tells whether its lease exists', async () => {
      const client = await open();
      onTestFinished(() => client.close());
      assert(client instanceof StoreClient, 'Expected the client of one cluster');
      await client.executeOperation({ kind: 'leaseGrant', id: 7n, ttlSeconds: 600 });
      expect(await client.executeOperation({ kind: 'leaseKeepAlive', id: 7n })).toMatchObject({ ttlSeconds: 600 });
      await client.executeOperation({ kind: 'leaseRevoke', id: 7n });
      expect(await client.executeOperation({ kind: 'leaseKeepAlive', id: 7n })).toMatchObject({ ttlSeconds: 0 });
    });
  });

  test('on shards', async () => {
    const shards = clusters.slice(1).map((cluster) => cluster.client());
    await expectExpiry(sharded(shards), shards);
  });
});
