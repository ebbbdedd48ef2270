/** Tests the leases that the client of etcd grants for keys with a time to live, on a store that speaks etcd's API. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { buildReadCall } from '../../../src/client/etcd/codec.ts';
import { type ClusterClient, connect } from '../../../src/index.ts';
import { LeaseTimeToLiveResponse } from '../../../src/net/grpc/etcd-messages.ts';
import { createStoreClient, startCluster } from '../../cluster/support.ts';

const ONE_HOUR = { ttlMs: 3_600_000 };
const TAKEN_BITS = 7;

/** Makes the random bits of the next lease ids these numbers. */
function chooseNextIds(numbers: readonly number[]): void {
  const spy = vi.spyOn(crypto, 'getRandomValues');
  onTestFinished(() => spy.mockRestore());
  for (const number of numbers) spy.mockReturnValueOnce(Uint32Array.of(number));
}

/** Starts a store in which the key `first` has the lease with {@link TAKEN_BITS}. */
async function startWithTakenId(): Promise<{ client: ClusterClient; countLeases: () => Promise<number> }> {
  const cluster = await startCluster({ nodes: 1, clientPorts: true });
  const client = await connect(`etcd://${cluster.node(1).client}`);
  onTestFinished(() => client.close());
  chooseNextIds([TAKEN_BITS]);
  await client.set('first', '', ONE_HOUR);

  const storeClient = createStoreClient(cluster);
  const countLeases = async (): Promise<number> => {
    const result = await storeClient.query({ kind: 'leases' });
    return result.kind === 'leases' ? result.ids.length : expect.fail(result.kind);
  };
  return { client, countLeases };
}

const listKeys = async (client: ClusterClient): Promise<readonly string[]> =>
  (await client.scan('')).map(({ key }) => String(key));

test('a lease id that is taken fails no write, leaves no lease behind, and spares the key that has it', async () => {
  const { client, countLeases } = await startWithTakenId();

  // The first attempt meets the lease of another key, and the second one a lease of its own.
  chooseNextIds([1, TAKEN_BITS, 2, 2]);
  await client.transaction((tx) => {
    tx.set('second', '', ONE_HOUR);
    tx.set('third', '', ONE_HOUR);
  });

  await expect.poll(countLeases).toBe(3);
  expect(await listKeys(client)).toEqual(['first', 'second', 'third']);
});

test('a write whose lease ids are always taken ends, and is known to have had no effect', async () => {
  const { client } = await startWithTakenId();
  chooseNextIds(Array<number>(100).fill(TAKEN_BITS));
  await expect(client.set('second', '', ONE_HOUR)).rejects.toMatchObject({ code: 'bad_request' });
  expect(await listKeys(client)).toEqual(['first']);
});

test.each([
  [0, 1000],
  [58, 59_000],
  [60, 60_000],
])('a lease of a minute for which etcd reports %d s has at most %d ms left', (TTL, remainingMs) => {
  const call = buildReadCall({ kind: 'query', query: { kind: 'leaseTimeToLive', id: 1n, keys: false } });
  const response = call.decodeResponse(LeaseTimeToLiveResponse.encode({ TTL, grantedTTL: 60 }));
  expect(response).toMatchObject({ result: { lease: { remainingMs } } });
});
