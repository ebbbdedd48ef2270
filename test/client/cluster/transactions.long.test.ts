/** Tests expiring keys and counters over sockets, and the slow cases of transactions, locks and watches. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Cluster, connect } from '../../../src/index.ts';
import { listTransports } from '../../support/transports.ts';
import { createStoreClient, until } from '../../cluster/support.ts';
import { describeExpiry, describeIncrement } from './transactions-suite.ts';

let cluster: Cluster;

beforeAll(async () => {
  cluster = await Cluster.start({ nodes: 1, clientPorts: true });
});

afterAll(() => cluster.stop());

const TRANSPORTS = listTransports(() => cluster);

describeExpiry(TRANSPORTS.slice(1));

test('a key that is set repeatedly with ttlMs through etcd’s API leaves only one lease', async () => {
  const clientAddress = cluster.node(1).client;
  const [client, store] = [await connect(`etcd://${clientAddress}`), createStoreClient(cluster)];
  await store.revokeAllLeases();
  const countLeases = async (): Promise<number> => {
    const result = await store.query({ kind: 'leases' });
    return result.kind === 'leases' ? result.ids.length : -1;
  };
  for (let i = 0; i < 5; i++) await client.set('session', String(i), { ttlMs: 60_000 });
  expect(await client.cas('session', 'other', '5', { ttlMs: 60_000 })).toBe(false);
  await client.lock('renewed', () => client.transaction((tx) => tx.set('other', '1', { ttlMs: 60_000 })));
  await until('one lease for each key', async () => (await countLeases()) === 2);
  await client.close();
});

describeIncrement(TRANSPORTS.slice(1));

describe('transaction()', () => {
  test('queues transactions of one client that use the same keys, so that they rarely conflict and retry', async () => {
    const client = cluster.client();
    await client.set('stock', '400');
    let runs = 0;
    const buy = (): Promise<void> =>
      client.transaction(async (tx) => {
        runs += 1;
        tx.set('stock', String(Number(await tx.getText('stock')) - 1));
      });
    await Promise.all(Array.from({ length: 400 }, buy));
    expect(await client.getText('stock')).toBe('0');
    expect(runs).toBeLessThan(3 * 400);
  });
});

describe('lock()', () => {
  test('writes the lock key only on acquire and release, not on renewal', async () => {
    const client = cluster.client();
    const changes = client.watch('held')[Symbol.asyncIterator]();
    const first = changes.next();
    await client.lock('held', () => sleep(1500), { ttlMs: 1000 });
    expect((await first).value).toMatchObject({ value: expect.any(Uint8Array) });
    expect((await changes.next()).value).toMatchObject({ value: undefined });
    await changes.return?.();
  });
});

describe('watch()', () => {
  test('delivers every change once and in order, even across the crash of a node', async () => {
    const client = cluster.client();
    const received: (readonly [string, string | undefined])[] = [];
    const revisions: number[] = [];
    await client.set('live/before', '0');
    const watching = (async () => {
      for await (const { key, value, revision } of client.watch('live/')) {
        received.push([Buffer.from(key).toString(), value === undefined ? undefined : Buffer.from(value).toString()]);
        revisions.push(revision);
        if (value === undefined) return;
      }
    })();
    // The node has opened the watch when it answers a later write of the same client.
    await client.set('other', '0');
    const writer = cluster.client();
    for (let i = 0; i < 20; i++) {
      if (i === 10) await cluster.node(1).crash();
      if (i === 10) await cluster.node(1).restart();
      await writer.set(`live/${i}`, String(i));
      await writer.set('other', String(i));
    }
    await writer.delete('live/3');
    await watching;
    expect(received).toEqual([
      ...Array.from({ length: 20 }, (_, i) => [`live/${i}`, String(i)]),
      ['live/3', undefined],
    ]);
    expect(revisions).toEqual(revisions.toSorted((a, b) => a - b));
    const replayedRevisions: number[] = [];
    for await (const { revision } of client.watch('live/', { after: revisions[4] ?? 1 })) {
      replayedRevisions.push(revision);
      if (replayedRevisions.length === 16) break;
    }
    expect(replayedRevisions).toEqual(revisions.slice(5));
  });
});
