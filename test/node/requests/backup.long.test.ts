/**
 * Tests backups in etcd's format. A backup must contain exactly the state from the moment it began, despite concurrent
 * writes, or else fail.
 */

import { describe, expect, test } from 'vitest';
import { decodeLeaseRow, decodeVersionRow } from '../../../src/kv/etcd-rows.ts';
import { type Operation, type QueryResult, createExpiringPut, createPut } from '../../../src/kv/operation.ts';
import { toLatin1, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { crc32c } from '../../../src/lib/crc32.ts';
import { ALL_KEYS } from '../../../src/lib/key-range.ts';
import { Random } from '../../../src/lib/random.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { BoltReader } from '../../../src/storage/bolt-reader.ts';
import { DEFAULT_LSM_OPTIONS } from '../../../src/storage/lsm/table-format.ts';
import type { StorageChoice } from '../../../src/storage/open-store.ts';
import { readBackup } from '../../support/backups.ts';
import { generateOperation } from '../../support/kv-generators.ts';
import { NodeNetwork } from '../../support/node-network.ts';

const TINY_LSM: StorageChoice = {
  kind: 'lsm',
  options: {
    ...DEFAULT_LSM_OPTIONS,
    memtableBytesMax: 8192,
    tableBytesMax: 4096,
    blockBytes: 256,
    level0CompactionTrigger: 2,
  },
};
const STORES: readonly StorageChoice[] = [{ kind: 'memory' }, TINY_LSM];

/** Starts a single-node cluster with some history. */
function startWithHistory(storage: StorageChoice): {
  network: NodeNetwork;
  write: (operation: Operation) => void;
} {
  const network = new NodeNetwork({ nodes: 1, seed: 3, storage, snapshotEntries: 100 });
  network.runUntilElected();
  const write = (operation: Operation): void => void network.submitAndWait(1, createWriteRequest(operation));
  const random = new Random('backup');
  write({ kind: 'leaseGrant', id: 7n, ttlSeconds: 600 });
  write({ kind: 'leaseGrant', id: -5n, ttlSeconds: 30 });
  for (let i = 0; i < 150; i++) {
    write(createPut(`key ${(i * 37) % 100}`, 'x'.repeat((i * 41) % 300), i % 9 === 0 ? 7n : 0n));
    if (i % 5 === 0) write(generateOperation(random, i));
  }
  write(createExpiringPut('for a while', 'x', 60_001));
  return { network, write };
}

function queryHash(network: NodeNetwork, query: { readonly kind: 'hash'; readonly revision: number }): QueryResult {
  const reply = network.submitAndWait(1, { kind: 'query', query });
  return reply.kind === 'read' ? reply.result : expect.fail(reply.kind);
}

/**
 * Computes the hash as etcd does. Up to the compacted revision, it skips every version that is not the newest one of
 * its key.
 */
function computeHash(file: BoltReader, compactedRevision: number): number {
  const newestRevisions = new Map(
    Array.from(file.readBucket('key'), decodeVersionRow).map(({ key, revision }) => [key, revision]),
  );
  let hash = crc32c(encodeUtf8('key'));
  for (const record of file.readBucket('key')) {
    const { key, revision } = decodeVersionRow(record);
    if (revision <= compactedRevision && newestRevisions.get(key) !== revision) continue;
    hash = crc32c(record.value, 0, record.value.length, crc32c(record.key, 0, record.key.length, hash));
  }
  return hash;
}

const readRows = (file: BoltReader): unknown => Array.from(file.readBucket('key'), decodeVersionRow);

test('a backup on a full disk writes no files, and keeps its state while the tree is rewritten', () => {
  const { network, write } = startWithHistory(TINY_LSM);
  const { fs, runningNode } = network.host(1);
  write({ kind: 'compact', revision: runningNode.summary.revision - 40 });
  const expected = readRows(readBackup(runningNode.openBackup()));
  fs.capacityBytes = fs.usedBytes + 100;
  expect(readRows(readBackup(runningNode.openBackup()))).toEqual(expected);
  const backup = runningNode.openBackup();
  fs.capacityBytes = Infinity;
  for (let i = 0; i < 200; i++) {
    write(createPut(`key ${i % 100}`, 'y'.repeat(200)));
    write({ kind: 'compact', revision: runningNode.summary.revision });
  }
  expect(readRows(readBackup(backup))).toEqual(expected);
});

describe.each(STORES)('a backup of the $kind engine', (storage) => {
  test('contains the history as of its start, while the node continues to write', () => {
    const { network, write } = startWithHistory(storage);
    for (const retainedRevisions of [150, 40, 0]) {
      write({ kind: 'compact', revision: network.host(1).runningNode.summary.revision - retainedRevisions });
      const expected = queryHash(network, { kind: 'hash', revision: 0 });
      if (expected.kind !== 'hash') expect.fail(expected.kind);
      let stepCount = 0;
      const file = readBackup(network.host(1).runningNode.openBackup(), () => {
        stepCount += 1;
        write(createPut(`key ${stepCount % 100}`, 'later'));
        if (stepCount === 3) write({ kind: 'deleteRange', range: ALL_KEYS, prevKv: false });
        if (stepCount % 4 === 0) write({ kind: 'compact', revision: expected.revision + stepCount - 2 });
      });
      expect(computeHash(file, expected.compactedRevision)).toBe(expected.hash);
    }
  });

  test('keeps the ids of regular leases, even those that look like the ids of single-key leases', () => {
    const { network, write } = startWithHistory(storage);
    const ids = [-(2n ** 63n), -7n * 10n ** 18n, -(2n ** 62n) - 4097n];
    for (const id of ids) {
      write({ kind: 'leaseGrant', id, ttlSeconds: 60 });
      write(createPut('low', '', id));
    }
    const file = readBackup(network.host(1).runningNode.openBackup());
    const versions = Array.from(file.readBucket('key'), decodeVersionRow);
    expect(versions.slice(-3).map(({ lease }) => lease)).toEqual(ids);
    const leaseIds = Array.from(file.readBucket('lease'), (row) => decodeLeaseRow(row).id);
    expect(leaseIds).toEqual(expect.arrayContaining([...ids, versions.at(-4)?.lease]));
  });

  test('keeps the remaining time of a key that is set again after the backup has begun', () => {
    const { network, write } = startWithHistory(storage);
    network.run(10_000);
    const backup = network.host(1).runningNode.openBackup();
    write(createPut('for a while', 'for good'));

    const file = readBackup(backup);
    const version = Array.from(file.readBucket('key'), decodeVersionRow).find(({ key }) => key === 'for a while');
    const lease = Array.from(file.readBucket('lease'), decodeLeaseRow).find(({ id }) => id === version?.lease);
    expect(lease).toMatchObject({ isSingleKey: true, remainingSeconds: expect.toBeOneOf([51, 52]) });
  });

  test('prefers a regular lease to the single-key lease that would get its id', () => {
    const { network, write } = startWithHistory(storage);
    const readLeases = () =>
      Array.from(readBackup(network.host(1).runningNode.openBackup()).readBucket('lease'), decodeLeaseRow);
    const id = readLeases().find(({ isSingleKey }) => isSingleKey)?.id ?? expect.fail('No single-key lease');
    write({ kind: 'leaseGrant', id, ttlSeconds: 900 });
    expect(readLeases().filter((lease) => lease.id === id)).toMatchObject([{ ttlSeconds: 900, isSingleKey: false }]);
  });

  test('contains the leases with their remaining time, and the compacted revision', () => {
    const { network, write } = startWithHistory(storage);
    write({ kind: 'compact', revision: 120 });
    network.run(10_000);
    const file = readBackup(network.host(1).runningNode.openBackup());
    const leases = Array.from(file.readBucket('lease'), decodeLeaseRow);
    const ids = leases.map(({ id }) => BigInt.asUintN(64, id));
    expect(ids).toEqual(ids.toSorted((a, b) => (a < b ? -1 : 1)));
    expect(leases[0]).toMatchObject({ id: 7n, ttlSeconds: 600 });
    expect(leases[0]?.remainingSeconds).toBeOneOf([589, 590, 591]);
    // This is the internal lease of the key that was written with a TTL. Its id is negative, and etcd would drop such a
    // lease, so the backup gives it another id.
    expect(leases[1]).toMatchObject({ ttlSeconds: 61, remainingSeconds: 51 });
    const meta = new Map(Array.from(file.readBucket('meta'), ({ key, value }) => [toLatin1(key), toLatin1(value)]));
    // etcd encodes a revision as eight bytes, an underscore, and eight bytes of sub-revision. The byte 120 is "x".
    const encodedRevision120 = '\0\0\0\0\0\0\0x_\0\0\0\0\0\0\0\0';
    expect(Object.fromEntries(meta)).toMatchObject({
      confState: '{"voters":[1],"learners":[],"auto_leave":false}',
      finishedCompactRev: encodedRevision120,
      scheduledCompactRev: encodedRevision120,
      term: `${'\0'.repeat(7)}\x01`,
    });
  });

  test('is limited to four at a time, and fails when the node stops', () => {
    const { network } = startWithHistory(storage);
    const node = network.host(1).runningNode;
    const backups = Array.from({ length: 5 }, () => node.openBackup());
    expect(backups[4]?.next()).toMatchObject({ kind: 'error', code: 'overloaded' });
    backups[0]?.close();
    const replacement = node.openBackup();
    expect(replacement.next()?.kind).not.toBe('error');
    node.stop();
    for (const backup of [replacement, ...backups.slice(1), node.openBackup()]) {
      expect(backup.next()).toMatchObject({ kind: 'error' });
    }
  });
});
