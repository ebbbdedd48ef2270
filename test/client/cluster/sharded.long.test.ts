/** Tests the watches and expiring keys of a sharded store whose writer dies after the commit decision. */
import { describe, expect, test } from 'vitest';
import type { ClusterClient } from '../../../src/client/api.ts';
import { sharded } from '../../../src/client/sharding/sharded.ts';
import type { StoreClient } from '../../../src/client/store-client.ts';
import type { QueryResult } from '../../../src/kv/operation.ts';
import { OxideError } from '../../../src/lib/errors.ts';
import { shareShards, KEYS } from './shards-fixture.ts';
import { until } from '../../cluster/support.ts';

type LeaseInfo = NonNullable<Extract<QueryResult, { kind: 'leaseTimeToLive' }>['lease']>;

const openShards = shareShards();

describe('sharded()', () => {
  test.each([
    { action: 'sets', watchStart: 'before' },
    { action: 'deletes', watchStart: 'before' },
    { action: 'sets', watchStart: 'after' },
  ])(
    'a watch sees all changes of a transaction that $action keys, although the writer dies (the watch starts $watchStart the commit)',
    async ({ action, watchStart }) => {
      const { store, clients } = await openShards();
      for (const key of KEYS) await store.set(key, 'old');
      // The writer dies right after it has recorded the commit decision, before it applies the writes.
      let isDead = false;
      for (const client of clients) {
        const originalExecute = client.executeOperation.bind(client);
        client.executeOperation = async (operation) => {
          if (isDead) throw new OxideError('closed', 'The client has died');
          const result = await originalExecute(operation);
          const steps = operation.kind === 'txn' ? operation.success : [];
          isDead ||= steps.some((step) => step.kind === 'put' && step.value.endsWith(' committed'));
          return result;
        };
      }
      const earlyWatch = watchStart === 'before' ? store.watch('key/') : undefined;
      await store.scan('key/');
      await sharded(clients).transaction((tx) => {
        for (const key of KEYS) {
          if (action === 'sets') tx.set(key, 'new');
          else tx.delete(key);
        }
      });
      expect(isDead).toBe(true);
      const changedKeys: string[] = [];
      for await (const { key, value } of earlyWatch ?? store.watch('key/', { after: 0 })) {
        if (String(value) !== 'old' && changedKeys.push(String(key)) === KEYS.length) break;
      }
      expect(changedKeys.toSorted()).toEqual(KEYS.toSorted());
    },
  );
});

function readAll(store: ClusterClient): Promise<readonly (string | undefined)[]> {
  return Promise.all(KEYS.map((key) => store.getText(key)));
}

/** Lists the leases of all shards. Unlike a read of a key, this completes no commit. */
async function listLeases(clients: readonly StoreClient[]): Promise<readonly LeaseInfo[]> {
  const leases: LeaseInfo[] = [];
  for (const client of clients) {
    const list = await client.query({ kind: 'leases' });
    if (list.kind !== 'leases') throw new Error(`Expected leases, got ${list.kind}`);
    for (const id of list.ids) {
      const result = await client.query({ kind: 'leaseTimeToLive', id, keys: true });
      if (result.kind === 'leaseTimeToLive' && result.lease !== undefined) leases.push(result.lease);
    }
  }
  return leases;
}

/** Runs a transaction whose client dies after it records the commit decision and before it applies any write. */
async function commitAndDie(store: ClusterClient, clients: readonly StoreClient[], ttlMs: number): Promise<void> {
  for (const key of KEYS) await store.set(key, 'old');
  let isDead = false;
  for (const client of clients) {
    const originalExecute = client.executeOperation.bind(client);
    client.executeOperation = async (operation) => {
      if (isDead) return new Promise(() => undefined);
      const result = await originalExecute(operation);
      isDead ||=
        operation.kind === 'txn' &&
        operation.success.some((step) => step.kind === 'put' && step.value.endsWith(' committed'));
      return result;
    };
  }
  await sharded(clients).transaction((tx) => KEYS.forEach((key) => tx.set(key, 'new', { ttlMs })));
  expect(isDead).toBe(true);
}

describe('Keys with a TTL from a cross-shard transaction whose client dies after the commit decision', () => {
  test('expire on time, even if no other client has completed the commit by then', async () => {
    const { store, clients } = await openShards();
    await commitAndDie(store, clients, 1000);
    await until('the leases have expired', async () => (await listLeases(clients)).length === 0);
    expect(await readAll(store)).toEqual(KEYS.map(() => undefined));
  });

  test('keep their remaining time to live when another client completes the commit', async () => {
    const { store, clients } = await openShards();
    await commitAndDie(store, clients, 600_000);
    const listAgedLeases = async (): Promise<readonly LeaseInfo[]> =>
      (await listLeases(clients)).filter(({ remainingMs }) => remainingMs < 598_500);
    await until('the leases have aged', async () => (await listAgedLeases()).length === KEYS.length);

    expect(await readAll(store)).toEqual(KEYS.map(() => 'new'));
    const leasedKeys = (await listAgedLeases()).flatMap(({ keys }) => keys);
    expect(leasedKeys.toSorted()).toEqual(KEYS.toSorted());
  });
});
