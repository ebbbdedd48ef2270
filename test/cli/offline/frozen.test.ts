/**
 * Tests data directories that earlier versions wrote. Every later version must find exactly the stored data in them. A new format
 * gets a new fixture, and the old fixtures never change.
 */
import { type Txn, createUnchangedSinceCompare, createPut, createTxn } from '../../../src/kv/operation.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import { readFileSync, readdirSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { toLatin1, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { READ_ALL, extractKeyValues } from '../../support/read-all.ts';
import { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { openDataDirectory } from '../../../src/storage/data-directory.ts';
import { openStore } from '../../../src/storage/open-store.ts';
import { SoloNode, createHello } from '../../node/solo.ts';
import { openKeyValues } from '../../../src/cli/offline/key-values.ts';
import { readAllFiles, inspectDirectory } from './support.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { LONG } from '../../support/long.ts';

const FIXTURE_FOLDER = new URL('../../fixtures/data/', import.meta.url);
const DIRECTORY = 'data';

interface Fixture {
  /** The keys and values as latin-1 strings, in key order. */
  readonly keyValues: readonly (readonly [string, string])[];
  readonly files: ReadonlyMap<string, Uint8Array>;
}

type Fields = Readonly<Record<string, unknown>>;

function toFields(value: unknown): Fields {
  return typeof value === 'object' && value !== null ? { ...value } : {};
}

function decodeBytes(text: unknown, base64: unknown): Uint8Array {
  return typeof base64 === 'string' ? new Uint8Array(Buffer.from(base64, 'base64')) : encodeUtf8(String(text));
}

function loadFixture(name: string): Fixture {
  const { rows, files } = toFields(JSON.parse(readFileSync(new URL(name, FIXTURE_FOLDER), 'utf8')));
  const contents = Object.entries(toFields(files)).map(([path, content]) => {
    const { text, base64, gzip } = toFields(content);
    return [
      path,
      gzip === undefined ? decodeBytes(text, base64) : new Uint8Array(gunzipSync(decodeBytes('', gzip))),
    ] as const;
  });
  const storedKeyValues: readonly unknown[] = Array.isArray(rows) ? rows : [];
  return {
    keyValues: storedKeyValues.map((row) => {
      const { key, keyBase64, value, valueBase64 } = toFields(row);
      return [toLatin1(decodeBytes(key, keyBase64)), toLatin1(decodeBytes(value, valueBase64))];
    }),
    files: new Map(contents),
  };
}

function createDisk({ files }: Fixture, directory: string): CrashFileSystem {
  const fs = new CrashFileSystem();
  fs.makeDirectory(directory);
  for (const [path, bytes] of files) {
    const slash = path.lastIndexOf('/');
    if (slash > 0) fs.makeDirectory(`${directory}/${path.slice(0, slash)}`);
    fs.overwriteFile(`${directory}/${path}`, bytes);
  }
  return fs;
}

const FIXTURE_NAMES = readdirSync(FIXTURE_FOLDER).filter((name) => name.startsWith('versions-'));

test('there is a fixture for each engine', () => {
  expect(FIXTURE_NAMES).toEqual(['versions-lsm.json', 'versions-memory.json']);
});

describe.each(FIXTURE_NAMES)('the directory fixture %s', (name) => {
  const fixture = loadFixture(name);

  test('is valid, and reading it changes nothing', () => {
    const fs = createDisk(fixture, 'data/node-1');
    const before = readAllFiles(fs);
    const report = inspectDirectory(fs, true);
    expect(report.findings).toEqual([]);
    expect(report.identity).toMatchObject({ nodeId: 1 });
    expect(report.engine).toBe(name === 'versions-lsm.json' ? 'lsm' : 'memory');
    expect(report.initialMembers).toEqual([1]);
    expect(report.log?.lastIndex).toBeGreaterThan(10);
    expect(readAllFiles(fs)).toEqual(before);
  });

  test('can be read offline, and reading its keys changes no file', () => {
    const fs = createDisk(fixture, 'data/node-1');
    const before = readAllFiles(fs);
    const { identity, log } = inspectDirectory(fs, false);
    const stored = openKeyValues({
      fs,
      path: 'data/node-1',
      engine: identity?.engine ?? 'memory',
      prefix: '',
    });
    // The fixture's last write was acknowledged, but the commit index that covers it was not persisted.
    expect(stored.index).toBe(log?.lastIndex);
    expect(stored.commitIndex).toBe(log?.hardState?.commit);
    expect(stored.commitIndex).toBe(stored.index - 1);
    expect(Array.from(stored.keyValues, ({ key, value }) => [key, value])).toEqual(fixture.keyValues);
    stored.close();
    expect(readAllFiles(fs)).toEqual(before);
    expect(fs.openFileCount).toBe(0);
  });

  test("can be opened by a node, which then has exactly the fixture's keys, also after a restart", () => {
    const fs = createDisk(fixture, DIRECTORY);
    const directory = openDataDirectory({
      fs,
      path: DIRECTORY,
      cluster: undefined,
      nodeId: 1,
      createDirectoryId: () => 'never used',
    });
    expect(directory.isNew).toBe(false);
    for (let boot = 1; boot <= 2; boot++) {
      const solo = new SoloNode({
        fs,
        voters: [1],
        dataDirectoryId: directory.dataDirectoryId,
        openStore: (disk, path) => openStore({ fs: disk, directory: path, choice: { kind: directory.engine } }),
      });
      solo.runTurns(10_000);
      const replies = solo.submit(READ_ALL);
      solo.runTurns();
      const [reply] = replies;
      expect(extractKeyValues(reply)?.map(({ key, value }) => [key, toLatin1(value)])).toEqual(fixture.keyValues);
      const writeReplies = solo.submit(createWriteRequest(createPut('color', 'red')));
      solo.runTurns();
      expect(writeReplies).toMatchObject([{ kind: 'done' }]);
    }
  });
});

function createTxnWithTenChildren(create: (i: number) => Txn): Txn {
  return createTxn(
    [],
    Array.from({ length: 10 }, (_, i) => create(i)),
  );
}

test(
  'an old log entry is replayed even if it exceeds the current limit on the keys that a transaction may read',
  LONG,
  () => {
    const fixture = loadFixture('log-without-budget.json');
    const fs = createDisk(fixture, DIRECTORY);
    const { dataDirectoryId } = openDataDirectory({
      fs,
      path: DIRECTORY,
      cluster: undefined,
      nodeId: 1,
      createDirectoryId: () => 'never used',
    });
    const solo = new SoloNode({ fs, voters: [1], dataDirectoryId });
    solo.runTurns(10_000);
    const replies = solo.submit(READ_ALL);
    solo.runTurns();
    expect(extractKeyValues(replies[0])?.map(({ key, value }) => [key, toLatin1(value)])).toEqual(fixture.keyValues);

    const puts = createTxnWithTenChildren((i) =>
      createTxn(
        [],
        Array.from({ length: 100 }, (_, j) => createPut(`k/${i}/${j}`, '')),
      ),
    );
    const compares = createTxnWithTenChildren(() =>
      createTxn(
        Array.from({ length: 60 }, () => createUnchangedSinceCompare(createPrefixRange('k/'), 1000)),
        [],
      ),
    );
    solo.submit(createWriteRequest(puts));
    const compareReplies = solo.submit(createWriteRequest(compares));
    solo.runTurns();
    expect(compareReplies).toMatchObject([{ result: { kind: 'rejected', reason: 'tooManyVisits' } }]);
  },
);

test('a node recovers its vote, log and known peers from the fixture of a cluster member, and can then become leader', () => {
  const fixture = loadFixture('member-memory.json');
  const fs = createDisk(fixture, DIRECTORY);
  const { dataDirectoryId } = openDataDirectory({
    fs,
    path: DIRECTORY,
    cluster: 'frozen',
    nodeId: 1,
    createDirectoryId: () => 'never used',
  });
  const solo = new SoloNode({ fs, cluster: 'frozen', dataDirectoryId });
  const { raft } = solo.node.status();
  expect(raft).toMatchObject({ term: 1, vote: 1, commit: 8, last: { index: 9, term: 1 } });
  // Node 2 sends the data directory id that the fixture has recorded for it. Node 3 sends a new one, as if it had lost its data
  // directory.
  const knownPeerHello = {
    ...createHello(2),
    cluster: 'frozen',
    dataDirectoryId: '48e4103f-7b20-4771-acc3-b70eb08636c4',
  };
  solo.deliver(2, { ...knownPeerHello, bootIds: [{ bootCount: 1, progressCounter: 0, runId: 1259498962 }] });
  solo.deliver(3, { ...createHello(3), cluster: 'frozen' });
  solo.runTurns();
  expect([2, 3].map((id) => solo.node.isAccepted(id))).toEqual([true, false]);
  const term = solo.becomeLeader();
  solo.deliverRaft(2, { kind: 'appendReply', term, match: 10, round: 1 });
  solo.runTurns();
  const replies = solo.submit({ ...READ_ALL, serializable: true });
  solo.runTurns();
  expect(extractKeyValues(replies[0])?.map(({ key, value }) => [key, toLatin1(value)])).toEqual(fixture.keyValues);
});
