/** Tests that the stack trace of every client error names the line of the program that awaits the call. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Cluster, type ClusterClient, connect, sharded } from '../../src/index.ts';
import { connectWithRetries } from '../support/connect.ts';
import { makeLongWhere } from '../support/long.ts';

type Call = (client: ClusterClient) => Promise<unknown>;

const { signal } = new AbortController();

/** These two helpers await a call in a named function, whose name the test looks for in the stack trace. */
const createLoop = (open: (client: ClusterClient) => AsyncIterable<unknown>): Call =>
  async function awaitingCaller(client) {
    for await (const item of open(client)) void item;
  };
const createCall = (begin: (client: ClusterClient) => PromiseLike<unknown>): Call =>
  async function awaitingCaller(client) {
    await begin(client);
  };

const CALLS: Readonly<Record<string, Call>> = {
  get: createCall((client) => client.get('a')),
  set: createCall((client) => client.set('a', '1')),
  cas: createCall((client) => client.cas('a', '1', '2')),
  clear: createCall((client) => client.clear('a')),
  increment: createCall((client) => client.increment('a')),
  transaction: createCall((client) => client.transaction((tx) => tx.get('a'))),
  'transaction that only writes': createCall((client) => client.transaction((tx) => tx.set('b', '1'))),
  scan: createCall((client) => client.scan('a')),
  'loop over scan': createLoop((client) => client.scan('a')),
  watch: createLoop((client) => client.watch('a')),
  'watch that begins with the existing keys': createLoop((client) => client.watch('a', { after: 0 })),
  'watch with a signal': createLoop((client) => client.watch('a', { signal })),
  'watch with a wrong option': createLoop((client) => client.watch('a', { after: -1 })),
};

describe.each([
  ['one cluster', 1, true],
  ['shards', 2, true],
  ['shards that were never reached', 2, false],
])('a client of %s', makeLongWhere(/shards/), (_, clusterCount, hasReachedStore) => {
  let client: ClusterClient;

  beforeAll(async () => {
    const clusters = await Promise.all(
      Array.from({ length: clusterCount }, () => Cluster.start({ nodes: 1, clientPorts: true })),
    );
    const endpoint = clusters.map((cluster) => cluster.node(1).client).join('+');
    const stop = (): Promise<unknown> => Promise.all(clusters.map((cluster) => cluster.stop()));
    // Wait until the clusters are ready, using a temporary client with the long default timeout.
    await (await connect(endpoint)).close();
    client = hasReachedStore
      ? await connectWithRetries(endpoint, { timeoutMs: 1000 })
      : sharded(await Promise.all(endpoint.split('+').map((each) => connectWithRetries(each, { timeoutMs: 1000 }))));
    await stop();
  });

  afterAll(() => client.close());

  test('names the caller of each method when the store is down', async () => {
    const stacks = await Promise.all(
      Object.entries(CALLS).map(async ([name, run]) => {
        const error = await run(client).catch((thrown: unknown) => thrown);
        return { name, stack: error instanceof Error ? (error.stack ?? '') : 'no error' };
      }),
    );
    expect(stacks.filter(({ stack }) => !stack.includes('awaitingCaller'))).toEqual([]);
  });
});
