/** Tests that both engines restore a backup with its revisions and leases, and that a damaged backup is rejected. */

import { gzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { computeRestoreRevision } from '../../../src/cli/offline/restore.ts';
import { encodeRevisionKey, encodeVersionRow } from '../../../src/kv/etcd-rows.ts';
import { type KeyValue, createExpiringPut, createPut } from '../../../src/kv/operation.ts';
import { concatBytes, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { CorruptionError } from '../../../src/lib/errors.ts';
import { createSingleKeyRange } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import type { WatchEvent } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { readIdentity } from '../../../src/storage/data-directory.ts';
import type { SoloNode } from '../../node/solo.ts';
import { LONG } from '../../support/tags.ts';
import {
  ALL_KEYS_QUERY,
  KEY_VALUES,
  LOW_ID,
  RESTORE_TIME_MS,
  buildEtcdBackup,
  createDisk,
  createKeyValue,
  encodeWithChecksum,
  restore,
  runQuery,
  startNode,
  verify,
} from './backups.ts';

const RESTORED_REVISION = computeRestoreRevision(9, RESTORE_TIME_MS);

function putKey(solo: SoloNode): void {
  const replies = solo.submit(createWriteRequest(createPut('a', '')));
  solo.runTurns();
  expect(replies).toMatchObject([{ kind: 'done' }]);
}

/** Watches all keys from the revision after `after`, and returns the last event. */
function getLastWatchEvent(solo: SoloNode, after: number): WatchEvent | undefined {
  const watchEvents: WatchEvent[] = [];
  const request = { range: ALL_KEYS_QUERY.range, after, prevKv: false };
  solo.node.watch(request, { forward: true }, (event) => watchEvents.push(event));
  solo.runTurns();
  return watchEvents.at(-1);
}

describe.each(['memory', 'lsm'] as const)('a backup restored with engine %s', (engine) => {
  test('has all keys with their revisions and leases, and accepts new writes that survive a restart', () => {
    const fs = createDisk(buildEtcdBackup(KEY_VALUES));
    restore(fs, engine);
    expect(fs.openFileCount).toBe(0);
    expect(readIdentity(fs, 'data')).toMatchObject({ cluster: 'new', nodeId: 1, engine });
    for (let boot = 0; boot < 2; boot++) {
      const solo = startNode(fs, engine);
      const revision = RESTORED_REVISION + boot;
      expect(runQuery(solo, ALL_KEYS_QUERY)).toEqual({
        kind: 'page',
        revision,
        keyValues: KEY_VALUES,
        more: false,
      });
      expect(runQuery(solo, { kind: 'leases' })).toMatchObject({ ids: [99n, LOW_ID] });
      const lease = { grantedTtlSeconds: 60, remainingMs: expect.closeTo(41_800, -3), keys: ['pear'] };
      expect(runQuery(solo, { kind: 'leaseTimeToLive', id: LOW_ID, keys: true })).toMatchObject({ lease });
      expect(runQuery(solo, { ...ALL_KEYS_QUERY, revision: 8 })).toMatchObject({ reason: 'compacted' });
      expect(getLastWatchEvent(solo, 1000)).toMatchObject({ reason: 'compacted' });
      const replies = solo.submit(createWriteRequest(createPut('\xff', '')));
      solo.runTurns();
      expect(replies).toMatchObject([{ kind: 'done' }]);
      // The next boot must see this write, so the expected data is updated here and reset after the loop.
      const changedIndex = KEY_VALUES.findIndex(({ key }) => key === '\xff');
      KEY_VALUES[changedIndex] = createKeyValue('\xff', '', revision + 1, {
        createRevision: 2,
        version: 2 + boot,
      });
    }
    KEY_VALUES[3] = createKeyValue('\xff', '', 2);
  });

  test('accepts new keys with a time to live, which still expire after a restart', () => {
    const fs = createDisk(buildEtcdBackup(KEY_VALUES));
    restore(fs, engine);
    const solo = startNode(fs, engine);
    const replies = ['soon', 'sooner'].flatMap((key) => {
      const operation = createExpiringPut(key, '1', 5000);
      return [solo.submit(createWriteRequest(operation)), solo.submit({ kind: 'compact' })];
    });
    for (let i = 0; i < 20; i++) solo.runTurns();
    expect(replies).toMatchObject([[{ kind: 'done' }], [{ kind: 'ok' }], [{ kind: 'done' }], [{ kind: 'ok' }]]);
    solo.node.stop();
    const restartedNode = startNode(fs, engine);
    const page = { ...ALL_KEYS_QUERY, range: createSingleKeyRange('soon') };
    expect(runQuery(restartedNode, page)).toMatchObject({ keyValues: [{ key: 'soon' }] });
    for (let i = 0; i < 10; i++) restartedNode.runTurns(1000);
    expect(runQuery(restartedNode, page)).toMatchObject({ keyValues: [] });
  });

  test('may be empty', () => {
    const fs = createDisk(encodeWithChecksum([{ name: 'key', keyValues: () => [] }]));
    restore(fs, engine);
    expect(runQuery(startNode(fs, engine), ALL_KEYS_QUERY)).toMatchObject({
      revision: RESTORED_REVISION,
      keyValues: [],
    });
  });
});

test.each([
  ['becomes a single-key lease', 2n ** 62n + 1n, 1, -(2n ** 62n) - 1n],
  ['stays regular without a key', 2n ** 62n + 1n, 0, 2n ** 62n + 1n],
  ['stays regular with two keys', 2n ** 62n + 1n, 2, 2n ** 62n + 1n],
  ['stays regular if no single-key lease has such an id', 2n ** 62n, 1, 2n ** 62n],
  ['stays regular if another lease has its former id', -LOW_ID, 1, -LOW_ID],
])('a lease that the backup marks as single-key %s', (_name, id, keyCount, restoredId) => {
  const keyValues = ['a', 'b'].slice(0, keyCount).map((key) => createKeyValue(key, '', 5, { lease: id }));
  const fs = createDisk(buildEtcdBackup(keyValues, [{ id, ttlSeconds: 60, remainingSeconds: 0, isSingleKey: true }]));
  restore(fs, 'memory');
  const solo = startNode(fs, 'memory');
  expect(runQuery(solo, { kind: 'leases' })).toMatchObject({ ids: [LOW_ID, restoredId] });

  putKey(solo);
  expect(runQuery(solo, { kind: 'leases' })).toMatchObject({ ids: restoredId < 0n ? [LOW_ID] : [LOW_ID, id] });
});

test('two stores restored from one backup share no revision, and each rejects a watch from a revision of the other', () => {
  const [first, second] = [RESTORE_TIME_MS, RESTORE_TIME_MS + 2].map((epochMs) => {
    const fs = createDisk(buildEtcdBackup(KEY_VALUES));
    restore(fs, 'memory', epochMs);
    return startNode(fs, 'memory');
  });
  if (first === undefined || second === undefined) throw new Error('Expected two stores');
  const { revision: secondRevision } = runQuery(second, ALL_KEYS_QUERY);
  for (let i = 0; i < 100; i++) putKey(first);
  const { revision: firstRevision } = runQuery(first, ALL_KEYS_QUERY);
  expect(firstRevision).toBe(RESTORED_REVISION + 100);
  expect(secondRevision).toBeGreaterThan(firstRevision);
  putKey(second);
  expect(getLastWatchEvent(second, firstRevision)).toMatchObject({ kind: 'rejected', reason: 'compacted' });
  expect(getLastWatchEvent(first, secondRevision)).toMatchObject({
    kind: 'rejected',
    reason: 'futureRevision',
  });
});

test('the revision of a restored store increases even if the system clock was set back', () => {
  const savedRevision = computeRestoreRevision(9, RESTORE_TIME_MS) + 1000;
  expect(computeRestoreRevision(savedRevision, 0)).toBeGreaterThan(savedRevision + 1_000_000);
});

test('a backup is rejected if any byte was changed, or if it was truncated anywhere', () => {
  const bytes = buildEtcdBackup(KEY_VALUES);
  expect(verify(createDisk(bytes))).toEqual({ revision: 9, keys: 4, leases: 1, hadUsers: true });
  for (let i = 0; i < bytes.length; i += 97) {
    const flipped = new Uint8Array(bytes);
    flipped[i] = (flipped[i] ?? 0) ^ 1;
    expect(() => verify(createDisk(flipped)), `flipped at ${i}`).toThrow(/^Cannot re(?:ad|store) "backup.snapshot"/);
    expect(() => verify(createDisk(bytes.subarray(0, i))), `cut at ${i}`).toThrow(/^Cannot re(?:ad|store)/);
  }
  expect(() => verify(createDisk(bytes.subarray(0, -1)))).toThrow(/truncated or extended$/);
});

test('the empty row with which etcdutl bumps the revision belongs to no key', () => {
  const version = { key: 'k', value: 'v', revision: 2, subRevision: 0, createRevision: 2, version: 1, lease: 0n };
  const rows = [encodeVersionRow(version), { key: encodeRevisionKey(1e9, 0), value: new Uint8Array() }];
  const fs = createDisk(encodeWithChecksum([{ name: 'key', keyValues: () => rows }]));
  expect(verify(fs)).toEqual({ revision: 1e9, keys: 1, leases: 0 });
});

test('a value that could not be saved again is rejected, unless it was replaced', LONG, () => {
  const large = createKeyValue('large', 'v'.repeat(16 * 2 ** 20), 5);
  expect(() => verify(createDisk(buildEtcdBackup([large])))).toThrow('the key "large" is too large');
  expect(verify(createDisk(buildEtcdBackup([large, createKeyValue('large', '', 6)])))).toMatchObject({ keys: 2 });
});

test('revisions keep growing and stay within 14 digits, however often and from whichever backup a store is restored', () => {
  const random = new Random('restores');
  const backupRevisions = [1];
  let newestRevision = 1;
  for (let nowMs = RESTORE_TIME_MS; nowMs < Date.UTC(2056, 0);) {
    const restoreRevision = computeRestoreRevision(random.pick([newestRevision, random.pick(backupRevisions)]), nowMs);
    expect(restoreRevision).toBeGreaterThan(newestRevision);
    expect(restoreRevision).toBeLessThan(1e14);
    const uptimeMs = random.pick([1, 1000, 3_600_000, 2 ** 31]);
    newestRevision = restoreRevision + 90 * uptimeMs;
    backupRevisions.push(restoreRevision, newestRevision);
    nowMs += uptimeMs;
  }
});

test('a backup whose revision exceeds the one computed from the current time still gets a higher revision at each restore', () => {
  const first = computeRestoreRevision(5e13, RESTORE_TIME_MS);
  expect(first).toBeGreaterThan(5e13);
  expect(computeRestoreRevision(5e13, RESTORE_TIME_MS + 1000)).toBeGreaterThan(first);
  expect(first).toBeLessThan(5.1e13);
});

const buildDatabaseWith = (changes: Partial<KeyValue>): Uint8Array =>
  buildEtcdBackup([createKeyValue('k', '', 5, changes)]).subarray(0, -32);

describe('the database file of an etcd member', () => {
  const database = buildEtcdBackup(KEY_VALUES.filter(({ lease }) => lease !== 99n)).subarray(0, -32);

  test('is accepted without a checksum, also with unused pages at its end', () => {
    for (const bytes of [database, concatBytes([database, new Uint8Array(8192)])]) {
      expect(verify(createDisk(bytes))).toMatchObject({ revision: 9, keys: 3, lacksChecksum: true });
    }
  });

  test.each([
    [/compressed with gzip; unpack it first/, gzipSync(database)],
    [/for a file written by `export`, use `oxide-kv import`/, encodeUtf8('{"key":"a","value":"1"}\n')],
    [/the file was truncated/, database.subarray(0, -4096)],
    [/a key created at 6/, buildDatabaseWith({ createRevision: 6 })],
    [/a key created at 0/, buildDatabaseWith({ createRevision: 0 })],
    [/revision \d+ is out of range/, buildDatabaseWith({ modRevision: Number.MAX_SAFE_INTEGER })],
    [/out of order/, buildDatabaseWith({ modRevision: 3, createRevision: 3 })],
    [/its lease is missing/, buildDatabaseWith({ lease: 99n })],
  ])('is rejected with the reason %s', (reason, bytes) => {
    expect(() => verify(createDisk(bytes))).toThrow(reason);
  });

  test.each(['memory', 'lsm'] as const)('may have longer keys than this store accepts: %s', (engine) => {
    const key = 'k'.repeat(1_000_000);
    const fs = createDisk(buildDatabaseWith({ key }));
    restore(fs, engine);
    expect(runQuery(startNode(fs, engine), ALL_KEYS_QUERY)).toMatchObject({
      keyValues: [{ key: 'apple' }, { key }],
    });
  });
});

describe('the database file of an etcd member', LONG, () => {
  const database = buildEtcdBackup(KEY_VALUES.filter(({ lease }) => lease !== 99n)).subarray(0, -32);

  test('is either rejected as corrupt or restored to a working store after random bytes were changed', () => {
    const random = new Random('mutations');
    const usedOffsets = [...database.keys()].filter((i) => database.subarray(i, i + 8).some((byte) => byte !== 0));
    const outcomes = new Set<string>();
    for (let i = 0; i < 600; i++) {
      const bytes = new Uint8Array(database);
      for (let n = random.int(1, 3); n > 0; n--) {
        bytes[random.pick(usedOffsets)] = random.pick([0, 1, 0xff, random.int(0, 255)]);
      }
      const fs = createDisk(bytes);
      try {
        verify(fs);
      } catch (error) {
        expect(error).toBeInstanceOf(CorruptionError);
        outcomes.add('rejected');
        continue;
      }
      const engine = random.pick(['memory', 'lsm'] as const);
      restore(fs, engine);
      outcomes.add(runQuery(startNode(fs, engine), ALL_KEYS_QUERY).kind);
    }
    expect(outcomes).toEqual(new Set(['rejected', 'page']));
  });
});
