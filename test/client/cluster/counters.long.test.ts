/** Tests `increment()` on a key that several clients compete for, in virtual time. */

import { expect, onTestFinished, test, vi } from 'vitest';
import type { ClusterClient } from '../../../src/client/api.ts';
import { sharded } from '../../../src/client/sharding/sharded.ts';
import { TransactionAttempt } from '../../../src/client/transaction.ts';
import { at } from '../../../src/lib/assert.ts';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';
import { awaitInVirtualTime, runInVirtualTime } from './virtual-fixture.ts';

test('400 increments from 16 clients all succeed', () =>
  runInVirtualTime(1, async (cluster) => {
    const count = async (): Promise<void> => {
      const client = cluster.client();
      for (let i = 0; i < 25; i++) await client.increment('n');
    };
    await Promise.all(Array.from({ length: 16 }, count));
    expect(await cluster.client().getText('n')).toBe('400');
  }));

test.each([
  ['one cluster', 1],
  ['shards', 2],
])('an increment that loses every race ends after timeoutMs, on %s', async (_, clusterCount) => {
  const timeoutMs = 2000;
  const starts = Array.from({ length: clusterCount }, (_each, seed) => VirtualCluster.start({ nodes: 1, seed }));
  const clusters = await Promise.all(starts);
  onTestFinished(async () => void (await Promise.all(clusters.map((cluster) => cluster.stop()))));
  const open = (): ClusterClient => {
    const clients = clusters.map((cluster) => cluster.client({ timeoutMs }));
    return clusterCount === 1 ? at(clients, 0) : sharded(clients);
  };
  const [client, rival] = [open(), open()];
  await awaitInVirtualTime(clusters, rival.set('n', '7'));
  await awaitInVirtualTime(clusters, client.get('n'));

  // The rival writes after every read.
  // oxlint-disable-next-line unbound-method -- it is called with its object
  const { readKey } = TransactionAttempt.prototype;
  const spy = vi.spyOn(TransactionAttempt.prototype, 'readKey');
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(async function (this: TransactionAttempt, key) {
    const keyValue = await readKey.call(this, key);
    await rival.set('n', '7');
    return keyValue;
  });

  // A sharded client uses the clock of its first cluster.
  const { time } = at(clusters, 0);
  const startMs = time.nowMs();
  await expect(awaitInVirtualTime(clusters, client.increment('n'))).rejects.toMatchObject({ code: 'overloaded' });
  expect(time.nowMs() - startMs).toBeGreaterThanOrEqual(timeoutMs);
  expect(time.nowMs() - startMs).toBeLessThan(timeoutMs + 1000);
  spy.mockRestore();
  expect(await awaitInVirtualTime(clusters, client.getText('n'))).toBe('7');
});
