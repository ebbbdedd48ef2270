/** Tests of locks that one cluster and a sharded store must both pass. */
import { AsyncResource } from 'node:async_hooks';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { LOCK_QUEUE_PREFIX } from '../../../src/client/sharding/reserved-keys.ts';
import { Cluster, type ClusterClient, type FencedClient, sharded } from '../../../src/index.ts';
import { at } from '../../../src/lib/assert.ts';
import { captureWarnings } from '../../simulate/failure.ts';

/**
 * Checks that waiters get a lock in the order in which they arrived, that a cancelled waiter leaves the queue, and that
 * a holder that asks again comes last.
 *
 * @param clusters one client for each cluster of the store
 */
export async function expectOrderOfArrival(
  clients: readonly ClusterClient[],
  clusters: readonly ClusterClient[],
): Promise<void> {
  const expectWaiters = (count: number): Promise<void> =>
    vi.waitFor(
      async () =>
        expect((await Promise.all(clusters.map((each) => each.scan(LOCK_QUEUE_PREFIX)))).flat()).toHaveLength(count),
      { timeout: 20_000, interval: 5 },
    );
  const order: (number | string)[] = [];
  const calls: Promise<unknown>[] = [];
  const controller = new AbortController();
  const arrive = async (i: number): Promise<void> => {
    const options = i === 2 ? { signal: controller.signal } : {};
    calls.push(
      at(clients, i % clients.length)
        .lock('fair', () => order.push(i), options)
        .catch(() => order.push('cancelled')),
    );
    await expectWaiters(i + 1);
  };
  // The waiters are started outside the callback's async context, so that they are not nested calls.
  const arriveOutsideLock = AsyncResource.bind(arrive);
  await at(clients, 0).lock(
    'fair',
    async () => {
      for (let i = 0; i < 7; i++) await arriveOutsideLock(i);
      // The queue of one lock does not hold up a lock whose name is a prefix of its name.
      await at(clients, 0).lock('fai', () => undefined);
      controller.abort();
      await expectWaiters(6);
    },
    { ttlMs: 600_000 },
  );
  await at(clients, 0).lock('fair', () => order.push('again'));
  await Promise.all(calls);
  expect(order).toEqual(['cancelled', 0, 1, 3, 4, 5, 6, 'again']);
  await expectWaiters(0);
}

/** Tests work that outlives its lock, on each kind of store. */
export function describeLateWork(stores: readonly (readonly [name: string, clusterCount: number])[]): void {
  describe.each(stores)('async work that continues after its lock is released, on %s', (_, clusterCount) => {
    const open = async (): Promise<ClusterClient> => {
      const clusters = await Promise.all(Array.from({ length: clusterCount }, () => Cluster.start({ nodes: 1 })));
      const clients = clusters.map((each) => each.client());
      const client = clusterCount === 1 ? at(clients, 0) : sharded(clients);
      onTestFinished(async () => {
        await client.close();
        await Promise.all(clusters.map((each) => each.stop()));
      });
      return client;
    };

    test('causes a warning, whichever method it calls', async () => {
      const client = await open();
      const calls: Readonly<Record<string, () => PromiseLike<unknown>>> = {
        get: () => client.get('a'),
        set: () => client.set('a', '1'),
        cas: () => client.cas('a', '1', '2'),
        increment: () => client.increment('a'),
        transaction: () => client.transaction((tx) => tx.set('a', '1')),
        scan: () => client.scan('a'),
        delete: () => client.delete('a'),
        clear: () => client.clear('a'),
      };
      for (const [name, call] of Object.entries(calls)) {
        const warnings = await captureWarnings(() => runAfterRelease(client, name, call));
        expect(warnings).toMatch(new RegExp(`^The lock .?${name}.? was released.*must await all its calls$`));
      }
    });

    test('gets an error that explains why its write is rejected', async () => {
      const client = await open();
      await expect(runAfterRelease(client, 'late', (fencedClient) => fencedClient.set('a', '1'))).rejects.toThrow(
        'it was released when its callback ended',
      );
    });

    test('causes no warning if it takes the lock again. Awaited work causes no warning either', async () => {
      const client = await open();
      const warnings = await captureWarnings(async () => {
        await runAfterRelease(client, 'job', () => client.lock('job', () => client.increment('n')));
        await client.lock('outer', async () => {
          await client.lock('inner', () =>
            client.transaction((tx) => ['a', 'b', 'c', 'd'].map((key) => tx.set(key, '1'))),
          );
          await client.get('a');
        });
        await client.get('a');
      });
      expect(warnings).toBe('');
    });
  });
}

/** Starts work in the callback of a lock, and lets the work continue only after the lock is released. */
async function runAfterRelease(
  client: ClusterClient,
  name: string,
  work: (fencedClient: FencedClient) => PromiseLike<unknown>,
): Promise<unknown> {
  let resume: (() => void) | undefined;
  const released = new Promise<void>((resolve) => (resume = resolve));
  const { lateResult } = await client.lock(name, (_signal, _token, fencedClient) => ({
    lateResult: released.then(() => work(fencedClient)),
  }));
  resume?.();
  return lateResult;
}
