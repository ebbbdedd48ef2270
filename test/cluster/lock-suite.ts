/** Tests of locks that one cluster and a sharded store must both pass. */
import { describe, expect, onTestFinished, test } from 'vitest';
import { Cluster, type ClusterClient, type FencedClient, sharded } from '../../src/index.ts';
import { at } from '../../src/lib/assert.ts';
import { captureWarnings } from '../sim/harness/failure.ts';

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
