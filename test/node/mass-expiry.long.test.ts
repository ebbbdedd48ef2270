/**
 * Checks that clients do not wait behind the leader's own work, here the revocation of many leases that expire
 * together.
 */

import { expect, test } from 'vitest';
import { type Operation, createPut, createTxn } from '../../src/kv/operation.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { DEFAULT_LSM_OPTIONS } from '../../src/storage/lsm/table-format.ts';
import { NodeNetwork, type Submission } from '../support/node-network.ts';

const KEYS = 12_000;
const TTL_MS = 1000;

test.each([
  { keysPerLease: 1, storage: { kind: 'memory' } },
  { keysPerLease: 100, storage: { kind: 'memory' } },
  { keysPerLease: 100, storage: { kind: 'lsm', options: DEFAULT_LSM_OPTIONS } },
] as const)('writes go on while leases of $keysPerLease keys expire ($storage.kind)', ({ keysPerLease, storage }) => {
  const network = new NodeNetwork({ nodes: 2, seed: 1, storage, memoryBytesMax: 16 * 2 ** 20 });
  const { id, runningNode: leader } = network.runUntilElected();
  const submit = (operation: Operation): Submission => network.submit(id, createWriteRequest(operation));
  const countKeys = (): number => leader.status().keys;
  const leases = Array.from({ length: KEYS / 100 }, (_, i) => BigInt(i + 1));
  for (const lease of leases) submit({ kind: 'leaseGrant', id: lease, ttlSeconds: TTL_MS / 1000 });
  network.run(network.nowMs + 50);
  for (const sharedLease of leases) {
    const expiry = keysPerLease === 1 ? { ttlMs: TTL_MS } : { lease: sharedLease };
    const puts = Array.from({ length: 100 }, (_, i) => ({ ...createPut(`${sharedLease}/${i}`, ''), ...expiry }));
    submit(createTxn([], puts));
  }
  expect(network.runUntil(() => countKeys() === KEYS, TTL_MS)).toBe(true);
  network.link(id, 3 - id, { latencyMsMin: 50 });
  expect(network.runUntil(() => countKeys() < KEYS, 2 * TTL_MS)).toBe(true);

  // Each of these writes counts as a whole transaction of puts, so together they use up the memory budget.
  const writes = Array.from({ length: 200 }, () => submit(createPut('document', 'v'.repeat(1300))));
  expect(network.runUntil(() => writes.every(({ outcome }) => outcome !== undefined), 1000)).toBe(true);
  for (const { outcome } of writes) expect(outcome).toMatchObject({ kind: 'done' });
  expect(countKeys()).toBeGreaterThan(KEYS / 5);
  expect(network.runUntil(() => countKeys() === 1, 1000)).toBe(true);
});
