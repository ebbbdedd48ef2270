/**
 * Checks that a node with damaged data restarts without that data if it has peers. It must not vote until a snapshot
 * has repaired it.
 */

import { afterEach, describe, expect, test, vi } from 'vitest';
import { CorruptionError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Request } from '../../../src/net/protocol.ts';
import { makeEntry } from '../../../src/raft/entry.ts';
import { bootstrapConfig, toPlainConfig } from '../../../src/raft/membership.ts';
import { type CrashFileSystem, PowerCut } from '../../../src/sim/engine/disk.ts';
import { crc32 } from '../../../src/storage/checksum.ts';
import { formatManifestName } from '../../../src/storage/lsm/file-names.ts';
import { readManifest } from '../../../src/storage/lsm/manifest.ts';
import { encodeSnapshot } from '../../../src/storage/snapshot-file.ts';
import { failNthCall } from '../../support/disk-faults.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { createGetRequest } from '../../support/requests.ts';
import { SoloNode, createPutEntries, createSnapshotPart } from '../solo.ts';
import {
  LSM_STORAGE,
  breakCheckpoints,
  createDamagedDisk,
  createPutRequest,
  damageFiles,
  expectNothingSetAside,
  expectRepaired,
  findDataDirectory,
  readChecksums,
  requestFromLeader,
  startClusterWithData,
  takeEventLog,
} from './damaged-files.ts';

const createReadRequest = (key: string): Request => createGetRequest(key);

/** Reads every key through a node, and returns whether any read failed. */
function hasFailedRead(network: NodeNetwork, id: number): boolean {
  return Array.from({ length: 100 }, (_, i) => network.submitAndWait(id, createReadRequest(`k${i}`)).kind).includes(
    'error',
  );
}

describe.each([
  ['snapshot', { kind: 'memory' }],
  ['LSM tree', LSM_STORAGE],
] as const)('a damaged %s', (_, storage) => {
  const folder = storage.kind === 'lsm' ? 'lsm' : 'snapshots';
  test('is detected at startup, and the node starts without data and is repaired by its peers', () => {
    const network = startClusterWithData(storage);
    const leader = network.leader?.id ?? 0;
    const damagedNode = leader === 1 ? 2 : 1;
    const before = network.host(damagedNode).runningNode.status();
    network.crash(damagedNode);
    const { fs } = network.host(damagedNode);
    const dataDirectory = findDataDirectory(fs);
    const name = damageFiles(fs, `${dataDirectory}/${folder}`, storage.kind === 'lsm' ? 'MANIFEST-' : '.jsonl');
    expect(network.start(damagedNode)).toBe(true);
    const { runningNode } = network.host(damagedNode);
    expect(runningNode.status()).toMatchObject({ keys: 0, raft: { last: { index: 0 }, commit: 0 } });
    expect(runningNode.status().raft.term).toBeGreaterThanOrEqual(before.raft.term);
    expect(runningNode.inspector.getInvariantState().isAbstaining).toBe(true);
    expect(takeEventLog(network, damagedNode)).toMatch(
      /does not campaign until a leader has brought its log up to entry \d+; its data were damaged and are set aside in "damaged-data": Cannot /,
    );
    expect(fs.list(`${dataDirectory}/damaged-data`)).toContain(name);
    network.run(network.nowMs + 3000);
    expect(runningNode.inspector.getInvariantState().isAbstaining).toBe(false);
    expect(takeEventLog(network, damagedNode)).toContain('may vote again: the lost entries are restored');
    expectRepaired(network, damagedNode);
    // The node votes again, so it and one other node can elect a leader and accept writes.
    network.crash(network.leader?.id ?? 0);
    network.runUntilElected();
    expect(requestFromLeader(network, createPutRequest('after')).kind).toBe('done');
    expect(requestFromLeader(network, createReadRequest('k7')).kind).toBe('read');
  });

  test('on the leader causes a leader change, and no acknowledged write is lost', () => {
    const network = startClusterWithData(storage);
    const leader = network.leader?.id ?? 0;
    const { fs } = network.host(leader);
    if (storage.kind === 'memory') network.crash(leader);
    damageFiles(fs, `${findDataDirectory(fs)}/${folder}`, storage.kind === 'lsm' ? '.sst' : '.jsonl');
    if (storage.kind === 'memory') {
      expect(network.start(leader)).toBe(true);
    } else {
      // A table is read only when a request needs it.
      expect(hasFailedRead(network, leader)).toBe(true);
      expect(network.host(leader).runningNode.mustRestart).toBe(true);
      expect(takeEventLog(network, leader)).toContain('starts again without its data');
      network.crash(leader);
      expect(network.start(leader)).toBe(true);
    }
    network.runUntilElected();
    expect(network.leader?.id).not.toBe(leader);
    network.run(network.nowMs + 3000);
    expectRepaired(network, leader);
    for (const key of ['k0', 'k50', 'k99']) {
      expect(network.submitAndWait(leader, createReadRequest(key)).kind).toBe('read');
    }
  });

  test('on the only voter stops the node, which reports the damaged file and changes nothing on disk', () => {
    const network = new NodeNetwork({ nodes: 1, seed: 1, storage, snapshotEntries: 30 });
    network.runUntilElected();
    for (let i = 0; i < 100; i++) expect(network.submitAndWait(1, createPutRequest(`k${i}`)).kind).toBe('done');
    const { fs } = network.host(1);
    const names = fs.list('data/wal');
    const isLsm = storage.kind === 'lsm';
    damageFiles(fs, `${findDataDirectory(fs)}/${isLsm ? 'lsm' : 'snapshots'}`, isLsm ? '.sst' : '.jsonl');
    if (storage.kind === 'memory') {
      network.crash(1);
      expect(() => network.start(1)).toThrow(CorruptionError);
    } else {
      expect(hasFailedRead(network, 1)).toBe(true);
      expect(network.host(1).runningNode.mustRestart).toBe(false);
      expect(takeEventLog(network, 1)).toMatch(/stops voting and acknowledging: Cannot read table "data\/lsm\//);
    }
    expect(fs.list('data/wal')).toEqual(names);
    expect([fs.exists('data/damage.json'), fs.exists('data/damaged-data')]).toEqual([false, false]);
  });
});

afterEach(() => void vi.restoreAllMocks());

describe.each([
  ['memory', { kind: 'memory' }],
  ['lsm', LSM_STORAGE],
] as const)('inconsistent data with valid checksums, with the %s engine', (_, storage) => {
  const folders = ['wal', 'snapshots', 'lsm'];

  test('a checkpoint that cannot be restored makes every start fail, and no file is changed', () => {
    breakCheckpoints();
    const network = startClusterWithData(storage);
    for (const id of [1, 2, 3]) {
      network.crash(id);
      const { fs } = network.host(id);
      const before = readChecksums(fs, folders);
      for (let i = 0; i < 2; i++) expect(() => network.start(id)).toThrow(/Cannot restore state/);
      expect(readChecksums(fs, folders)).toEqual(before);
      expectNothingSetAside(fs);
    }
  });

  test('a missing file stops the node', () => {
    const network = startClusterWithData(storage);
    network.crash(1);
    const { fs } = network.host(1);
    for (const path of readChecksums(fs, folders).keys()) if (/\.(?:sst|jsonl)$/.test(path)) fs.remove(path);
    const before = readChecksums(fs, folders);
    expect(() => network.start(1)).toThrow(CorruptionError);
    // Opening the log truncates the zeros at its end, so only the names are compared.
    expect([...readChecksums(fs, folders).keys()]).toEqual([...before.keys()]);
    expectNothingSetAside(fs);
  });

  test('a snapshot from the leader that cannot be restored stops the follower, which keeps its own checkpoint', () => {
    const network = startClusterWithData(storage);
    const laggingNode = network.leader?.id === 1 ? 2 : 1;
    network.crash(laggingNode);
    breakCheckpoints();
    for (let i = 0; i < 300; i++) expect(requestFromLeader(network, createPutRequest(`more${i}`)).kind).toBe('done');
    network.run(network.nowMs + 500);
    vi.restoreAllMocks();
    network.start(laggingNode);
    network.run(network.nowMs + 3000);
    expect(takeEventLog(network, laggingNode)).toContain('stops voting and acknowledging: Cannot restore state');
    expectNothingSetAside(network.host(laggingNode).fs);
    network.crash(laggingNode);
    expect(network.start(laggingNode)).toBe(true);
    expect(network.host(laggingNode).runningNode.status().keys).toBeGreaterThan(50);
  });
});

describe('invalid input with a valid checksum stops a follower, which keeps its data', () => {
  const appendHeader = { kind: 'append', term: 3, round: 1, prev: { index: 3, term: 2 } } as const;

  function expectNodeToStop(send: (solo: SoloNode) => void, reasonPattern: RegExp): void {
    const solo = new SoloNode().completeHandshakes();
    solo.deliver(2, createSnapshotPart(3, appendHeader.prev));
    solo.runTurns();
    const before = readChecksums(solo.fs, ['snapshots']);
    send(solo);
    solo.runTurns();
    expect(JSON.stringify(solo.node.status())).toMatch(reasonPattern);
    expect(solo.node.mustRestart).toBe(false);
    expect([...readChecksums(solo.fs, ['snapshots'])]).toEqual(expect.arrayContaining([...before]));
    expectNothingSetAside(solo.fs);
  }

  test('a committed entry that is not a command', () => {
    const entries = [makeEntry({ term: 3, index: 4, kind: 'command', payload: Uint8Array.of(0xee, 0) })];
    expectNodeToStop((solo) => solo.deliverRaft(2, { ...appendHeader, commit: 4, entries }), /kind is 0xee/);
  });

  test('a snapshot with a line that is not a valid key-value record', () => {
    const position = { index: 9, term: 3 };
    const meta = { ...position, config: toPlainConfig(bootstrapConfig([1, 2, 3])) };
    const bytes = Buffer.concat([...encodeSnapshot(meta, [], [['{}']])]);
    const sizeAndChecksums = { totalBytes: bytes.length, crc32: crc32(bytes), partCrc32: crc32(bytes) };
    const part = { ...createSnapshotPart(3, position), ...sizeAndChecksums, transferId: 2, bytes };
    expectNodeToStop((solo) => solo.deliver(2, part), /it is not a version/);
  });
});

/** Truncates an LSM manifest after its first record. The manifest stays valid, but no longer lists the tables. */
function truncateManifest(fs: CrashFileSystem, directory: string): void {
  const manifest = readManifest({ fs, directory }) ?? expect.fail('no manifest');
  const path = `${directory}/${formatManifestName(manifest.number)}`;
  expect(manifest.endOffset).toBeGreaterThan(manifest.firstRecordBytes);
  fs.overwriteFile(path, fs.peekFile(path).slice(0, manifest.firstRecordBytes));
}

function listTables(fs: CrashFileSystem, folder: string): readonly string[] {
  return fs.list(folder).filter((name) => name.endsWith('.sst'));
}

describe('a manifest that is truncated at a record boundary', () => {
  test('stops the only voter, which detects the loss from its log and keeps all its tables', () => {
    const network = new NodeNetwork({
      nodes: 1,
      seed: 1,
      storage: LSM_STORAGE,
      snapshotEntries: 30,
      trailingEntries: 5,
      segmentBytesMax: 2000,
    });
    network.runUntilElected();
    for (let i = 0; i < 100; i++) expect(network.submitAndWait(1, createPutRequest(`k${i}`)).kind).toBe('done');
    network.crash(1);
    const { fs } = network.host(1);
    const dataDirectory = findDataDirectory(fs);
    const tables = listTables(fs, `${dataDirectory}/lsm`);
    expect(tables.length).toBeGreaterThan(1);
    truncateManifest(fs, `${dataDirectory}/lsm`);
    expect(() => network.start(1)).toThrow(CorruptionError);
    expect(listTables(fs, `${dataDirectory}/lsm`)).toEqual(tables);
  });

  test('also stops a node that has peers, because no checksum fails, and the node keeps its tables', () => {
    const network = startClusterWithData(LSM_STORAGE);
    const damagedNode = network.leader?.id === 1 ? 2 : 1;
    network.crash(damagedNode);
    const { fs } = network.host(damagedNode);
    const dataDirectory = findDataDirectory(fs);
    const tables = listTables(fs, `${dataDirectory}/lsm`);
    truncateManifest(fs, `${dataDirectory}/lsm`);
    expect(() => network.start(damagedNode)).toThrow(/the log begins after/);
    expect(listTables(fs, `${dataDirectory}/lsm`)).toEqual(tables);
  });
});

describe('a node that sets its damaged data aside', () => {
  test('keeps its term, its vote, and the last index of its log', () => {
    const fs = createDamagedDisk();
    const solo = new SoloNode({ fs, seed: 2 }).completeHandshakes();
    expect(solo.node.inspector.getInvariantState()).toMatchObject({ isAbstaining: true, raft: { term: 4, vote: 3 } });
    expect(solo.node.status().problems).toContainEqual(expect.stringContaining('it has lost entries up to 5 '));
    const sent = solo.runTurns(60_000);
    expect(sent.filter(({ envelope }) => envelope.kind === 'raft')).toEqual([]);
    solo.node.stop();
  });

  test.each([
    [{ index: 4, term: 3 }, false],
    [{ index: 9, term: 2 }, false],
    [{ index: 5, term: 3 }, true],
    [{ index: 4, term: 4 }, true],
  ])('compares the log of a candidate, %o, with the lost log', (last, granted) => {
    const solo = new SoloNode({ fs: createDamagedDisk(), seed: 2 }).completeHandshakes();
    solo.runTurns(60_000);
    const requestVote = (term: number, isPreVote: boolean): readonly unknown[] => {
      solo.deliverRaft(2, { kind: 'vote', term, isPreVote, last });
      return solo.runTurns().flatMap(({ envelope }) => (envelope.kind === 'raft' ? [envelope.message] : []));
    };
    // The node has voted for n3 in term 4.
    expect(requestVote(4, false)).toMatchObject([{ kind: 'voteReply', granted: false }]);
    expect(requestVote(5, true)).toMatchObject([{ kind: 'voteReply', granted }]);
    expect(requestVote(5, false)).toMatchObject([{ kind: 'voteReply', granted }]);
    solo.node.stop();
  });

  test('abstains until its log has an entry of the term in which it lost its data', () => {
    const solo = new SoloNode({ fs: createDamagedDisk(), seed: 2 }).completeHandshakes();
    solo.deliver(3, createSnapshotPart(4, { index: 3, term: 2 }));
    solo.runTurns();
    // The node has acknowledged entry 5, so it must abstain while its log ends at index 4. It still abstains at index
    // 5, because it records the loss with its own term (4), not with the term of its last entry (3).
    for (const [last, isAbstaining] of [
      [{ index: 4, term: 3 }, true],
      [{ index: 5, term: 3 }, true],
      [{ index: 9, term: 3 }, true],
      [{ index: 10, term: 4 }, false],
    ] as const) {
      const prev = solo.node.status().raft.last;
      const entries = createPutEntries(last.term, prev.index + 1, last.index);
      solo.deliverRaft(3, { kind: 'append', term: 4, round: 1, commit: 0, prev, entries });
      solo.runTurns();
      expect(solo.node.inspector.getInvariantState()).toMatchObject({ isAbstaining, raft: { last } });
    }
    solo.node.stop();
  });

  test('keeps its term and vote, and still abstains from elections, after a power cut at any file system call', () => {
    for (let callNumber = 1; ; callNumber++) {
      const fs = createDamagedDisk();
      const log = fs.peekFile('data/wal/000001.wal').slice();
      fs.intercept = failNthCall(fs.callCount + callNumber, { kind: 'powerCut' });
      try {
        new SoloNode({ fs }).node.stop();
        expect(callNumber).toBeGreaterThan(25);
        break;
      } catch (error) {
        expect(error, `call ${callNumber}`).toBeInstanceOf(PowerCut);
      }
      const crashedFs = fs.crash(new Random(callNumber));
      const solo = new SoloNode({ fs: crashedFs });
      const { raft, isAbstaining } = solo.node.inspector.getInvariantState();
      expect([raft.term, raft.vote, isAbstaining, raft.last.index], `call ${callNumber}`).toEqual([4, 3, true, 0]);
      solo.node.stop();
      expect(crashedFs.exists('data/damage.json'), `call ${callNumber}`).toBe(false);
      expect(crashedFs.list('data/damaged-data').length, `call ${callNumber}`).toBeGreaterThan(0);
      // An operator can still find the original log.
      expect(crashedFs.peekFile('data/damaged/000001.wal'), `call ${callNumber}`).toEqual(log);
    }
  });
});

describe('a manifest whose last records fail their checksums, like a torn write', () => {
  const compactingStorage = { ...LSM_STORAGE, options: { ...LSM_STORAGE.options, level0CompactionTrigger: 2 } };

  test.each([
    ['its intact records refer to an old checkpoint, or to none', LSM_STORAGE],
    ['its intact records refer to tables that were since merged', compactingStorage],
  ])('is repaired by peers if %s', (_, storage) => {
    for (const zeroedFraction of [0.3, 0.999]) {
      const network = startClusterWithData(storage);
      const damagedNode = network.leader?.id === 1 ? 2 : 1;
      network.crash(damagedNode);
      const { fs } = network.host(damagedNode);
      const directory = `${findDataDirectory(fs)}/lsm`;
      const { number, firstRecordBytes, endOffset } = readManifest({ fs, directory }) ?? expect.fail('no manifest');
      const path = `${directory}/${formatManifestName(number)}`;
      const start = firstRecordBytes + Math.floor((endOffset - firstRecordBytes) * (1 - zeroedFraction));
      fs.overwriteFile(path, fs.peekFile(path).slice().fill(0, start));
      expect(network.start(damagedNode)).toBe(true);
      network.run(network.nowMs + 3000);
      expectRepaired(network, damagedNode);
    }
  });
});
