/** Tests how a lease ends in a simulated cluster: by the command `expire`, or when its time is over. */

import { beforeEach, expect, onTestFinished, test } from 'vitest';
import type { StoreClient } from '../../src/client/store-client.ts';
import { createPut } from '../../src/kv/operation.ts';
import { textToLatin1 } from '../../src/lib/bytes.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';
import { awaitInVirtualTime } from '../client/cluster/virtual-fixture.ts';
import { openExecutor } from './open-executor.ts';

const TTL_MS = 10_000;

let cluster: VirtualCluster;
let client: StoreClient;
let run: (line: string) => Promise<string>;

beforeEach(async () => {
  cluster = await VirtualCluster.start({ nodes: 3, seed: 1 });
  onTestFinished(() => cluster.stop());
  client = cluster.client();
  ({ run } = openExecutor(cluster));
});

function settle<T>(promise: Promise<T>): Promise<T> {
  return awaitInVirtualTime([cluster], promise);
}

async function putWithNewLease(key: string, id: bigint): Promise<void> {
  await settle(client.executeOperation({ kind: 'leaseGrant', id, ttlSeconds: TTL_MS / 1000 }));
  expect(await settle(client.executeOperation(createPut(textToLatin1(key), 'v', id)))).toMatchObject({ kind: 'put' });
}

// The argument of `expire` is a key, or a lease id in decimal or hexadecimal. A 16-digit number may be either decimal
// or hexadecimal.
test.each([
  ['schlüssel 1', '77'],
  ['77', '77'],
  ['4d', '77'],
  ['0x4D', '77'],
  ['0000000000000010', '16'],
  ['1234567812345678', '1311768465173141112'],
  ['1234567812345678', '1234567812345678'],
  ['-5', '-5'],
])('"expire %s" ends lease %s and no other', async (keyOrLeaseId, id) => {
  await putWithNewLease('schlüssel 1', BigInt(id));
  await putWithNewLease('other', 10n);
  await settle(run(`expire ${keyOrLeaseId}`));
  expect([await settle(client.getText('schlüssel 1')), await settle(client.getText('other'))]).toEqual([
    undefined,
    'v',
  ]);
});

test('`expire` prefers a key to a lease id, and changes nothing if it finds no lease', async () => {
  await putWithNewLease('session', 16n);
  await settle(run('set 16 v'));
  await expect(settle(run('expire 16'))).rejects.toThrow('key "16" has no lease');
  for (const keyOrLeaseId of ['10', '0', 'missing', '9999999999999999999']) {
    await expect(settle(run(`expire ${keyOrLeaseId}`))).rejects.toThrow(`no key or lease "${keyOrLeaseId}"`);
  }
  expect(await settle(client.getText('session'))).toBe('v');
});

test('a lease ends its TTL after its last renewal, as exactly as a round trip allows', async () => {
  await putWithNewLease('session', 7n);
  await run('run 3s');
  const sentAtMs = cluster.time.nowMs();
  await settle(client.executeOperation({ kind: 'leaseKeepAlive', id: 7n }));
  const roundTripMs = cluster.time.nowMs() - sentAtMs;

  await cluster.time.runFor(TTL_MS - roundTripMs, () => false);
  await run('expect session = v');
  // One round trip is for the renewal, and the other for the leader's revocation.
  await cluster.time.runFor(2 * roundTripMs, () => false);
  await run('expect not session = v');
});
