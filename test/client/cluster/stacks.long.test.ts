/** Tests that the stack trace of every client error includes the application function that awaits the call. */

import { describe, expect, onTestFinished, test } from 'vitest';
import { Cluster, type ClusterClient, connect, sharded } from '../../../src/index.ts';
import { ClientTimeouts, LONG_TIMEOUT, LONG_TIMEOUT_MS } from '../../support/client-timeouts.ts';
import { until } from '../../support/until.ts';

type Call = (client: ClusterClient) => Promise<unknown>;

const { signal } = new AbortController();

/** These two helpers await a call in a named function, whose name the test looks for in the stack trace. */
const wrapIteration = (open: (client: ClusterClient) => AsyncIterable<unknown>): Call =>
  async function awaitingCaller(client) {
    for await (const item of open(client)) void item;
  };
const wrapCall = (begin: (client: ClusterClient) => PromiseLike<unknown>): Call =>
  async function awaitingCaller(client) {
    await begin(client);
  };

const CALLS: Readonly<Record<string, Call>> = {
  get: wrapCall((client) => client.get('a')),
  set: wrapCall((client) => client.set('a', '1')),
  cas: wrapCall((client) => client.cas('a', '1', '2')),
  clear: wrapCall((client) => client.clear('a')),
  increment: wrapCall((client) => client.increment('a')),
  transaction: wrapCall((client) => client.transaction((tx) => tx.get('a'))),
  'transaction that only writes': wrapCall((client) => client.transaction((tx) => tx.set('b', '1'))),
  scan: wrapCall((client) => client.scan('a')),
  'loop over scan': wrapIteration((client) => client.scan('a')),
  watch: wrapIteration((client) => client.watch('a')),
  'watch that begins with the existing keys': wrapIteration((client) => client.watch('a', { after: 0 })),
  'watch with a signal': wrapIteration((client) => client.watch('a', { signal })),
  'watch with a wrong option': wrapIteration((client) => client.watch('a', { after: -1 })),
};

describe.each([
  ['one cluster', 1, true],
  ['shards', 2, true],
  ['shards that it has not used yet', 2, false],
])('a client of %s', (_, clusterCount, isOpenedByConnect) => {
  test('includes the caller in the stack trace of each method’s error when the cluster is down', async () => {
    const timeouts = new ClientTimeouts();
    const clusters = await Promise.all(
      Array.from({ length: clusterCount }, () => Cluster.start({ nodes: 1, clientPorts: true })),
    );
    const endpoint = clusters.map((cluster) => cluster.node(1).client).join('+');
    const client = isOpenedByConnect
      ? await connect(endpoint, LONG_TIMEOUT)
      : sharded(await Promise.all(endpoint.split('+').map((each) => connect(each, LONG_TIMEOUT))));
    onTestFinished(() => client.close());
    await Promise.all(clusters.map((cluster) => cluster.stop()));

    let hasEnded = false;
    const calls = Promise.all(
      Object.entries(CALLS).map(async ([name, run]) => {
        const error = await run(client).catch((thrown: unknown) => thrown);
        return { name, stack: error instanceof Error ? (error.stack ?? '') : 'no error' };
      }),
    ).finally(() => (hasEnded = true));
    await until('all calls have timed out', () => {
      timeouts.skip(LONG_TIMEOUT_MS);
      return hasEnded;
    });

    const stacks = await calls;
    expect(stacks.filter(({ stack }) => !stack.includes('awaitingCaller'))).toEqual([]);
  });
});
