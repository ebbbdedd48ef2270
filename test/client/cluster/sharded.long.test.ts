/** Tests the guarantees and the restrictions of a sharded client over two real clusters. */

import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { ClusterClient } from '../../../src/client/api.ts';
import { sharded } from '../../../src/client/sharding/sharded.ts';
import type { StoreClient } from '../../../src/client/store-client.ts';
import type { QueryResult } from '../../../src/kv/operation.ts';
import { at } from '../../../src/lib/assert.ts';
import { OxideError } from '../../../src/lib/errors.ts';
import { catchErrorCode, createStoreClient, sharedCluster } from '../../cluster/support.ts';
import { until } from '../../support/until.ts';

/**
 * Shares two clusters among the tests of a file. The returned function empties them, and returns one sharded client for
 * both clusters and a direct client for each.
 */
function shareShards(): () => Promise<{
  readonly store: ClusterClient;
  readonly clients: readonly StoreClient[];
}> {
  const clusterGetters = [sharedCluster({ nodes: 1 }), sharedCluster({ nodes: 1 })];
  return async () => {
    const clusters = await Promise.all(clusterGetters.map((getCluster) => getCluster()));
    const clients = clusters.map((each) => createStoreClient(each));
    const store = sharded(clusters.map((cluster) => cluster.client()));
    onTestFinished(async () => {
      await store.close();
      await Promise.all(clients.map((client) => client.close()));
    });
    return { store, clients };
  };
}

/** These keys are spread over both shards. */
const KEYS = Array.from({ length: 12 }, (_, i) => `key/${i}`);

const openShards = shareShards();

async function listKeys(clients: readonly StoreClient[]): Promise<readonly (readonly string[])[]> {
  return Promise.all(clients.map(async (client) => (await client.scan('')).map(({ key }) => key.toString('latin1'))));
}

describe('sharded()', () => {
  test('gives a scan the revision from which to watch, but only within a tag', async () => {
    const { store } = await openShards();
    await store.set('{a}/1', 'scanned');
    const [tagged, untagged] = [store.scan('{a}/'), store.scan('{a')];
    expect(await tagged).toEqual(await untagged);
    expect(() => untagged.revision).toThrow('only if its prefix contains a complete {tag}');

    await store.set('{a}/2', 'watched');
    const changes = store.watch('{a}/', { after: tagged.revision })[Symbol.asyncIterator]();
    expect(await changes.next()).toMatchObject({ value: { value: Buffer.from('watched') } });
  });

  test('puts each key on one shard, and reads, changes and deletes it there', async () => {
    const { store, clients } = await openShards();
    for (const key of KEYS) expect(await store.set(key, key)).toBeGreaterThan(1);
    const keysByShard = (await listKeys(clients)).map((keys) => keys.filter((key) => !key.startsWith('\0')));
    expect(keysByShard.map((keys) => keys.length > 0)).toEqual([true, true]);
    expect(keysByShard.flat().toSorted()).toEqual(KEYS.toSorted());
    expect(await store.getText('key/3')).toBe('key/3');
    expect(await store.get('nothing')).toBeUndefined();
    expect(await store.cas('key/3', 'other', 'new')).toBe(false);
    expect(await store.cas('key/3', 'key/3', 'new')).toBe(true);
    expect(await store.cas('key/3', null, 'newer')).toBe(false);
    expect(await store.cas('fresh', undefined, '1')).toBe(true);
    expect(await store.getText('key/3')).toBe('new');
    expect(await store.delete('key/3')).toBe(true);
    expect(await store.delete('key/3')).toBe(false);
    expect(await store.increment('visits')).toBe(1);
    expect(await store.increment('visits', 4)).toBe(5);
    await expect(store.increment('visits', 0.5)).rejects.toMatchObject({ code: 'bad_request' });
  });

  test('scans all shards in byte order, page by page, and hides the internal keys of two-phase commit', async () => {
    const { store } = await openShards();
    await store.transaction((tx) => KEYS.forEach((key) => tx.set(key, 'v')));
    const sortedKeys = KEYS.toSorted();
    expect((await store.scan('')).map(({ key }) => String(key))).toEqual(sortedKeys);
    expect((await store.scan('key/1', { limit: 2 })).map(({ key }) => String(key))).toEqual(['key/1', 'key/10']);
    const nextPage = await store.scan('', { after: sortedKeys[3] ?? '', limit: 3 });
    expect(nextPage.map(({ key }) => String(key))).toEqual(sortedKeys.slice(4, 7));
    expect(await store.clear('key/1')).toBe(3);
    expect(await store.clear('')).toBe(KEYS.length - 3);
    expect(await store.scan('')).toEqual([]);
  });

  test('commits a transaction on both shards, or on none', async () => {
    const { store } = await openShards();
    await store.transaction((tx) => KEYS.forEach((key) => tx.set(key, '1')));
    const readSum = (): Promise<number> =>
      store.transaction(async (tx) => {
        let total = 0;
        for (const key of KEYS) total += Number(await tx.getText(key));
        return total;
      });
    expect(await readSum()).toBe(KEYS.length);
    const failed = store.transaction((tx) => {
      KEYS.forEach((key) => tx.set(key, '2'));
      throw new Error('Not like this');
    });
    await expect(failed).rejects.toThrow('Not like this');
    expect(await readSum()).toBe(KEYS.length);
    await store.transaction((tx) => KEYS.forEach((key) => tx.delete(key)));
    expect(await store.scan('')).toEqual([]);
  });

  test('keeps keys with the same {tag} on one shard, so that a transaction may scan them', async () => {
    const { store, clients } = await openShards();
    const keys = KEYS.map((key) => `user/{ann}/${key}`);
    await store.transaction((tx) => keys.forEach((key) => tx.set(key, 'v')));
    expect(
      (await listKeys(clients)).map((shardKeys) => shardKeys.filter((key) => key.includes('{ann}')).length),
    ).toContain(12);
    const count = await store.transaction(async (tx) => {
      const { length } = await tx.scan('user/{ann}/');
      tx.set('user/{ann}/count', String(length));
      return length;
    });
    expect(count).toBe(12);
    await expect(store.transaction((tx) => tx.scan('user/'))).rejects.toMatchObject({ code: 'bad_request' });
    const crossShard = store.transaction(async (tx) => {
      await tx.scan('user/{ann}/');
      KEYS.forEach((key) => tx.set(key, 'v'));
    });
    await expect(crossShard).rejects.toMatchObject({ code: 'bad_request' });
  });

  test('applies the time to live of keys written across shards, and increment() preserves it', async () => {
    const { store, clients } = await openShards();
    await store.transaction((tx) => KEYS.forEach((key) => tx.set(key, '1', { ttlMs: 600_000 })));
    for (const key of KEYS) await store.increment(key);
    await store.close();
    const keyValues = (await Promise.all(clients.map((client) => client.scan('key/')))).flat();
    expect(keyValues.map(({ value }) => String(value))).toEqual(KEYS.map(() => '2'));
    expect(keyValues.every(({ lease }) => lease !== undefined)).toBe(true);
    const internalKeys = (await listKeys(clients)).flat().filter((key) => key.startsWith('\0'));
    expect(internalKeys.map((key) => key.split('\0')[1])).toEqual(['shard', 'shard']);
  });

  test('watches all shards, and delivers each change once', async () => {
    const { store } = await openShards();
    const received: string[] = [];
    const changes = store.watch('', { after: 0 });
    await store.transaction((tx) => KEYS.forEach((key) => tx.set(key, 'new')));
    for await (const { key, value } of changes) {
      received.push(`${String(key)}=${String(value)}`);
      if (received.length === KEYS.length) break;
    }
    expect(received.toSorted()).toEqual(KEYS.map((key) => `${key}=new`).toSorted());
    await expect(store.watch('key/', { after: 7 })[Symbol.asyncIterator]().next()).rejects.toMatchObject({
      code: 'bad_request',
    });
    const revision = await store.set('{t}a', '1');
    await store.set('{t}b', '2');
    for await (const change of store.watch('{t}', { after: revision })) {
      expect(String(change.key)).toBe('{t}b');
      break;
    }
    const controller = new AbortController();
    const next = store.watch('', { signal: controller.signal })[Symbol.asyncIterator]().next();
    controller.abort(new Error('shutting down'));
    await expect(next).rejects.toThrow('shutting down');
  });

  test('acquires a lock, and every shard rejects the holder’s writes once the lock is lost', async () => {
    const { store, clients } = await openShards();
    await store.lock('job', async (signal, token, lockedClient) => {
      expect(token).toBeGreaterThan(0);
      for (const key of KEYS) await lockedClient.set(key, 'mine');
      expect(await lockedClient.getText('key/1')).toBe('mine');
      for (const client of clients) await client.delete('job');
      for (const key of KEYS) {
        await expect(lockedClient.set(key, 'late')).rejects.toMatchObject({ code: 'compare_failed' });
      }
      expect(signal.aborted).toBe(true);
      expect(await lockedClient.getText('key/1')).toBe('mine');
    });
  });

  test('warns if a key lock that it cannot read holds up a lock or a watch, and goes on once that is deleted', async () => {
    const emitWarning = vi.spyOn(process, 'emitWarning').mockReturnValue();
    onTestFinished(() => emitWarning.mockRestore());
    const { store, clients } = await openShards();
    await store.get('job');
    for (const client of clients) await client.set('\0lock\0job', 'garbage');

    const change = store.watch('job')[Symbol.asyncIterator]().next();
    const locked = store.lock('job', () => 'done');
    for (const subject of ['The lock "job"', 'The search for unfinished transactions']) {
      const warning = expect.stringMatching(`^${subject} keeps waiting .* delete it with .*oxide-kv del`);
      await expect.poll(() => emitWarning.mock.calls).toContainEqual([warning]);
    }

    for (const client of clients) await client.delete('\0lock\0job');
    expect([await locked, String((await change).value?.key)]).toEqual(['done', 'job']);
  });

  test('copies its arguments when a method is called, so later changes to a buffer do not affect retries', async () => {
    const { store } = await openShards();
    const buffers = Array.from({ length: 8 }, () => Buffer.from('k'));
    const attempts = buffers.map((key) => store.cas(key, undefined, key));
    for (const buffer of buffers) buffer.write('z');
    expect((await Promise.all(attempts)).filter((isSet) => isSet)).toHaveLength(1);
    expect((await store.scan('')).map(({ key, value }) => `${String(key)}=${String(value)}`)).toEqual(['k=k']);
  });

  test('rejects keys that are reserved for two-phase commit', async () => {
    const { store } = await openShards();
    for (const key of ['\0lock\0a', '']) {
      await expect(store.set(key, '1')).rejects.toMatchObject({ code: 'bad_request' });
    }
    await expect(store.scan('\0')).rejects.toMatchObject({ code: 'bad_request' });
    expect(() => sharded([])).toThrow(/two clients/);
  });

  test.each([
    { action: 'sets', watchStart: 'before', setsKeys: true, watchesEarly: true },
    { action: 'deletes', watchStart: 'before', setsKeys: false, watchesEarly: true },
    { action: 'sets', watchStart: 'after', setsKeys: true, watchesEarly: false },
  ])(
    'a watch sees all changes of a transaction that $action keys, although the writer dies (the watch starts $watchStart the commit)',
    async ({ setsKeys, watchesEarly }) => {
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
      const earlyWatch = watchesEarly ? store.watch('key/') : undefined;
      await store.scan('key/');
      await sharded(clients).transaction((tx) => {
        for (const key of KEYS) {
          if (setsKeys) tx.set(key, 'new');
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

type LeaseInfo = NonNullable<Extract<QueryResult, { kind: 'leaseTimeToLive' }>['lease']>;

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

/** How a write to a shard fails. Only a write whose response is lost takes effect. */
const WRITE_FAILURES = ['unsent', 'request lost', 'response lost'] as const;

/**
 * Lets the write with the number `failedWrite`, counted from 0, fail. If `staysDown` is set, all later requests fail
 * too, which to the shards is the death of the client. Returns a function that ends the failures, and tells whether any
 * occurred.
 */
function injectFailure(
  clients: readonly StoreClient[],
  {
    failedWrite,
    failure,
    staysDown,
  }: { failedWrite: number; failure: (typeof WRITE_FAILURES)[number]; staysDown: boolean },
): () => boolean {
  let writeCount = 0;
  const throwIfDown = (): void => {
    if (staysDown && writeCount > failedWrite) throw new OxideError('unavailable', 'The shard is unreachable');
  };

  const spies = clients.flatMap((client) => {
    const [query, execute] = [client.query.bind(client), client.executeOperation.bind(client)];
    const querySpy = vi.spyOn(client, 'query').mockImplementation(async (request) => {
      throwIfDown();
      return query(request);
    });
    const executeSpy = vi.spyOn(client, 'executeOperation').mockImplementation(async (operation) => {
      throwIfDown();
      writeCount += 1;
      if (writeCount !== failedWrite + 1) return execute(operation);
      if (failure === 'response lost') await execute(operation);
      throw new OxideError(failure === 'unsent' ? 'unavailable' : 'unknown', `The write failed: ${failure}`);
    });
    return [querySpy, executeSpy];
  });

  return () => {
    for (const spy of spies) spy.mockRestore();
    return writeCount > failedWrite;
  };
}

describe('whichever write to a shard fails, and whether or not the client recovers', () => {
  const FAILURES = WRITE_FAILURES.flatMap((failure) => [false, true].map((staysDown) => ({ failure, staysDown })));

  /**
   * Calls `write` with new keys for each failure of each of its writes. Lists the different outcomes, as the error code
   * and the values that another client then reads.
   */
  async function listOutcomes(
    write: (writer: ClusterClient, keys: readonly string[]) => Promise<unknown>,
    keyCount: number,
  ): Promise<readonly string[]> {
    const { store, clients } = await openShards();
    const outcomes = new Set<string>();
    for (const { failure, staysDown } of FAILURES) {
      let hasFailed = true;
      for (let failedWrite = 0; hasFailed; failedWrite++) {
        const keys = KEYS.slice(0, keyCount).map((key) => `${failure}/${staysDown}/${failedWrite}/${key}`);
        const writer = sharded(clients);
        await writer.get('any key');

        const endFailures = injectFailure(clients, { failedWrite, failure, staysDown });
        const code = await catchErrorCode(write(writer, keys));
        const values = await Promise.all(keys.map((key) => store.getText(key)));
        hasFailed = endFailures();
        outcomes.add(`${code}: ${[...new Set(values.map(String))].join(' and ')}`);
      }
    }
    return [...outcomes].toSorted();
  }

  const TRUE_OUTCOMES = ['none: 1', 'unavailable: undefined', 'unknown: 1', 'unknown: undefined'];

  test('a transaction writes all its keys or none, and its error code is true', async () => {
    const outcomes = await listOutcomes(
      (writer, keys) => writer.transaction((tx) => keys.forEach((key) => tx.set(key, '1'))),
      KEYS.length,
    );
    expect(outcomes).toEqual(TRUE_OUTCOMES);
  });

  test('an increment is applied at most once, and its error code is true', async () => {
    expect(await listOutcomes((writer, keys) => writer.increment(at(keys, 0)), 1)).toEqual(TRUE_OUTCOMES);
  });
});
