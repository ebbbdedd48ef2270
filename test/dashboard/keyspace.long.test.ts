/** Tests the visible window of the keyspace panel on real clusters. */
import { describe, expect, test } from 'vitest';
import { KeyspaceWindowReader, type KeyspaceWindow } from '../../src/dashboard/state/keyspace.ts';
import { awaitConvergence, startCluster, until } from '../cluster/support.ts';
import { formatRows, readView, readRows } from './keyspace-rows.ts';

describe('the keyspace of a real cluster', () => {
  test.each(['memory', 'lsm'] as const)(
    'scrolls, filters and pins a row among thousands of keys (%s)',
    async (engine) => {
      const cluster = await startCluster({ engine, electionMs: 2000 });
      const client = cluster.client();
      const keys = Array.from({ length: 2500 }, (_, i) => `k${String(i).padStart(4, '0')}`);
      await Promise.all([...keys.map((key) => client.set(key, 'v')), client.set('größe', 'x'.repeat(1_000_000))]);
      const revision = await client.set('k2000', 'v');
      await until('the view has all keys', () =>
        cluster.view().nodes.every(({ status }) => status?.revision === revision),
      );
      const reader = new KeyspaceWindowReader(cluster);
      const readWindow = (window: Partial<KeyspaceWindow>) => readView(cluster, { count: 2, ...window }, reader);
      const topView = await readWindow({});
      expect(topView).toMatchObject({ matchCount: 2501, pinnedRow: { key: 'k2000', value: 'v' } });
      expect(formatRows(topView)).toEqual([`größe=${'x'.repeat(23)}… = = =`, 'k0000=v = = =']);
      expect(await readWindow({ offset: 1000 })).toMatchObject({
        rows: [{ key: 'k0999' }, { key: 'k1000' }],
      });
      expect(await readWindow({ offset: 9999 })).toMatchObject({
        offset: 2499,
        rows: [{}, { key: 'k2499' }],
      });
      expect(await readWindow({ filter: '499', offset: 1 })).toMatchObject({
        matchCount: 3,
        rows: [{ key: 'k1499' }, {}],
      });
      expect(await readWindow({ filter: 'ö' })).toMatchObject({ matchCount: 1 });
      expect(await readWindow({ filter: 'none' })).toMatchObject({ matchCount: 0, rows: [] });
    },
  );

  test('can be read although a node is frozen, and shows that node’s last values', async () => {
    const cluster = await startCluster();
    const client = cluster.client();
    const reader = new KeyspaceWindowReader(cluster);
    await client.set('x', '1');
    await until('all nodes have the key', async () => (await readRows(cluster, reader)).join() === 'x=1 = = =');
    await cluster.transferLeader(1).catch(() => undefined);
    await awaitConvergence(cluster);
    await until(
      'n3 has been read',
      async () =>
        cluster.view().nodes.every(({ status }) => status?.keys === 1) &&
        (await readRows(cluster, reader)).join() === 'x=1 = = =',
    );
    cluster.node(3).freeze();
    await client.set('x', '2');
    await until('n3 differs', async () => (await readRows(cluster, reader)).join() === 'x=2 = = 1');
    expect(await readRows(cluster)).toEqual(['x=2 = = ?']);
    cluster.node(3).thaw();
    await until('n3 has caught up', async () => (await readRows(cluster, reader)).join() === 'x=2 = = =');
  });
});
