/** Tests that a program which names only one shard does not take it for the store. */

import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { RemoteTransport } from '../../../src/client/remote-transport.ts';
import { Cluster, type RemoteClient, connect, sharded } from '../../../src/index.ts';
import { SHARD_MARKER_PREFIX } from '../../../src/net/shard-marker.ts';
import { sendAndReadLines } from '../../server/raw-connection.ts';
import { LONG_TIMEOUT } from '../../support/client-timeouts.ts';

const KEYS = ['k1', 'k2', 'k3', 'k4', 'k5', 'k6'];
let clusters: readonly Cluster[] = [];
let [a, b] = ['', ''];

async function open(endpoint: string): Promise<RemoteClient> {
  const client = await connect(endpoint, LONG_TIMEOUT);
  onTestFinished(() => client.close());
  return client;
}

beforeAll(async () => {
  clusters = await Promise.all([1, 2].map(() => Cluster.start({ nodes: 1, clientPorts: true })));
  [a = '', b = ''] = clusters.map((cluster) => cluster.node(1).client);
  const store = sharded(clusters.map((cluster) => cluster.client()));
  for (const key of KEYS) await store.set(key, 'old');
  await store.close();
});
afterAll(() => Promise.all(clusters.map((cluster) => cluster.stop())));

const readFirst = <T>(items: AsyncIterable<T>): Promise<IteratorResult<T>> => items[Symbol.asyncIterator]().next();

const CALLS: Record<string, (client: RemoteClient) => Promise<unknown>> = {
  get: (client) => client.get('k1'),
  getText: (client) => client.getText('k1'),
  set: (client) => client.set('k1', 'new'),
  'set with a time to live': (client) => client.set('k1', 'new', { ttlMs: 60_000 }),
  cas: (client) => client.cas('k1', null, 'new'),
  delete: (client) => client.delete('k1'),
  clear: (client) => client.clear(''),
  increment: (client) => client.increment('count'),
  scan: (client) => client.scan(''),
  'an iterated scan': (client) => readFirst(client.scan('')),
  'a transaction that reads': (client) => client.transaction((tx) => tx.get('k1')),
  'a transaction that scans': (client) => client.transaction((tx) => tx.scan('k')),
  'a transaction that only writes': (client) => client.transaction((tx) => tx.set('k1', 'new')),
  watch: (client) => readFirst(client.watch('')),
  'a watch of the existing keys': (client) => readFirst(client.watch('', { after: 0 })),
  'a watch after a revision': (client) => readFirst(client.watch('', { after: 1 })),
  'a watch after a revision of another shard': (client) => readFirst(client.watch('', { after: 1_000_000 })),
  lock: (client) => client.lock('job', () => undefined),
  'a lock that does not wait': (client) => client.lock('job', () => undefined, { wait: false }),
};

const refusal = () => ({
  code: 'bad_request',
  message: expect.stringMatching(`^${a} is one of 2 shards, and has only some of the store's keys.*joined with \\+`),
});

test.each(Object.entries(CALLS))('%s is refused each time, and changes nothing', async (_, call) => {
  const [client, reader] = [await open(a), await open(`etcd://${a}`)];
  const before = await reader.scan('');
  for (let i = 0; i < 2; i++) await expect(call(client)).rejects.toMatchObject(refusal());
  expect(await reader.scan('')).toEqual(before);
});

test('the shard can still be administered', async () => {
  const client = await open(a);
  expect(await client.status()).toMatchObject({ leader: { id: 1 } });
  await expect(client.removeNode(7)).rejects.toMatchObject({ code: 'not_member' });
});

/** Sends one JSON line to the first shard, and returns the first `count` responses. */
async function sendLine(request: unknown, count = 1): Promise<readonly unknown[]> {
  const lines = await sendAndReadLines(Number(a.split(':')[1]), `${JSON.stringify(request)}\n`, count);
  return lines.map((line): unknown => JSON.parse(line));
}

const JSON_REFUSAL = {
  code: 'bad_request',
  message: expect.stringMatching(
    /is one of 2 shards.*keys\. JSON lines cannot address shards: .*commands.*connect\(\)/,
  ),
};

test.each([
  { Set: { key: 'k1', value: 'new' } },
  { Set: { key: 'k1', value: 'new', concurrent: true } },
  { Get: { key: 'k1' } },
  { Get: { key: 'azE=', encoding: 'base64', serializable: true } },
  { Delete: { key: 'k1' } },
  { Scan: { prefix: '', limit: 10 } },
  { Cas: { key: 'none', expected: null, value: 'new' } },
  { Txn: { if: [], then: [{ Set: { key: 'k1', value: 'new' } }] } }, // oxlint-disable-line unicorn/no-thenable
  { BeginTx: { tx_id: 't', ops: [{ Put: { key: 'k1', value: 'new' } }] } },
  { DecideTx: { tx_id: 't', decision: { Abort: null } } },
  { AbortTx: { tx_id: 't' } },
  { Lock: { name: 'job', ttl_ms: 60_000 } },
  { Unlock: { name: 'job', token: 1 } },
  { Watch: { prefix: '' } },
])('the JSON line %j is refused, and changes nothing', async (request) => {
  const reader = await open(`etcd://${a}`);
  const before = await reader.scan('');
  expect(await sendLine(request)).toMatchObject([JSON_REFUSAL]);
  expect(await reader.scan('')).toEqual(before);
});

test('a JSON watch after a past revision ends before its first change', async () => {
  expect(await sendLine({ Watch: { prefix: '', after: 1 } }, 2)).toMatchObject([{ status: 'ok' }, JSON_REFUSAL]);
});

test.each(['Status', 'Ready', 'Compact', 'OpenSession'])('the JSON line "%s" still works', async (request) => {
  expect(await sendLine(request)).toMatchObject([{ status: 'ok' }]);
});

test("a write through etcd's API to the wrong shard is listed by a scan, but never read", async () => {
  const [store, first, second] = [await open(`${a}+${b}`), await open(`etcd://${a}`), await open(`etcd://${b}`)];
  const wrongShard = (await first.get('k1')) === undefined ? first : second;
  await wrongShard.set('k1', 'stray');
  expect(await store.getText('k1')).toBe('old');
  expect(await store.scan('k1')).toHaveLength(2);
  await wrongShard.delete('k1');
});

test('sharded() combines such clients, each of which goes on refusing to be used alone', async () => {
  const first = await open(a);
  await expect(first.get('k1')).rejects.toMatchObject(refusal());
  const store = sharded([first, await open(b)]);
  onTestFinished(() => store.close());

  const changes = store.watch('k');
  await store.transaction((tx) => KEYS.forEach((key) => tx.set(key, 'new')));
  expect(await readFirst(changes)).toMatchObject({ value: { value: Buffer.from('new') } });
  // Each lock has a second contender, which waits in its queue.
  const names = [...KEYS, ...KEYS].map((key) => `locks/${key}`);
  await Promise.all(names.map((name) => store.lock(name, (_signal, _token, fenced) => fenced.increment('count'))));
  expect(await store.getText('count')).toBe('12');
  expect(await store.scan('k')).toHaveLength(KEYS.length);
  expect(await store.clear('count')).toBe(1);
  await expect(first.get('k1')).rejects.toMatchObject(refusal());
});

const joinShards = (): Promise<RemoteClient> => open(`${a}+${b}`);

describe('a client that came before the shards', () => {
  beforeEach(() => Promise.all(clusters.map((cluster) => cluster.reset())).then(() => undefined));

  test.each(Object.entries(CALLS))('is refused %s at once', async (_, call) => {
    const client = await open(a);
    await client.set('k1', '');
    await client.delete('k1');
    await joinShards();
    await expect(call(client)).rejects.toMatchObject(refusal());
  });

  test('works again once the cluster is a whole store', async () => {
    const client = await open(a);
    await joinShards();
    await expect(client.set('k1', 'new')).rejects.toMatchObject(refusal());
    await clusters[0]?.reset();
    expect(await client.get('k1')).toBeUndefined();
  });

  test('gets none of their changes from its watch', async () => {
    const client = await open(a);
    const changes = client.watch('k')[Symbol.asyncIterator]();
    const outcome = changes.next().catch((error: unknown) => error);
    await client.get('settings');
    await (await joinShards()).transaction((tx) => KEYS.forEach((key) => tx.set(key, 'new')));
    expect(await outcome).toMatchObject(refusal());
  });

  test('keeps the cluster from becoming a shard while it holds a lock', async () => {
    await (await open(a)).lock('job', () => expect(joinShards()).rejects.toThrow('cluster 1 already contains keys'));
  });

  test('finds no trace of a join that was refused for the keys of another cluster', async () => {
    await (await open(b)).set('own', '');
    await expect(joinShards()).rejects.toThrow('cluster 2 already contains keys');
    expect(await (await open(a)).scan('')).toEqual([]);
  });

  test.each(['', '\0\0\0\x01', '\0d', '\0lock\0k', '\0m', '\0tx\0name', 'k'])(
    'keeps its key %j, although an earlier attempt has left a marker',
    async (key) => {
      const client = await open(a);
      await client.set(`${SHARD_MARKER_PREFIX}17`, '');
      await client.set(key, 'own');
      await expect(joinShards()).rejects.toThrow('cluster 1 already contains keys');
      expect(await client.getText(key)).toBe('own');
    },
  );
});

test('a client sends nothing but its own requests to an empty store', async () => {
  await clusters[0]?.reset();
  const client = await open(a);
  const send = vi.spyOn(RemoteTransport.prototype, 'send');
  onTestFinished(() => send.mockRestore());
  for (const key of KEYS) await client.get(key);

  const requests = send.mock.calls.flatMap(([attempts]) => attempts.map(({ request }) => request));
  expect(requests).toEqual(KEYS.map((key) => ({ kind: 'query', query: { kind: 'get', key }, refusesShard: true })));
});
