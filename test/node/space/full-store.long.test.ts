/** Checks that a full store rejects only what adds data, and never expires a lease whose renewals it has rejected. */

import { describe, expect, test } from 'vitest';
import {
  type Operation,
  createDelete,
  createLockTxn,
  createPut,
  createTxn,
  createUnlockTxn,
  createExpiringPut,
} from '../../../src/kv/operation.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import type { Reply } from '../../../src/net/protocol.ts';
import { OPEN_SESSION, createWriteRequest } from '../../../src/net/request-kinds.ts';
import { DEFAULT_LSM_OPTIONS } from '../../../src/storage/lsm/table-format.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../support/node-network.ts';
import { createGetRequest, extractValue } from '../../support/requests.ts';

const DONE = { kind: 'done' };
const FULL = { kind: 'error', code: 'storage_full' };
const TTL_MS = 4000;
const RENEWAL: Operation = { kind: 'leaseKeepAlive', id: 1n };
const QUOTA_BYTES = 200_000;
const VALUE = 'v'.repeat(10_000);
const LSM = { kind: 'lsm', options: DEFAULT_LSM_OPTIONS } as const;

class TestStore {
  readonly network: NodeNetwork;

  constructor(options: Partial<NodeNetworkOptions>) {
    this.network = new NodeNetwork({ nodes: 3, seed: 1, ...options });
    this.network.runUntilElected();
  }

  get leader(): number {
    return this.network.leader?.id ?? 1;
  }

  write(operation: Operation): Reply {
    return this.network.submitAndWait(this.leader, createWriteRequest(operation));
  }

  has(key: string): boolean {
    return extractValue(this.network.submitAndWait(this.leader, createGetRequest(key))) !== 'absent';
  }

  wait(ms: number): void {
    this.network.run(this.network.nowMs + ms);
  }

  putWithLease(key: string, id: bigint): void {
    expect(this.write({ kind: 'leaseGrant', id, ttlSeconds: TTL_MS / 1000 })).toMatchObject(DONE);
    expect(this.write(createPut(key, 'up', id))).toMatchObject(DONE);
  }

  setFreeBytes(ids: readonly number[], freeBytes: number): void {
    for (const { fs } of ids.map((id) => this.network.host(id))) fs.capacityBytes = fs.usedBytes + freeBytes;
  }

  /** Writes until the store is full, and returns the number of accepted writes. */
  fill(createOperation: (i: number) => Operation = (i) => createPut(`data/${i}`, VALUE)): number {
    for (let i = 0; i < 1000; i++) {
      const reply = this.write(createOperation(i));
      if (reply.kind === 'done') continue;
      expect(reply).toMatchObject(FULL);
      return i;
    }
    throw new Error('The store accepts everything');
  }
}

describe.each([
  ['a nearly full disk', (store: TestStore) => store.setFreeBytes([1, 2, 3], 1_000_000)],
  ['a full memory quota', (store: TestStore) => void store.fill()],
])('a store with %s', (_name, fill) => {
  test('rejects only what adds data, and expires only the leases that are not renewed', () => {
    const store = new TestStore({ memoryBytesMax: QUOTA_BYTES });
    store.putWithLease('renewed', 1n);
    store.putWithLease('abandoned', 2n);
    store.putWithLease('revoked', 3n);
    store.write(createLockTxn('lock', TTL_MS, 0));
    const token = store.network.host(store.leader).runningNode.status().revision;
    fill(store);
    store.wait(500);
    const put = createPut('a', '');
    for (const operation of [
      put,
      { ...createPut('renewed', ''), ignoreValue: true },
      { kind: 'leaseGrant', id: 4n, ttlSeconds: 5 },
      { ...createTxn([], [createDelete('b')]), failure: [createTxn([], [put])] },
      createLockTxn('other lock', TTL_MS, 0),
    ] as const) {
      expect(store.write(operation)).toMatchObject(FULL);
    }
    expect(store.write({ kind: 'leaseRevoke', id: 3n })).toMatchObject(DONE);
    expect(store.network.submitAndWait(store.leader, OPEN_SESSION).kind).toBe('session');
    for (let i = 0; i < 6; i++) {
      expect(store.write(RENEWAL)).toMatchObject({ result: { ttlSeconds: 4 } });
      expect(store.write(createLockTxn('lock', TTL_MS, token))).toMatchObject({ result: { succeeded: true } });
      store.wait(1000);
    }
    expect(['renewed', 'lock', 'abandoned', 'revoked'].filter((key) => store.has(key))).toEqual(['renewed', 'lock']);
    expect(store.write(createUnlockTxn('lock', token))).toMatchObject({ result: { succeeded: true } });
  });
});

describe('a lease that could not be renewed on completely full disks', () => {
  // The nodes are numbered from the leader, which is 0.
  const outages = [
    { name: 'a single node', nodes: 1, full: [0], freed: [0] },
    { name: 'all nodes', nodes: 3, full: [0, 1, 2], freed: [0, 1, 2] },
    { name: 'all nodes, and the leader stays full', nodes: 3, full: [0, 1, 2], freed: [1, 2] },
    { name: 'the followers', nodes: 3, full: [1, 2], freed: [1, 2] },
    { name: 'a majority, and the leader stays full', nodes: 3, full: [0, 1], freed: [1] },
  ];
  // The seed decides which node leads afterwards.
  test.each(outages.flatMap((outage) => [1, 2, 3].map((seed) => ({ ...outage, seed }))))(
    'lasts for its whole time to live afterwards: $name, seed $seed',
    ({ nodes, full, freed, seed }) => {
      const store = new TestStore({ nodes, seed });
      const { leader } = store;
      const toIds = (offsets: readonly number[]): number[] => offsets.map((i) => ((leader - 1 + i) % nodes) + 1);
      store.putWithLease('renewed', 1n);
      store.wait(1200);
      store.setFreeBytes(toIds(full), 0);
      // This write blocks the disks. If a checkpoint of the lease clock did so, it would set the next leader's clock
      // back.
      store.network.submit(leader, createWriteRequest(createPut('a', VALUE)));
      store.wait(1500);
      // A client of etcd needs the node's session, which cannot be opened now, so its renewals never reach the log.
      const options = { forward: true, retryInNodeSession: true };
      for (let i = 0; i < 10; i++) {
        const renewal = store.network.submit(leader, createWriteRequest(RENEWAL), options);
        store.network.runUntil(() => renewal.outcome !== undefined, 5000);
        expect(renewal.outcome).toMatchObject({ kind: 'error' });
        store.wait(1000);
      }
      store.setFreeBytes(toIds(freed), Infinity);
      store.wait(TTL_MS - 1500);
      expect(store.has('renewed')).toBe(true);
      store.wait(TTL_MS);
      expect(store.has('renewed')).toBe(false);
    },
  );
});

function startExpiring(options: Partial<NodeNetworkOptions>): TestStore {
  const store = new TestStore({ nodes: 1, ...options });
  for (let i = 0; i < 20; i++) store.write(createExpiringPut(`session/${i}`, 'v', 5000 + 1500 * i));
  for (let i = 0; i < 50; i++) store.write(createPut(`old/${i}`, VALUE));
  if (options.memoryBytesMax === undefined) store.setFreeBytes([1], 1_000_000);
  store.wait(100);
  store.fill();
  store.wait(2000);
  return store;
}

describe('a full store whose keys expire', () => {
  test.each([
    ['heap', { memoryBytesMax: 1_000_000 }],
    ['disk', {}],
    ['disk with the lsm engine', { storage: LSM }],
  ])('keeps the revision of a paged list on a full %s', (_name, options) => {
    const store = startExpiring(options);
    const { revision } = store.network.host(1).runningNode.summary;
    store.wait(20_000);
    expect(store.has('session/5')).toBe(false);
    const query = { kind: 'page', range: createPrefixRange('session/'), revision, limit: 100 } as const;
    const reply = store.network.submitAndWait(1, { kind: 'query', query });
    expect(reply).toMatchObject({ result: { kind: 'page', keyValues: { length: 20 } } });
  });

  test('adds no tables', () => {
    const store = startExpiring({ storage: LSM });
    const { runningNode } = store.network.host(1);
    const countFlushes = (): number => {
      const { engine } = runningNode.status();
      return engine.kind === 'lsm' ? engine.flushesDone : expect.fail();
    };
    const before = countFlushes();
    store.wait(35_000);
    expect(store.has('session/19')).toBe(false);
    expect(countFlushes()).toBe(before);
  });
});

describe('the memory quota', () => {
  test('counts only leases and their keys on the lsm engine', () => {
    const store = new TestStore({ nodes: 1, storage: LSM, memoryBytesMax: QUOTA_BYTES });
    for (let i = 0; i < 50; i++) expect(store.write(createPut(`data/${i}`, VALUE))).toMatchObject(DONE);
    store.write({ kind: 'leaseGrant', id: 1n, ttlSeconds: 1000 });
    expect(store.fill((i) => createPut(`${i}`.padEnd(1000), '', 1n))).toBeLessThan(QUOTA_BYTES / 3000);
    store.write({ kind: 'leaseRevoke', id: 1n });
    expect(store.write(createPut('a', ''))).toMatchObject(DONE);
  });

  test('names the remedies, holds after a restart, and is free again after one deletion of all keys', () => {
    const store = new TestStore({ memoryBytesMax: QUOTA_BYTES });
    for (let round = 0; round < 3; round++) {
      expect(store.fill()).toBe(20);
      for (const id of [1, 2, 3]) store.network.crash(id);
      for (const id of [1, 2, 3]) store.network.start(id);
      const message = expect.stringMatching(
        /memory quota of 0\.2 MiB: delete keys, .*--engine lsm\. Keep the old directory/,
      );
      expect(store.write(createPut('a', ''))).toMatchObject({ ...FULL, message });
      store.wait(500);
      for (const id of [1, 2, 3]) {
        expect(store.network.host(id).runningNode.status()).toMatchObject({ storage: 'full', problems: [message] });
      }
      store.write({ kind: 'deleteRange', range: createPrefixRange('data/'), prevKv: false });
      store.wait(100);
    }
  });

  test('is free again after a deletion whose tombstones take as much memory as the keys', () => {
    const store = new TestStore({ nodes: 1, memoryBytesMax: 20_000 });
    store.fill((i) => createPut(`data/${i}`, ''));
    store.write({ kind: 'deleteRange', range: createPrefixRange('data/'), prevKv: false });
    store.wait(100);
    expect(store.fill((i) => createPut(`data/${i}`, ''))).toBeGreaterThan(50);
  });

  test('is not filled by the history', () => {
    const store = new TestStore({ memoryBytesMax: QUOTA_BYTES });
    for (let i = 0; i < 100; i++) expect(store.write(createPut('key', VALUE))).toMatchObject(DONE);
  });

  test('counts leases, and evicts a session before its responses fill the store', () => {
    const leases = new TestStore({ nodes: 1, memoryBytesMax: QUOTA_BYTES });
    expect(leases.fill((i) => ({ kind: 'leaseGrant', id: BigInt(i + 1), ttlSeconds: 1000 }))).toBeGreaterThan(100);
    const sessions = new TestStore({ nodes: 1, memoryBytesMax: QUOTA_BYTES });
    const session = sessions.network.submitAndWait(1, OPEN_SESSION);
    const id = session.kind === 'session' ? session.id : 0;
    const put = { ...createPut('key', VALUE), prevKv: true };
    const replies = Array.from({ length: 30 }, (_, i) =>
      sessions.network.submitAndWait(1, createWriteRequest(put, { id, seq: i + 1, ackedBelow: 0 })),
    );
    expect(replies[5]).toMatchObject(DONE);
    expect(replies.at(-1)).toMatchObject({ code: 'session_expired' });
    expect(sessions.write(put)).toMatchObject(DONE);
  });

  test('is not overrun by writes that arrive at once', () => {
    const { network } = new TestStore({ nodes: 1, memoryBytesMax: QUOTA_BYTES });
    const writes = Array.from({ length: 100 }, (_, i) =>
      network.submit(1, createWriteRequest(createPut(`${i}`, VALUE))),
    );
    network.run(network.nowMs + 1000);
    expect(writes.map(({ outcome }) => outcome)).toContainEqual(expect.objectContaining(FULL));
    expect(network.host(1).runningNode.status().keys).toBeLessThan(25);
  });
});
