/** Tests the watches and expiring keys of a sharded store whose writer dies after the commit decision. */
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import type { ClusterClient } from '../../src/client/api.ts';
import { sharded } from '../../src/client/sharding/sharded.ts';
import type { StoreClient } from '../../src/client/store-client.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { shareShards, KEYS } from './shards-fixture.ts';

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
        for (const key of KEYS)
          if (action === 'sets') tx.set(key, 'new');
          else tx.delete(key);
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

describe('Keys with a TTL from a cross-shard transaction whose client dies after the commit decision', () => {
  const TTL_MS = 3000;

  /**
   * Runs a transaction whose client dies after it records the commit decision and before it applies any write. Returns the time
   * of the commit.
   */
  async function commitAndDie(store: ClusterClient, clients: readonly StoreClient[]): Promise<number> {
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
    await sharded(clients).transaction((tx) => KEYS.forEach((key) => tx.set(key, 'new', { ttlMs: TTL_MS })));
    expect(isDead).toBe(true);
    return performance.now();
  }
  test('expire on time, even if no other client has completed the commit by then', async () => {
    const { store, clients } = await openShards();
    const committedMs = await commitAndDie(store, clients);
    await sleep(committedMs + TTL_MS + 1500 - performance.now());
    expect(await readAll(store)).toEqual(KEYS.map(() => undefined));
  });

  test('keep their remaining time to live when another client completes the commit', async () => {
    const { store, clients } = await openShards();
    const committedMs = await commitAndDie(store, clients);
    await sleep(committedMs + TTL_MS / 2 - performance.now());
    expect(await readAll(store)).toEqual(KEYS.map(() => 'new'));
    while ((await readAll(store)).some((value) => value !== undefined)) await sleep(20);
    const lifetimeMs = performance.now() - committedMs;
    expect(lifetimeMs).toBeGreaterThan(TTL_MS * 0.9);
    expect(lifetimeMs).toBeLessThan(TTL_MS * 1.45);
  });
});
