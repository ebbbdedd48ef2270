/** Tests transactions, locks, watches and expiring keys against a real store. */

import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { sleepFor } from '../../../src/client/clock.ts';
import { Dispatcher } from '../../../src/client/dispatcher.ts';
import { StoreClient } from '../../../src/client/store-client.ts';
import { Cluster, type ClusterClient, type KeyChange, connect } from '../../../src/index.ts';
import { createRangeQuery } from '../../../src/kv/operation.ts';
import { createSingleKeyRange } from '../../../src/lib/key-range.ts';
import { LIMITS } from '../../../src/net/protocol.ts';
import { createStoreClient } from '../../cluster/support.ts';
import { listTransports, listTransportsWithProxy } from '../../support/transports.ts';
import { until } from '../../support/until.ts';
import { runInVirtualTime } from './virtual-fixture.ts';

/** Returns the id of the lease with which a key will expire. Throws if there is none. */
async function readLease(client: ClusterClient, key: string): Promise<bigint> {
  if (!(client instanceof StoreClient)) throw new Error('The client is not a StoreClient');
  const result = await client.query(createRangeQuery(createSingleKeyRange(key)));
  const lease = result.kind === 'range' ? result.keyValues[0]?.lease : undefined;
  if (lease === undefined || lease === 0n) throw new Error(`The key ${key} has no lease`);
  return lease;
}

let cluster: Cluster;

beforeAll(async () => {
  cluster = await Cluster.start({ nodes: 1, clientPorts: true });
});

afterAll(() => cluster.stop());

const TRANSPORTS = listTransportsWithProxy(() => cluster);
const DIRECT_TRANSPORTS = listTransports(() => cluster);

describe.each(DIRECT_TRANSPORTS)('set() with ttlMs, over %s', (_transport, open) => {
  test('expires a key after its time to live and not before, unless it is set again', async () => {
    const client = await open();
    const firstRevision = await client.set('renewed', '1', { ttlMs: 400 });
    await client.set('kept', '1', { ttlMs: 400 });
    expect(await client.set('renewed', '2', { ttlMs: 60_000 })).toBeGreaterThan(firstRevision);
    await client.set('kept', '2');

    // This key is set last, so the first time to live of the others has passed when it expires.
    const beginMs = performance.now();
    await client.set('brief', '1', { ttlMs: 400 });
    await until(async () => (await client.get('brief')) === undefined);
    expect(performance.now() - beginMs).toBeGreaterThan(400);
    expect([await client.getText('renewed'), await client.getText('kept')]).toEqual(['2', '2']);
    await client.close();
  });

  test('cas() accepts ttlMs too, and keeps the key’s time to live if ttlMs is omitted', async () => {
    const client = await open();
    expect(await client.cas('swapped', null, '1', { ttlMs: 60_000 })).toBe(true);
    expect(await client.cas('swapped', null, '2', { ttlMs: 60_000 })).toBe(false);
    expect(await client.cas('swapped', '1', Uint8Array.of(0xff), { ttlMs: 600_000 })).toBe(true);
    const lease = await readLease(client, 'swapped');
    expect(await client.cas('swapped', Uint8Array.of(0xff), '3')).toBe(true);
    expect(await readLease(client, 'swapped')).toBe(lease);
    expect(await client.cas('swapped', '3', '4', { ttlMs: 100 })).toBe(true);
    await until(async () => (await client.get('swapped')) === undefined);
    await expect(client.cas('k', null, 'v', { ttlMs: 0 })).rejects.toThrow('cas(): ttlMs is 0');
    await client.close();
  });

  test.each<[unknown, string]>([
    [{ ttlMs: 0 }, 'set(): ttlMs is 0, expected a number from 1 to 9000000000000'],
    [{ ttlMs: -5 }, 'ttlMs is -5'],
    [{ ttlMs: Number.NaN }, 'ttlMs is NaN'],
    [{ ttlMs: 1e13 }, 'ttlMs is 10000000000000'],
    [{ ttlMs: '30s' }, 'ttlMs is "30s"'],
    [{ ttl: 30 }, 'set() has no option ttl: did you mean ttlMs?'],
    [30, 'set() takes its options as an object, and got 30'],
  ])('rejects %o', async (options, message) => {
    const client = await open();
    const set = (...args: [string, string]): Promise<number> => client.set(...args);
    await expect(Reflect.apply(set, undefined, ['k', 'v', options])).rejects.toMatchObject({
      code: 'bad_request',
      message: expect.stringContaining(message),
    });
    await client.close();
  });

  test('enforces the same request size limit as set() without a TTL and as tx.set()', async () => {
    const client = await open();
    const largeValue = 'x'.repeat(LIMITS.requestBytesMax);
    const rejection = { code: 'too_large', message: 'Request has 1572865 bytes, the limit is 1572864' };
    await expect(client.set('k', largeValue, { ttlMs: 1000 })).rejects.toMatchObject(rejection);
    await expect(client.transaction((tx) => tx.set('k', largeValue))).rejects.toMatchObject(rejection);
    const oversized = client.transaction((tx) => {
      for (const key of ['a', 'b']) tx.set(key, largeValue.slice(1), { ttlMs: 1000 });
    });
    await expect(oversized).rejects.toMatchObject({ code: 'too_large' });
    await client.close();
  });
});

test('deleting or overwriting a key removes its time to live', async () => {
  const client = createStoreClient(cluster);
  await client.revokeAllLeases();
  for (const key of ['again', 'gone']) await client.set(key, '1', { ttlMs: 60_000 });
  await Promise.all([client.set('again', '2'), client.delete('gone')]);
  expect(await client.query({ kind: 'leases' })).toMatchObject({ ids: [] });
});

describe.each(TRANSPORTS)('bytes that a client returns, over %s', (_transport, open) => {
  test.each([10, 100, 100_000])('are Buffers that share no memory with other data: %d characters', async (length) => {
    const client = await open();
    const json = JSON.stringify({ text: 'é'.repeat(length) });
    await client.clear('json/');
    await client.set('json/a', json);
    const buffers: Buffer[] = [];
    const collect = (...bytes: readonly (Buffer | undefined)[]): void => {
      for (const each of bytes) buffers.push(each ?? Buffer.from('absent'));
    };
    collect(await client.get('json/a'));
    for await (const { key, value } of client.scan('json/')) collect(value, key);
    for await (const { key, value } of client.watch('json/', { after: 0 })) {
      collect(value, key);
      break;
    }
    const returnedBytes = await client.transaction(async (tx) => {
      tx.set('json/b', json);
      collect(await tx.get('json/a'), await tx.get('json/b'));
      for (const { key, value } of await tx.scan('json/')) collect(value, key);
      return tx.get('json/b');
    });
    collect(returnedBytes);
    const texts = buffers.map(String);
    expect(texts.filter((text) => text === json)).toHaveLength(8);
    expect(texts.filter((text) => text !== json)).toEqual(['json/a', 'json/a', 'json/a', 'json/b']);
    expect(buffers.every((bytes) => Buffer.isBuffer(bytes) && bytes.buffer.byteLength === bytes.length)).toBe(true);
    // Modifying the returned bytes must affect nothing else.
    returnedBytes?.fill(0);
    expect(await client.getText('json/b')).toBe(json);
    await client.close();
  });
});

/** Calls a method with arbitrary arguments, as untyped JavaScript may. */
function callMethod(target: object, method: string, ...args: readonly unknown[]): unknown {
  const fn: unknown = Reflect.get(target, method);
  if (typeof fn !== 'function') throw new Error(`There is no ${method}()`);
  return Reflect.apply(fn, target, args);
}

describe.each(TRANSPORTS)('an option that a method does not know, over %s', (_transport, open) => {
  const methods: readonly [string, readonly unknown[]][] = [
    ['set', ['k', 'v']],
    ['get', ['k']],
    ['getText', ['k']],
    ['delete', ['k']],
    ['scan', ['k']],
    ['clear', ['k']],
    ['increment', ['k', 1]],
    ['transaction', [() => undefined]],
    ['lock', ['k', () => undefined]],
  ];

  test.each(methods)('is rejected by %s()', async (method, args) => {
    const client = await open();
    await client.set('k', 'untouched');
    await expect(callMethod(client, method, ...args, { tll: 5 })).rejects.toMatchObject({
      code: 'bad_request',
      message: expect.stringContaining(`${method}() has no option tll: `),
    });
    expect(await client.getText('k')).toBe('untouched');
    await client.close();
  });

  test.each(methods.slice(0, 5))('is rejected by %s() of a transaction', async (method, args) => {
    const client = await open();
    const transaction = client.transaction((tx) => callMethod(tx, method, ...args, { tll: 5 }));
    await expect(transaction).rejects.toThrow(`${method}() has no option tll: `);
    await client.close();
  });
});

test.each([
  ['status', []],
  ['addNode', [9, 'localhost:1']],
  ['promoteNode', [9]],
  ['removeNode', [9]],
])('%s() of a remote client rejects unknown options', async (method, args) => {
  const client = await connect([cluster.node(1).client]);
  await expect(callMethod(client, method, ...args, { keep: true })).rejects.toThrow(`${method}() has no option keep: `);
  await client.close();
});

describe.each(DIRECT_TRANSPORTS)('increment(), over %s', (_transport, open) => {
  test('counts every concurrent call, including those of other clients', async () => {
    const [first, second] = [await open(), await open()];
    await first.delete('visits');
    const sums = await Promise.all(
      Array.from({ length: 60 }, (_, i) => (i % 3 === 0 ? second : first).increment('visits')),
    );
    expect(new Set(sums)).toEqual(new Set(Array.from({ length: 60 }, (_, i) => i + 1)));
    expect(await first.increment('visits', -61)).toBe(-1);
    expect(await first.getText('visits')).toBe('-1');
    await Promise.all([first.close(), second.close()]);
  });

  test('keeps the key’s time to live', async () => {
    const client = await open();
    await client.set('window', '1', { ttlMs: 600_000 });
    const lease = await readLease(client, 'window');
    expect(await client.increment('window')).toBe(2);
    expect(await readLease(client, 'window')).toBe(lease);
    await client.close();
  });

  test.each<[string, number, string]>([
    ['five', 1, 'Cannot add 1 to "five"'],
    ['', 1, 'Cannot add 1 to ""'],
    ['1.5', 1, 'Cannot add 1 to "1.5"'],
    [String(Number.MAX_SAFE_INTEGER), 1, 'Cannot add 1 to "9007199254740991"'],
    ['9007199254740993', -5, 'Cannot add -5 to "9007199254740993"'],
    ['1', 0.5, 'increment(): by is 0.5, expected a whole number'],
  ])('rejects incrementing %j by %d', async (value, delta, message) => {
    const client = await open();
    await client.set('odd', value);
    await expect(client.increment('odd', delta)).rejects.toMatchObject({
      code: 'bad_request',
      message: expect.stringContaining(message),
    });
    expect(await client.getText('odd')).toBe(value);
    await client.close();
  });
});

describe('transaction()', () => {
  test('preserves the total of concurrent transfers between accounts', async () => {
    const client = cluster.client();
    const accounts = ['ann', 'bob', 'eve'].map((name) => `account/${name}`);
    for (const account of accounts) await client.set(account, '100');
    const transfer = (from: string, to: string): Promise<void> =>
      client.transaction(async (tx) => {
        const [fromBalance, toBalance] = [Number(await tx.getText(from)), Number(await tx.getText(to))];
        tx.set(from, String(fromBalance - 1));
        tx.set(to, String(toBalance + 1));
      });
    const transfers = Array.from({ length: 30 }, (_, i) =>
      transfer(accounts[i % 3] ?? '', accounts[(i + 1) % 3] ?? ''),
    );
    const total = client.transaction(async (tx) => {
      const keyValues = await tx.scan('account/');
      return keyValues.reduce((sum, { value }) => sum + Number(Buffer.from(value).toString()), 0);
    });
    await Promise.all(transfers);
    expect(await total).toBe(300);
    expect(await Promise.all(accounts.map((account) => client.getText(account)))).toEqual(['100', '100', '100']);
  });

  test.each<[string, () => Promise<unknown>, number]>([
    ['a key that was read', () => cluster.client().set('seen/a', '2'), 2],
    ['a key that was absent', () => cluster.client().set('seen/absent', '2'), 3],
    ['a key added to a scanned range', () => cluster.client().set('seen/c', '2'), 3],
    ['a key deleted from a scanned range', () => cluster.client().delete('seen/b'), 1],
  ])('retries if another client changes what it has read: %s', async (_description, interfere, keyCount) => {
    const client = cluster.client();
    for (const key of ['seen/absent', 'seen/c', 'result']) await client.delete(key);
    for (const key of ['seen/a', 'seen/b']) await client.set(key, '1');
    let runs = 0;
    await client.transaction(async (tx) => {
      runs += 1;
      await tx.get('seen/a');
      await tx.get('seen/absent');
      const keyValues = await tx.scan('seen/');
      if (runs === 1) await interfere();
      tx.set('result', String(keyValues.length));
    });
    expect(runs).toBe(2);
    expect(await client.getText('result')).toBe(String(keyCount));
  });

  test('reads its own writes, hides them from others, and writes nothing when it fails', async () => {
    const client = cluster.client();
    await client.set('own/a', '1');
    const failed = client.transaction(async (tx) => {
      tx.set('own/b', '2');
      tx.delete('own/a');
      expect(await tx.getText('own/b')).toBe('2');
      expect(await tx.get('own/a')).toBeUndefined();
      expect(await tx.scan('own/')).toHaveLength(1);
      expect(await client.getText('own/b')).toBeUndefined();
      throw new Error('changed my mind');
    });
    await expect(failed).rejects.toThrow('changed my mind');
    expect(await client.scan('own/')).toHaveLength(1);
  });

  test('rejects a write that is made after the transaction function has returned, because the write would be lost', async () => {
    const client = cluster.client();
    const { lateWrite } = await client.transaction((tx) => ({ lateWrite: async () => tx.set('late', '1') }));
    await expect(lateWrite()).rejects.toThrow('its function must await all its calls');
  });

  test('is rejected if it has too many operations', async () => {
    const oversized = cluster.client().transaction((tx) => {
      // This is one more operation than `TXN_OPERATIONS_MAX`.
      for (let i = 0; i < 129; i++) tx.set(`many/${i}`, 'x');
    });
    await expect(oversized).rejects.toMatchObject({ code: 'too_large' });
  });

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

/** Resolves once the lock is held, with a function that releases it. */
function acquireLock(client: ClusterClient, name: string): Promise<() => void> {
  return new Promise((resolve, reject) => {
    client.lock(name, () => new Promise<void>((release) => resolve(release))).catch(reject);
  });
}

describe('lock()', () => {
  test('admits one holder at a time, each with a higher token', async () => {
    const writer = cluster.client();
    const tokens: number[] = [];
    let holderCount = 0;
    const work = async (_signal: AbortSignal, token: number): Promise<void> => {
      holderCount += 1;
      expect(holderCount).toBe(1);
      // During this write, the other contenders would have their turn.
      await writer.set('report', String(token));
      tokens.push(token);
      holderCount -= 1;
    };
    await Promise.all(Array.from({ length: 4 }, () => cluster.client().lock('nightly', work)));
    expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
    expect(new Set(tokens).size).toBe(4);
  });

  test('causes no writes while waiting, and is acquired as soon as it is free', async () => {
    await runInVirtualTime(1, async (virtualCluster) => {
      const { time } = virtualCluster;
      const client = virtualCluster.client();
      const release = await acquireLock(client, 'long');
      const writeSpy = vi.spyOn(Dispatcher.prototype, 'write');
      onTestFinished(() => writeSpy.mockRestore());
      const next = client.lock('long', () => time.nowMs());
      await sleepFor(time, 200);

      // The waiter has tried the lock, has got a lease, and has joined the queue.
      expect(writeSpy).toHaveBeenCalledTimes(3);
      await sleepFor(time, 500);
      expect(writeSpy).toHaveBeenCalledTimes(3);

      const freedMs = time.nowMs();
      release();
      expect((await next) - freedMs).toBeLessThan(200);
    });
  });

  test('is released when its callback fails', async () => {
    const client = cluster.client();
    const failed = client.lock('job', () => Promise.reject(new Error('no disk')));
    await expect(failed).rejects.toThrow('no disk');
    expect(await client.lock('job', () => 'mine')).toBe('mine');
  });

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

describe('lock() on a key that is taken', () => {
  test('keeps waiting for longer than the request timeout of its client', async () => {
    await runInVirtualTime(1, async (virtualCluster) => {
      const release = await acquireLock(virtualCluster.client(), 'busy');
      const waiting = virtualCluster.client({ timeoutMs: 100 }).lock('busy', () => 'mine');
      expect(await Promise.race([waiting, sleepFor(virtualCluster.time, 400)])).toBeUndefined();
      release();
      expect(await waiting).toBe('mine');
    });
  });

  test('is rejected if the key holds an ordinary value instead of a lock, because it would never be released', async () => {
    const client = cluster.client();
    await client.set('plain', '1');
    const locking = client.lock('plain', () => undefined);
    await expect(locking).rejects.toThrow('already exists and is not a lock: choose another name');
  });
});

describe('watch()', () => {
  test('begins with the existing keys, and misses no later change', async () => {
    const client = cluster.client();
    const received: string[] = [];
    for (const [i, name] of ['b', 'a', 'gone', 'b'].entries()) await client.set(`now/${name}`, `${name}${i}`);
    await client.delete('now/gone');
    for await (const { key, value } of client.watch('now/', { after: 0 })) {
      received.push(`${Buffer.from(key).toString()} ${Buffer.from(value ?? []).toString()}`);
      if (received.length === 2) await client.set('now/c', 'later');
      if (received.length === 3) break;
    }
    expect(received).toEqual(['now/a a1', 'now/b b3', 'now/c later']);
  });

  test.each([
    ['in this process', false],
    ['over TCP', true],
  ])('does not block other requests of its client (%s)', async (_, isRemote) => {
    const addresses = cluster.nodes.map((node) => node.client);
    const client = isRemote ? await connect(addresses) : cluster.client();
    const idleWatch = client.watch('never/')[Symbol.asyncIterator]();
    const idleResult = idleWatch.next();
    const changes = client.watch('soon/');
    for (let i = 0; i < 3; i++) await client.set(`soon/${i}`, 'v');
    const receivedKeys: string[] = [];
    for await (const { key } of changes) if (receivedKeys.push(Buffer.from(key).toString()) === 3) break;
    expect(receivedKeys).toEqual(['soon/0', 'soon/1', 'soon/2']);
    await idleWatch.return?.();
    expect(await idleResult).toEqual({ done: true, value: undefined });
    await client.close();
  });

  test.each(TRANSPORTS)(
    'over %s, ends when its signal is aborted, and throws the abort reason',
    async (_transport, open) => {
      const client = await open();
      const controller = new AbortController();
      const { signal } = controller;
      const changes = client.watch('until/', { after: 0, signal })[Symbol.asyncIterator]();
      await client.set('until/now', '1');
      expect((await changes.next()).value).toMatchObject({ value: Buffer.from('1') });
      const next = changes.next();
      controller.abort(new Error('shutting down'));
      await expect(next).rejects.toThrow('shutting down');
      await expect(changes.next()).rejects.toThrow('shutting down');
      await expect(client.watch('', { signal })[Symbol.asyncIterator]().next()).rejects.toThrow('shutting');
      await client.close();
    },
  );

  test('ends when its client is closed', async () => {
    const client = cluster.client();
    const watching = (async () => {
      for await (const change of client.watch('never/')) throw new Error(String(change.revision));
    })();
    // The node has opened the watch when it answers a later write of the same client.
    await client.set('other', '0');
    await client.close();
    await watching;
  });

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

async function readKeys(changes: AsyncIterator<KeyChange>, count: number): Promise<readonly string[]> {
  const keys: string[] = [];
  while (keys.length < count) keys.push(String((await changes.next()).value?.key));
  return keys;
}

describe.each(TRANSPORTS)('watch() over %s', (_transport, open) => {
  test('yields the changes of its own range, while other watches begin and end', async () => {
    await using client = await open();
    const after = await client.set('start', '');
    const prefixes = Array.from({ length: 24 }, (_, i) => `range/${i % 7}/`);
    const reads = prefixes.map(async (prefix, i) => {
      const changes = client.watch(prefix, { after })[Symbol.asyncIterator]();
      const keys = readKeys(changes, i % 3);
      await (i % 3 === 0 ? Promise.race([changes.next(), client.get('start')]) : keys);
      await changes.return?.();
      return keys;
    });

    for (const name of ['a', 'b']) for (const prefix of new Set(prefixes)) await client.set(prefix + name, '');
    const expectedKeys = prefixes.map((prefix, i) => [`${prefix}a`, `${prefix}b`].slice(0, i % 3));
    expect(await Promise.all(reads)).toEqual(expectedKeys);
  });

  test('replays a long history, while another watch of the same range is up to date', async () => {
    await using client = await open();
    const after = await client.set('start', '');
    const keys = Array.from({ length: 1100 }, (_, i) => `replay/${i}`);
    await Promise.all(keys.map((key) => client.set(key, '')));
    const current = client.watch('replay/')[Symbol.asyncIterator]();
    await client.set('replay/new', '');
    expect(await readKeys(current, 1)).toEqual(['replay/new']);

    const replays = [0, 50].map((skipped) => client.watch('replay/', { after: after + skipped }));
    await Promise.all(replays.map((replay) => readKeys(replay[Symbol.asyncIterator](), 900)));
    // The range must still reach this key, although the client narrows it behind etcd's proxy.
    const lastRevision = await client.set(Buffer.concat([Buffer.from('replay/'), Buffer.alloc(255, 0xff)]), '');
    const counts = replays.map(async (replay) => {
      let count = 900;
      for await (const { revision } of replay) {
        count += 1;
        if (revision === lastRevision) break;
      }
      return count;
    });
    expect(await Promise.all(counts)).toEqual([1102, 1052]);
  });
});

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
