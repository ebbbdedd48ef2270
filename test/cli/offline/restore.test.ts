/** Tests that both engines restore a backup with its revisions and leases, and that a damaged backup is rejected. */
import { createHash } from 'node:crypto';
import { gzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { concatBytes, toLatin1, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { CorruptionError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { createSingleKeyRange } from '../../../src/lib/key-range.ts';
import { encodeLeaseRow, encodeVersionRow } from '../../../src/kv/etcd-rows.ts';
import type { KeyValue } from '../../../src/kv/operation.ts';
import { type Query, type QueryResult, encodeKeyLeaseTtl, createPut } from '../../../src/kv/operation.ts';
import type { ReadProgress } from '../../../src/cli/offline/report.ts';
import type { WatchEvent } from '../../../src/net/protocol.ts';
import { BackupRestorer, computeRestoreRevision } from '../../../src/cli/offline/restore.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { type BoltBucket, encodeBoltFile } from '../../../src/storage/bolt-file.ts';
import { readIdentity } from '../../../src/storage/data-directory.ts';
import { compareRevisions } from '../../../src/storage/history.ts';
import { openStore } from '../../../src/storage/open-store.ts';
import type { EngineKind, Version } from '../../../src/storage/version-engine.ts';
import { Solo } from '../../node/solo.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { LONG } from '../../support/long.ts';

const FILE = 'backup.snapshot';
const NOON_MS = Date.UTC(2026, 6, 1, 12);
const RESTORED = computeRestoreRevision(9, NOON_MS);
const EVERYTHING = { kind: 'page', range: { start: '', end: undefined }, revision: 0, limit: 100 } as const;

function row(key: string, value: string, modRevision: number, more: Partial<KeyValue> = {}): KeyValue {
  return {
    key,
    value: encodeUtf8(value),
    createRevision: modRevision,
    modRevision,
    version: 1,
    lease: 0n,
    ...more,
  };
}

/** These include two keys with the same revision, binary data, a known lease and a missing lease. */
const ROWS = [
  row('apple', 'red', 7, { createRevision: 3, version: 4 }),
  row('pear', 'green', 5, { lease: -7n }),
  row('plum', 'blue', 5, { lease: 99n }),
  row('\xff', '', 2),
];

/** Builds a file like that of `snapshot save`, with earlier versions and a deleted key. */
function buildEtcdBackup(rows: readonly KeyValue[]): Uint8Array {
  const old = { sub: 0, lease: 0n, value: 'old' };
  const versions: Version[] = [
    { ...old, key: 'apple', revision: 3, created: 3, version: 1 },
    { ...old, key: 'gone', revision: 3, sub: 1, created: 3, version: 1 },
    { ...old, key: 'gone', revision: 9, created: 0, version: 0, value: '' },
    ...rows.map(({ key, value, createRevision: created, modRevision: revision, version, lease }, i) => ({
      key,
      revision,
      sub: i,
      created,
      version,
      lease,
      value: toLatin1(value),
    })),
  ];
  const lease = { id: -7n, ttlSeconds: 60, remainingSeconds: 42 };
  return encodeWithChecksum([
    { name: 'auth', keyValues: () => [{ key: encodeUtf8('authEnabled'), value: Uint8Array.of(1) }] },
    { name: 'key', keyValues: () => versions.toSorted(compareRevisions).map(encodeVersionRow) },
    { name: 'lease', keyValues: () => [encodeLeaseRow(lease)] },
  ]);
}

function encodeWithChecksum(buckets: readonly BoltBucket[]): Uint8Array {
  const pages = concatBytes(
    Array.from(encodeBoltFile(buckets), (part) => part?.bytes.slice() ?? new Uint8Array()),
  );
  return concatBytes([pages, createHash('sha256').update(pages).digest()]);
}

function createDisk(bytes: Uint8Array): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.overwriteFile(FILE, bytes);
  return fs;
}

function finish<T>(work: Generator<ReadProgress, T>): T {
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
  }
}

function verify(fs: CrashFileSystem): unknown {
  const source = new BackupRestorer(FILE, fs);
  try {
    return finish(source.verify());
  } finally {
    source.close();
  }
}

function restore(fs: CrashFileSystem, engine: EngineKind, epochMs: number = NOON_MS): void {
  const source = new BackupRestorer(FILE, fs);
  finish(source.verify());
  const target = {
    directory: 'data',
    nodeId: 1,
    initialMembers: [1],
    cluster: 'new',
    engine,
    epochMs,
    newIncarnation: () => 'restored',
  };
  finish(source.restore(target));
  source.close();
}

function start(fs: CrashFileSystem, engine: EngineKind): Solo {
  const solo = new Solo({
    fs,
    voters: [1],
    incarnation: 'restored',
    openStore: (disk, directory) => openStore({ fs: disk, directory, choice: { kind: engine } }),
  });
  solo.turn(10_000);
  return solo;
}

function write(solo: Solo): void {
  const replies = solo.ask(createWriteRequest(createPut('a', '')));
  solo.turn();
  expect(replies).toMatchObject([{ kind: 'done' }]);
}

function ask(solo: Solo, query: Query): QueryResult {
  const replies = solo.ask({ kind: 'query', query });
  solo.turn();
  const [reply] = replies;
  if (reply?.kind !== 'read') throw new Error(`No result, but ${reply?.kind}`);
  return reply.result;
}

/** Returns the last event of a watch on all keys after a revision. */
function watch(solo: Solo, after: number): WatchEvent | undefined {
  const watchEvents: WatchEvent[] = [];
  const request = { range: EVERYTHING.range, after, prevKv: false };
  solo.node.watch(request, { forward: true }, (event) => watchEvents.push(event));
  solo.turn();
  return watchEvents.at(-1);
}

describe.each(['memory', 'lsm'] as const)('a backup restored with engine %s', (engine) => {
  test('has all keys with their revisions and leases, and continues from there', () => {
    const fs = createDisk(buildEtcdBackup(ROWS));
    restore(fs, engine);
    expect(fs.openFileCount).toBe(0);
    expect(readIdentity(fs, 'data')).toMatchObject({ cluster: 'new', nodeId: 1, engine });
    for (let boot = 0; boot < 2; boot++) {
      const solo = start(fs, engine);
      const revision = RESTORED + boot;
      expect(ask(solo, EVERYTHING)).toEqual({ kind: 'page', revision, rows: ROWS, more: false });
      expect(ask(solo, { kind: 'leases' })).toMatchObject({ ids: [-7n, 99n] });
      const lease = { grantedTtlSeconds: 60, remainingMs: expect.closeTo(41_800, -3), keys: ['pear'] };
      expect(ask(solo, { kind: 'leaseTimeToLive', id: -7n, keys: true })).toMatchObject({ lease });
      expect(ask(solo, { ...EVERYTHING, revision: 8 })).toMatchObject({ reason: 'compacted' });
      expect(watch(solo, 1000)).toMatchObject({ reason: 'compacted' });
      const replies = solo.ask(createWriteRequest(createPut('\xff', '')));
      solo.turn();
      expect(replies).toMatchObject([{ kind: 'done' }]);
      const undone = ROWS.findIndex(({ key }) => key === '\xff');
      ROWS[undone] = row('\xff', '', revision + 1, { createRevision: 2, version: 2 + boot });
    }
    ROWS[3] = row('\xff', '', 2);
  });

  test('accepts keys with a time to live, which expire after their node restarts', () => {
    const fs = createDisk(buildEtcdBackup(ROWS));
    restore(fs, engine);
    const solo = start(fs, engine);
    const replies = ['soon', 'sooner'].flatMap((key) => {
      const operation = createPut(key, '1', encodeKeyLeaseTtl(5000));
      return [solo.ask(createWriteRequest(operation)), solo.ask({ kind: 'compact' })];
    });
    for (let i = 0; i < 20; i++) solo.turn();
    expect(replies).toMatchObject([
      [{ kind: 'done' }],
      [{ kind: 'ok' }],
      [{ kind: 'done' }],
      [{ kind: 'ok' }],
    ]);
    solo.node.stop();
    const again = start(fs, engine);
    const page = { ...EVERYTHING, range: createSingleKeyRange('soon') };
    expect(ask(again, page)).toMatchObject({ rows: [{ key: 'soon' }] });
    for (let i = 0; i < 10; i++) again.turn(1000);
    expect(ask(again, page)).toMatchObject({ rows: [] });
  });

  test('may be empty', () => {
    const fs = createDisk(encodeWithChecksum([{ name: 'key', keyValues: () => [] }]));
    restore(fs, engine);
    expect(ask(start(fs, engine), EVERYTHING)).toMatchObject({ revision: RESTORED, rows: [] });
  });
});

test('two restores of a snapshot share no revision, and each store rejects a watch from the other', () => {
  const [first, second] = [NOON_MS, NOON_MS + 2].map((epochMs) => {
    const fs = createDisk(buildEtcdBackup(ROWS));
    restore(fs, 'memory', epochMs);
    return start(fs, 'memory');
  });
  if (first === undefined || second === undefined) throw new Error('Two stores');
  const { revision: before } = ask(second, EVERYTHING);
  for (let i = 0; i < 100; i++) write(first);
  const { revision: after } = ask(first, EVERYTHING);
  expect(after).toBe(RESTORED + 100);
  expect(before).toBeGreaterThan(after);
  write(second);
  expect(watch(second, after)).toMatchObject({ kind: 'refused', reason: 'compacted' });
  expect(watch(first, before)).toMatchObject({ kind: 'refused', reason: 'futureRevision' });
});

test('revisions do not go back when the clock does', () => {
  const saved = computeRestoreRevision(9, NOON_MS) + 1000;
  expect(computeRestoreRevision(saved, 0)).toBeGreaterThan(saved + 1_000_000);
});

test('a backup is rejected if any byte was changed, or if it was truncated anywhere', () => {
  const bytes = buildEtcdBackup(ROWS);
  expect(verify(createDisk(bytes))).toEqual({ revision: 9, keys: 4, leases: 1, hadUsers: true });
  for (let i = 0; i < bytes.length; i += 97) {
    const flipped = new Uint8Array(bytes);
    flipped[i] = (flipped[i] ?? 0) ^ 1;
    expect(() => verify(createDisk(flipped)), `flipped at ${i}`).toThrow(
      /^Cannot re(?:ad|store) "backup.snapshot"/,
    );
    expect(() => verify(createDisk(bytes.subarray(0, i))), `cut at ${i}`).toThrow(/^Cannot re(?:ad|store)/);
  }
  expect(() => verify(createDisk(bytes.subarray(0, -1)))).toThrow(/truncated or extended$/);
});

test('revisions keep growing and keep 14 digits, however often and from whichever backup a store is restored', () => {
  const random = new Random('restores');
  const backups = [1];
  let newest = 1;
  for (let nowMs = NOON_MS; nowMs < Date.UTC(2056, 0);) {
    const first = computeRestoreRevision(random.pick([newest, random.pick(backups)]), nowMs);
    expect(first).toBeGreaterThan(newest);
    expect(first).toBeLessThan(1e14);
    const runsMs = random.pick([1, 1000, 3_600_000, 2 ** 31]);
    newest = first + 90 * runsMs;
    backups.push(first, newest);
    nowMs += runsMs;
  }
});

test('a backup that is ahead of the clock gives higher revisions at each restore', () => {
  const first = computeRestoreRevision(5e13, NOON_MS);
  expect(first).toBeGreaterThan(5e13);
  expect(computeRestoreRevision(5e13, NOON_MS + 1000)).toBeGreaterThan(first);
  expect(first).toBeLessThan(5.1e13);
});

describe('the database file of an etcd', () => {
  const database = buildEtcdBackup(ROWS.filter(({ lease }) => lease !== 99n)).subarray(0, -32);
  const withRow = (changes: Partial<KeyValue>): Uint8Array =>
    buildEtcdBackup([row('k', '', 5, changes)]).subarray(0, -32);

  test('is accepted without a checksum, also with unused pages at its end', () => {
    for (const bytes of [database, concatBytes([database, new Uint8Array(8192)])])
      expect(verify(createDisk(bytes))).toMatchObject({ revision: 9, keys: 3, lacksChecksum: true });
  });

  test.each([
    [/compressed with gzip; unpack it first/, gzipSync(database)],
    [/for a file from `export`, use `oxide-kv import`/, encodeUtf8('{"key":"a","value":"1"}\n')],
    [/the file was truncated/, database.subarray(0, -4096)],
    [/a key created at 6/, withRow({ createRevision: 6 })],
    [/a key created at 0/, withRow({ createRevision: 0 })],
    [/revision \d+ is out of range/, withRow({ modRevision: Number.MAX_SAFE_INTEGER })],
    [/out of order/, withRow({ modRevision: 3, createRevision: 3 })],
    [/its lease is missing/, withRow({ lease: 99n })],
  ])('is rejected with the reason %s', (reason, bytes) => {
    expect(() => verify(createDisk(bytes))).toThrow(reason);
  });

  test.each(['memory', 'lsm'] as const)('may have longer keys than this store accepts: %s', (engine) => {
    const key = 'k'.repeat(1_000_000);
    const fs = createDisk(withRow({ key }));
    restore(fs, engine);
    expect(ask(start(fs, engine), EVERYTHING)).toMatchObject({ rows: [{ key: 'apple' }, { key }] });
  });

  test('with random changes is either rejected as corrupt, or gives a store that starts', LONG, () => {
    const random = new Random('mutations');
    const used = [...database.keys()].filter((i) => database.subarray(i, i + 8).some((byte) => byte !== 0));
    const outcomes = new Set<string>();
    for (let i = 0; i < 600; i++) {
      const bytes = new Uint8Array(database);
      for (let n = random.int(1, 3); n > 0; n--)
        bytes[random.pick(used)] = random.pick([0, 1, 0xff, random.int(0, 255)]);
      const fs = createDisk(bytes);
      try {
        verify(fs);
      } catch (error) {
        expect(error).toBeInstanceOf(CorruptionError);
        outcomes.add('refused');
        continue;
      }
      const engine = random.pick(['memory', 'lsm'] as const);
      restore(fs, engine);
      outcomes.add(ask(start(fs, engine), EVERYTHING).kind);
    }
    expect(outcomes).toEqual(new Set(['refused', 'page']));
  });
});
