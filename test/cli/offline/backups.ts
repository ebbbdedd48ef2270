/** Builds backups in etcd’s format, restores them to a simulated disk, and starts a node on the result. */

import { createHash } from 'node:crypto';
import type { ReadProgress } from '../../../src/cli/offline/report.ts';
import { BackupRestorer } from '../../../src/cli/offline/restore.ts';
import { type EtcdLease, encodeLeaseRow, encodeVersionRow } from '../../../src/kv/etcd-rows.ts';
import type { KeyValue, Query, QueryResult } from '../../../src/kv/operation.ts';
import { concatBytes, toLatin1, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { type BoltBucket, encodeBoltFile } from '../../../src/storage/bolt-file.ts';
import { openStore } from '../../../src/storage/open-store.ts';
import { type EngineKind, type Version, compareRevisions } from '../../../src/storage/version-engine.ts';
import { SoloNode } from '../../node/solo.ts';

const BACKUP_FILE = 'backup.snapshot';
export const RESTORE_TIME_MS = Date.UTC(2026, 6, 1, 12);
export const ALL_KEYS_QUERY = {
  kind: 'page',
  range: { start: '', end: undefined },
  revision: 0,
  limit: 100,
} as const;

export function createKeyValue(
  key: string,
  value: string,
  modRevision: number,
  overrides: Partial<KeyValue> = {},
): KeyValue {
  return {
    key,
    value: encodeUtf8(value),
    createRevision: modRevision,
    modRevision,
    version: 1,
    lease: 0n,
    ...overrides,
  };
}

/** This id looks like that of a single-key lease. */
export const LOW_ID = -(2n ** 62n) - 4097n;

/**
 * The sample data includes a binary key, and two keys with the same revision. The backup has a record for one lease,
 * but none for lease 99.
 */
export const KEY_VALUES = [
  createKeyValue('apple', 'red', 7, { createRevision: 3, version: 4 }),
  createKeyValue('pear', 'green', 5, { lease: LOW_ID }),
  createKeyValue('plum', 'blue', 5, { lease: 99n }),
  createKeyValue('\xff', '', 2),
];

/**
 * Builds a backup in the format of `snapshot save`. Besides `keyValues`, it holds an older version of a key and a
 * deleted key.
 */
export function buildEtcdBackup(keyValues: readonly KeyValue[], otherLeases: readonly EtcdLease[] = []): Uint8Array {
  const defaults = { subRevision: 0, lease: 0n, value: 'old' };
  const versions: Version[] = [
    { ...defaults, key: 'apple', revision: 3, createRevision: 3, version: 1 },
    { ...defaults, key: 'gone', revision: 3, subRevision: 1, createRevision: 3, version: 1 },
    { ...defaults, key: 'gone', revision: 9, createRevision: 0, version: 0, value: '' },
    ...keyValues.map(({ key, value, createRevision, modRevision: revision, version, lease }, i) => ({
      key,
      revision,
      subRevision: i,
      createRevision,
      version,
      lease,
      value: toLatin1(value),
    })),
  ];
  const lease = { id: LOW_ID, ttlSeconds: 60, remainingSeconds: 42, isSingleKey: false };
  return encodeWithChecksum([
    { name: 'auth', keyValues: () => [{ key: encodeUtf8('authEnabled'), value: Uint8Array.of(1) }] },
    {
      name: 'key',
      keyValues: () => versions.toSorted(compareRevisions).map((version) => encodeVersionRow(version, false)),
    },
    { name: 'lease', keyValues: () => [...otherLeases, lease].map(encodeLeaseRow) },
  ]);
}

export function encodeWithChecksum(buckets: readonly BoltBucket[]): Uint8Array {
  const pages = concatBytes(Array.from(encodeBoltFile(buckets), (part) => part?.bytes.slice() ?? new Uint8Array()));
  return concatBytes([pages, createHash('sha256').update(pages).digest()]);
}

export function createDisk(bytes: Uint8Array): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.overwriteFile(BACKUP_FILE, bytes);
  return fs;
}

function runToEnd<T>(work: Generator<ReadProgress, T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

export function verify(fs: CrashFileSystem): unknown {
  const restorer = new BackupRestorer(BACKUP_FILE, fs);
  try {
    return runToEnd(restorer.verify());
  } finally {
    restorer.close();
  }
}

export function restore(fs: CrashFileSystem, engine: EngineKind, epochMs: number = RESTORE_TIME_MS): void {
  const restorer = new BackupRestorer(BACKUP_FILE, fs);
  runToEnd(restorer.verify());
  const target = {
    directory: 'data',
    nodeId: 1,
    initialMembers: [1],
    cluster: 'new',
    engine,
    epochMs,
    restoreId: `restore at ${epochMs}`,
    createDirectoryId: () => 'restored',
  };
  runToEnd(restorer.restore(target));
  restorer.close();
}

export function startNode(fs: CrashFileSystem, engine: EngineKind): SoloNode {
  const solo = new SoloNode({
    fs,
    voters: [1],
    dataDirectoryId: 'restored',
    openStore: (disk, directory) => openStore({ fs: disk, directory, choice: { kind: engine } }),
  });
  solo.runTurns(10_000);
  return solo;
}

export function runQuery(solo: SoloNode, query: Query): QueryResult {
  const replies = solo.submit({ kind: 'query', query });
  solo.runTurns();
  const [reply] = replies;
  if (reply?.kind !== 'read') throw new Error(`Expected a read reply, got ${reply?.kind}`);
  return reply.result;
}
