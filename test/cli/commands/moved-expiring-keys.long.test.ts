/**
 * Follows expiring keys through each way of moving data. While the copy is made, a writer sets some keys again, makes
 * some permanent, and deletes some. Afterwards the tests use the copy, whose leases must behave like the original ones.
 */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { type RemoteCluster, connectToAll } from '../../../src/client/connect.ts';
import { StoreClient } from '../../../src/client/store-client.ts';
import type { Cluster, ClusterClient } from '../../../src/index.ts';
import { type Query, createPut } from '../../../src/kv/operation.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import { createStoreClient, sendLine, startCluster } from '../../cluster/support.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { startEtcdForTest } from '../../support/transports.ts';
import { runInProcess } from '../fake-context.ts';

const HOUR_MS = 3_600_000;
const ONE_DAY = { ttlMs: 24 * HOUR_MS };
const EXPORT = ['export', '-'];
const SCAN = ['scan', '--json'];

const listKeys = (name: string): readonly string[] => Array.from({ length: 8 }, (_, i) => `${name}/${i}`);
const DELETED_KEYS = listKeys('deleted');
const MADE_PERMANENT_KEYS = listKeys('made permanent');
const SET_AGAIN_KEYS = listKeys('set again');
const UNTOUCHED_KEYS = listKeys('untouched');
/** The keys that exist before, during and after the copy. */
const LASTING_KEYS = [...MADE_PERMANENT_KEYS, ...SET_AGAIN_KEYS, ...UNTOUCHED_KEYS];

type StoreKind = 'a cluster' | 'shards' | 'etcd';

interface Store {
  readonly endpoint: string;
  readonly client: ClusterClient & Pick<RemoteCluster, 'startScans'>;
  /** The clusters of this store. A real etcd has none. */
  readonly clusters: readonly Cluster[];
}

async function connectStore(endpoints: readonly string[], clusters: readonly Cluster[]): Promise<Store> {
  const addressesByCluster = endpoints.map((endpoint) => [endpoint]);
  const client = await connectToAll(addressesByCluster, {});
  onTestFinished(() => client.close());
  return { endpoint: endpoints.join('+'), client, clusters };
}

async function startStore(kind: StoreKind, dataDir?: string): Promise<Store> {
  if (kind === 'etcd') return await connectStore([`etcd://${await startEtcdForTest()}`], []);
  const clusters = [await startCluster({ nodes: 1, clientPorts: true, ...(dataDir !== undefined && { dataDir }) })];
  if (kind === 'shards') clusters.push(await startCluster({ nodes: 1, clientPorts: true }));
  const endpoints = clusters.map((cluster) => cluster.node(1).client);
  return await connectStore(endpoints, clusters);
}

/** Runs a command that must succeed. */
async function runCommand({ endpoint }: Store, argv: readonly string[], stdin = ''): ReturnType<typeof runInProcess> {
  const result = await runInProcess(argv, { env: { OXIDE_KV_ENDPOINT: endpoint }, stdin });
  expect(result.code, result.err).toBe(0);
  return result;
}

async function fill({ client }: Store): Promise<void> {
  await Promise.all([...DELETED_KEYS, ...LASTING_KEYS].map((key) => client.set(key, 'old', ONE_DAY)));
}

async function writeMeanwhile({ client }: Store, permanentValue = 'new'): Promise<void> {
  await Promise.all([
    ...SET_AGAIN_KEYS.map((key) => client.set(key, 'new', ONE_DAY)),
    ...MADE_PERMANENT_KEYS.map((key) => client.set(key, permanentValue)),
    ...DELETED_KEYS.map((key) => client.delete(key)),
  ]);
}

/**
 * Holds back each query of this process for a lease's remaining time until `beforeQuery` has ended, as a slow link
 * would. Returns the kinds of all queries, and a function that ends the interception.
 *
 * @param isLikeEtcd whether to answer like etcd 3.7, which forgets ended leases, and omits leases with `keys_only`
 */
function interceptLeaseQueries(
  beforeQuery: () => Promise<unknown>,
  isLikeEtcd = false,
): { kinds: Query['kind'][]; stop: () => void } {
  const kinds: Query['kind'][] = [];
  // oxlint-disable-next-line typescript/unbound-method -- it is called with its client below
  const { query } = StoreClient.prototype;
  const spy = vi.spyOn(StoreClient.prototype, 'query');
  spy.mockImplementation(async function (this: StoreClient, request, options) {
    kinds.push(request.kind);
    if (request.kind === 'leaseTimeToLive') {
      await beforeQuery();
      const { kind, id, keys } = request;
      return await query.call(this, isLikeEtcd ? { kind, id, keys } : request, options);
    }

    const result = await query.call(this, request, options);
    if (!isLikeEtcd || request.kind !== 'range' || !request.keysOnly || result.kind !== 'range') return result;
    return { ...result, keyValues: result.keyValues.map((keyValue) => ({ ...keyValue, lease: 0n })) };
  });
  onTestFinished(() => spy.mockRestore());
  return { kinds, stop: () => spy.mockRestore() };
}

function parseTtls(lines: string): ReadonlyMap<string, number | undefined> {
  const records = lines.trimEnd().split('\n');
  return new Map(records.map((line) => JSON.parse(line)).map(({ key, ttlMs }) => [key, ttlMs]));
}

/** Maps each key of a store to its lease, or to 0n if it has none. */
async function readLeaseIds({ client }: Store): Promise<ReadonlyMap<string, bigint>> {
  const leaseByKey = new Map<string, bigint>();
  for (const { pages } of await client.startScans(createPrefixRange(''))) {
    for await (const { keyValues } of pages) for (const { key, lease } of keyValues) leaseByKey.set(key, lease);
  }
  return leaseByKey;
}

async function listLeases({ clusters }: Store): Promise<readonly bigint[]> {
  const results = await Promise.all(clusters.map((cluster) => createStoreClient(cluster).query({ kind: 'leases' })));
  return results.flatMap((result) => (result.kind === 'leases' ? result.ids : expect.fail(result.kind)));
}

/** Checks that each lasting key is there, and is not about to expire. */
async function expectLastingKeys(copy: Store): Promise<void> {
  const ttls = parseTtls((await runCommand(copy, EXPORT)).out);
  expect([...ttls.keys()]).toEqual(expect.arrayContaining(LASTING_KEYS));
  for (const key of MADE_PERMANENT_KEYS) expect(ttls.get(key) ?? Infinity, key).toBeGreaterThan(23 * HOUR_MS);
  for (const key of [...SET_AGAIN_KEYS, ...UNTOUCHED_KEYS]) expect(ttls.get(key), key).toBeGreaterThan(23 * HOUR_MS);
}

/** Sets, renews and deletes the keys of a copy. On this store, no lease may outlive its key. */
async function useCopy(copy: Store, otherLeaseCount = 0): Promise<void> {
  const { client, clusters } = copy;
  const expectLeaseCount = async (count: number): Promise<void> => {
    if (clusters.length > 0) expect(await listLeases(copy)).toHaveLength(count + otherLeaseCount);
  };
  await Promise.all([...DELETED_KEYS, ...MADE_PERMANENT_KEYS].map((key) => client.delete(key)));
  await expectLeaseCount(SET_AGAIN_KEYS.length + UNTOUCHED_KEYS.length);

  await Promise.all(SET_AGAIN_KEYS.map((key) => client.set(key, 'newer', ONE_DAY)));
  await expectLeaseCount(SET_AGAIN_KEYS.length + UNTOUCHED_KEYS.length);

  for (const { store, pages } of await client.startScans(createPrefixRange('untouched/'))) {
    if (!(store instanceof StoreClient)) throw new Error('Expected the client of one cluster');
    for await (const { keyValues } of pages) {
      for (const { lease: id } of keyValues) {
        const renewal = await store.executeOperation({ kind: 'leaseKeepAlive', id });
        expect(renewal.kind === 'leaseKeepAlive' && renewal.ttlSeconds).toBeGreaterThan(23 * 3600);
      }
    }
  }

  await Promise.all(UNTOUCHED_KEYS.map((key) => client.set(key, 'permanent')));
  await Promise.all(SET_AGAIN_KEYS.map((key) => client.delete(key)));
  await expectLeaseCount(0);
}

describe.each([
  ['export', EXPORT],
  ['scan --json', SCAN],
])('%s', (_name, argv) => {
  const routes: readonly (readonly [StoreKind, StoreKind])[] = [
    ['a cluster', 'a cluster'],
    ['shards', 'shards'],
    ['a cluster', 'etcd'],
    ['etcd', 'a cluster'],
  ];
  for (const [from, to] of routes) {
    const options = from === 'etcd' || to === 'etcd' ? requirePrograms('etcd') : {};
    test(`and import move the keys that a writer changes, from ${from} to ${to}`, options, async () => {
      const [original, copy] = [await startStore(from), await startStore(to)];
      await fill(original);

      let writing: Promise<void> | undefined;
      const interception = interceptLeaseQueries(() => (writing ??= writeMeanwhile(original)));
      const { out: lines, err } = await runCommand(original, argv);
      interception.stop();
      expect(await original.client.getText('set again/0')).toBe('new');
      expect(err).not.toContain('Warning');

      // Each key has the value and the time that it had when the command began.
      const ttls = parseTtls(lines);
      expect(lines).not.toContain('"new"');
      for (const key of [...DELETED_KEYS, ...LASTING_KEYS]) expect(ttls.get(key), key).toBeGreaterThan(23 * HOUR_MS);

      // It is safe to repeat an import.
      for (let i = 0; i < 2; i++) await runCommand(copy, ['import', '-'], lines);
      await expectLastingKeys(copy);
      await useCopy(copy);
    });
  }

  test('gives a key the time of its newest version if the store has forgotten its lease', async () => {
    const store = await startStore('a cluster');
    await fill(store);
    let writing: Promise<void> | undefined;
    interceptLeaseQueries(() => (writing ??= writeMeanwhile(store, 'old')), true);
    const ttls = parseTtls((await runCommand(store, argv)).out);

    for (const key of SET_AGAIN_KEYS) expect(ttls.get(key), key).toBeGreaterThan(23 * HOUR_MS);
    for (const key of MADE_PERMANENT_KEYS) expect([ttls.has(key), ttls.get(key)], key).toEqual([true, undefined]);
    for (const key of DELETED_KEYS) expect(ttls.get(key), key).toBe(1);
  });

  test.each(['a cluster', 'shards'] as const)('revives no value that has expired meanwhile, in %s', async (kind) => {
    const store = await startStore(kind);
    const { client } = store;
    await Promise.all(['sold', 'held again', 'same value', 'kept'].map((key) => client.set(key, 'old', ONE_DAY)));
    const write = async (): Promise<void> => {
      // Once the lease is forgotten, a deletion looks like an expiry.
      for (const key of ['sold', 'held again', 'same value']) await client.delete(key);
      await client.set('sold', 'new');
      await client.set('held again', 'new', ONE_DAY);
      await client.set('same value', 'old');
      await client.set('kept', 'old');
    };
    let writing: Promise<void> | undefined;
    interceptLeaseQueries(() => (writing ??= write()), true);

    const ttls = Object.fromEntries(parseTtls((await runCommand(store, argv)).out));
    expect(ttls).toStrictEqual({ sold: 1, 'held again': 1, 'same value': 1, kept: undefined });
  });

  test('reads the time of a key that is set again before every query, and fails if the store cannot tell it', async () => {
    const store = await startStore('a cluster');
    const renew = () => store.client.set('busy', '', ONE_DAY);
    await renew();

    const interception = interceptLeaseQueries(renew);
    expect(parseTtls((await runCommand(store, argv)).out).get('busy')).toBeGreaterThan(23 * HOUR_MS);
    interception.stop();

    interceptLeaseQueries(renew, true);
    const { code, out, err } = await runInProcess([...argv, '-e', store.endpoint]);
    expect(code).toBe(69);
    expect(out + err).toMatch(/busy.* is set too often to read its remaining time/);
  });

  test('sends one query for each lease if nobody writes', async () => {
    const store = await startStore('a cluster');
    await fill(store);
    const { kinds } = interceptLeaseQueries(async () => undefined);
    await runCommand(store, argv);
    // The first two pages show whether the cluster is a shard.
    expect(kinds).toEqual(['page', 'page', 'page', ...[...DELETED_KEYS, ...LASTING_KEYS].map(() => 'leaseTimeToLive')]);
  });
});

/** Starts a store with a pending order, which is confirmed for good before its lease is read. */
async function startWithOrder(kind: StoreKind): Promise<Store> {
  const store = await startStore(kind);
  await store.client.set('order', 'pending', ONE_DAY);
  const confirm = async (): Promise<void> => {
    // etcd keeps a lease that has lost its key, until it expires or is revoked.
    const id = (await readLeaseIds(store)).get('order') ?? 0n;
    await store.client.set('order', 'confirmed');
    if (kind === 'etcd' && store.client instanceof StoreClient) {
      await store.client.executeOperation({ kind: 'leaseRevoke', id });
    }
  };
  interceptLeaseQueries(confirm, true);
  return store;
}

for (const kind of ['a cluster', 'shards', 'etcd'] as const) {
  describe(`if ${kind} has forgotten a lease`, kind === 'etcd' ? requirePrograms('etcd') : {}, () => {
    test('an export fails rather than drop a key that has become permanent, and can be repeated', async () => {
      const [store, folder] = [await startWithOrder(kind), temporaryDirectory()];
      expect(await runInProcess(['export', join(folder, 'keys.jsonl'), '-e', store.endpoint])).toMatchObject({
        code: 69,
        err: expect.stringMatching(/"order" has changed meanwhile.*repeat the export/),
      });
      expect(readdirSync(folder)).toEqual([]);
      expect((await runCommand(store, EXPORT)).out).toBe('{"key":"order","value":"confirmed"}\n');
    });

    test('a scan lists the old value of such a key as expired', async () => {
      const { out } = await runCommand(await startWithOrder(kind), SCAN);
      expect(JSON.parse(out)).toMatchObject({ key: 'order', value: 'pending', ttlMs: 1 });
    });
  });
}

test('scan --watch lists a key that is set again before every query, and follows it', async () => {
  const store = await startStore('a cluster');
  for (const key of ['busy', 'quiet']) await store.client.set(key, 'old', ONE_DAY);
  interceptLeaseQueries(() => store.client.set('busy', 'new', ONE_DAY), true);

  // The two queries cause two changes, and the second one ends the command.
  const { out } = await runCommand(store, [...SCAN, '--watch', '--limit', '3']);
  const lines = out.trimEnd().split('\n');
  expect(lines.map((line) => JSON.parse(line)).map(({ key, value, ttlMs }) => [key, value, ttlMs])).toEqual([
    ['busy', 'old', undefined],
    ['quiet', 'old', expect.any(Number)],
    ['busy', 'new', undefined],
  ]);
});

/** Saves a backup while `write` runs, and starts a store on its restored directory. */
async function moveByBackup(store: Store, engine: string, write?: () => Promise<void>): Promise<Store> {
  const folder = temporaryDirectory();
  const [file, dataDir] = [join(folder, 'backup.db'), join(folder, 'restored')];
  await Promise.all([runCommand(store, ['snapshot', 'save', file]), write?.()]);
  await runCommand(store, ['snapshot', 'restore', file, '--data', dataDir, '--nodes', '1', '--engine', engine]);
  return await startStore('a cluster', dataDir);
}

describe('snapshot save and restore', () => {
  test.each(['memory', 'lsm'])('keep each key’s own lease through two restores (%s engine)', async (engine) => {
    const original = await startStore('a cluster');
    await fill(original);
    const lock = { name: 'job', ttl_ms: ONE_DAY.ttlMs };
    const { token } = Object(await sendLine(original.endpoint, { Lock: lock }));

    const first = await moveByBackup(original, engine, () => writeMeanwhile(original));
    const second = await moveByBackup(first, engine);

    for (const copy of [first, second]) {
      await expectLastingKeys(copy);
      // The first renewal of a lock with an ordinary lease would succeed too, but change the revision that the next needs.
      for (let i = 0; i < 2; i++) {
        expect(await sendLine(copy.endpoint, { Lock: { ...lock, token } })).toMatchObject({ status: 'ok', token });
      }
      await useCopy(copy, 1);
    }
  });

  test('keep ordinary leases and their ids, even if these look like the ids of single-key leases', async () => {
    const original = await startStore('a cluster');
    const client = createStoreClient(original.clusters[0] ?? expect.fail('Expected a cluster'));
    const grantWithKey = async (id: bigint, key: string): Promise<void> => {
      await client.executeOperation({ kind: 'leaseGrant', id, ttlSeconds: 3600 });
      await client.executeOperation(createPut(key, '', id));
    };

    // Each revision lowers the id of the next single-key lease by 4,096.
    await client.set('shared/1', '', ONE_DAY);
    const sharedId = (await readLeaseIds(original)).get('shared/1') ?? 0n;
    await client.executeOperation(createPut('shared/2', '', sharedId));
    await grantWithKey(-sharedId + 1n, 'positive');
    await grantWithKey(sharedId - 1n, 'negative');
    await grantWithKey(sharedId - 5n * 4096n, 'displacing');
    await client.set('displaced', '', ONE_DAY);
    const originalIds = await readLeaseIds(original);
    expect(originalIds.get('displaced')).toBeLessThan(sharedId - 2n ** 44n);

    const copy = await moveByBackup(await moveByBackup(original, 'memory'), 'memory');

    // A lease with several keys keeps the id that it has in the backup.
    const expectedIds = new Map([...originalIds, ['shared/1', -sharedId], ['shared/2', -sharedId]]);
    expect(await readLeaseIds(copy)).toEqual(expectedIds);
    await copy.client.clear('');
    expectedIds.delete('displaced');
    expect(new Set(await listLeases(copy))).toEqual(new Set(expectedIds.values()));
  });
});
