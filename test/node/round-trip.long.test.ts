/** Fills a small heap or disk, reads and saves the full store, empties it, and fills it again. */

import { expect, test } from 'vitest';
import { decodeVersionRow } from '../../src/kv/etcd-rows.ts';
import {
  type Operation,
  type Put,
  createPut,
  createRangeQuery,
  createTxn,
  createExpiringPut,
} from '../../src/kv/operation.ts';
import { ALL_KEYS, createPrefixRange } from '../../src/lib/key-range.ts';
import type { NodeStatus, Reply, Watch } from '../../src/net/protocol.ts';
import { OPEN_SESSION, createWriteRequest } from '../../src/net/request-kinds.ts';
import { DEFAULT_LSM_OPTIONS } from '../../src/storage/lsm/table-format.ts';
import { readBackup } from '../support/backups.ts';
import { NodeNetwork, type TestHost } from '../support/node-network.ts';

const MIB = 2 ** 20;
const HEAP_BYTES = MIB;
const DISK_BYTES = 2 * MIB;
const DATA = createPrefixRange('data/');
const EXPIRING_KEYS = 12;
const LSM_OPTIONS = { ...DEFAULT_LSM_OPTIONS, memtableBytesMax: MIB / 2, tableBytesMax: MIB / 4, level1Bytes: MIB };

class TestStore {
  readonly network: NodeNetwork;
  readonly host: TestHost;
  readonly leaseIds: bigint[] = [];

  constructor(engine: 'memory' | 'lsm', quota: 'heap' | 'disk') {
    this.network = new NodeNetwork({
      nodes: 1,
      seed: 1,
      storage: { kind: engine, options: LSM_OPTIONS },
      reserveBytes: MIB / 16,
      memoryBytesMax: quota === 'heap' ? HEAP_BYTES : 1000 * MIB,
    });
    this.host = this.network.runUntilElected();
    this.host.fs.capacityBytes = quota === 'disk' ? DISK_BYTES : 1000 * MIB;
  }

  get status(): NodeStatus {
    return this.host.runningNode.status();
  }

  write(operation: Operation): Reply {
    return this.network.submitAndWait(1, createWriteRequest(operation));
  }

  wait(ms: number): void {
    this.network.run(this.network.nowMs + ms);
  }

  /**
   * Writes until the first rejection, requires that a warning came before it, and returns the number of accepted
   * writes.
   */
  fill(writeNext: Load): number {
    let hasWarned = false;
    for (let i = 0; i < 2000; i++) {
      const reply = writeNext(this, i);
      if (reply.kind !== 'done') {
        expect(reply).toMatchObject({ code: 'storage_full' });
        expect(hasWarned, 'a warning came first').toBe(true);
        return i;
      }
      this.wait(60);
      hasWarned ||= this.status.problems.some((problem) => problem.includes('nearly full'));
    }
    throw new Error('The store accepts everything');
  }

  /** Watches from the oldest revision that the store has, and collects the keys. */
  watch(): readonly string[] {
    const keys: string[] = [];
    const request = { range: ALL_KEYS, after: Math.max(0, this.status.compactedRevision - 1), prevKv: true };
    const watch: Watch = this.host.runningNode.watch(request, { forward: true }, (event) => {
      if (event.kind === 'changes') keys.push(...event.changes.map(({ key }) => key));
      if (event.kind === 'changes') watch.requestMore();
    });
    return keys;
  }
}

type Load = (store: TestStore, i: number) => Reply;

function putMany(store: TestStore, count: number, create: (j: number) => Put): Reply {
  const puts = Array.from({ length: count }, (_, j) => create(j));
  return store.write(createTxn([], puts));
}

const LOADS = {
  'large values': (store, i) => store.write(createPut(`data/${i}`, 'v'.repeat(30_000))),
  'tiny keys': (store, i) => putMany(store, 128, (j) => createPut(`data/${i}/${j}`, 'v'.repeat(100))),
  'leased keys': (store, i) => {
    const id = BigInt(store.status.revision);
    store.leaseIds.push(id);
    const reply = store.write({ kind: 'leaseGrant', id, ttlSeconds: 600 });
    return reply.kind === 'done' ? putMany(store, 16, (j) => createPut(`data/${i}/${j}`.padEnd(500), '', id)) : reply;
  },
  // Each client leaves without acknowledging its response, which holds the previous value.
  sessions: (store, i) => {
    const session = store.network.submitAndWait(1, OPEN_SESSION);
    if (session.kind !== 'session') return session;
    const put = { ...createPut('shared', 'v'.repeat(15_000)), prevKv: true };
    const txn = createTxn([], [put, createPut(`data/${i}`, put.value)]);
    return store.network.submitAndWait(1, createWriteRequest(txn, { id: session.id, seq: 1, ackedBelow: 0 }));
  },
} satisfies Record<string, Load>;

// The lsm engine keeps only leases and sessions in the heap.
const CASES = [
  ['large values', 'heap', 'memory'],
  ['tiny keys', 'heap', 'memory'],
  ['leased keys', 'heap', 'memory'],
  ['sessions', 'heap', 'memory'],
  ['tiny keys', 'disk', 'memory'],
  ['sessions', 'disk', 'memory'],
  ['leased keys', 'heap', 'lsm'],
  ['large values', 'disk', 'lsm'],
  ['sessions', 'disk', 'lsm'],
  ['tiny keys', 'disk', 'lsm'],
] as const;

const isData = (key: string): boolean => key.startsWith('data/');

test.each(CASES)('%s fill the %s of the %s engine, and deleting makes room', (load, quota, engine) => {
  const store = new TestStore(engine, quota);
  for (let i = 1; i <= EXPIRING_KEYS; i++) store.write(createExpiringPut(`ttl/${i}`, '', 1000 * i));
  const firstCount = store.fill(LOADS[load]);

  const watchedKeys = store.watch();
  const { keys: keyCount, compactedRevision } = store.status;
  const list = { kind: 'query', query: createRangeQuery(DATA) } as const;
  const lists = Array.from({ length: 8 }, () => store.network.submit(1, list));
  const backup = readBackup(store.host.runningNode.openBackup(), () => store.wait(10));
  store.wait(1500);
  expect(store.status.keys, 'keys have expired').toBeLessThan(keyCount);
  const savedKeys = Array.from(backup.readBucket('key'), (row) => decodeVersionRow(row).key).filter(isData);
  expect(savedKeys.length).toBeGreaterThanOrEqual(Math.max(firstCount, keyCount - EXPIRING_KEYS));
  const expected = savedKeys.toSorted().join();
  for (const { outcome } of lists) {
    const result = typeof outcome === 'object' && outcome.kind === 'read' ? outcome.result : undefined;
    expect(result?.kind === 'range' ? result.keyValues.map(({ key }) => key).join() : outcome).toBe(expected);
  }
  const laterKeys = watchedKeys.filter(isData);
  expect(laterKeys.join()).toBe(
    savedKeys.slice(compactedRevision === 0 ? 0 : savedKeys.length - laterKeys.length).join(),
  );
  expect(watchedKeys.at(-1)).toMatch(/^ttl/);

  expect(store.write({ kind: 'deleteRange', range: ALL_KEYS, prevKv: false })).toMatchObject({ kind: 'done' });
  for (const id of store.leaseIds.splice(0)) store.write({ kind: 'leaseRevoke', id });
  store.wait(11_000);
  const { problems, quotaUsedBytes, quotaBytes = 0 } = store.status;
  expect(problems).toEqual([]);
  // What stays is the reserve, a few sessions, and the names of the deleted keys, because a watch may begin at their
  // deletion.
  expect(quotaUsedBytes / quotaBytes).toBeLessThan(load === 'large values' ? 0.05 : 0.25);
  expect(store.fill(LOADS[load])).toBeGreaterThanOrEqual(0.9 * firstCount);
});
