/**
 * Checks that a node with damaged data restarts without that data if it has peers. It must not vote until a snapshot has repaired
 * it.
 */
import { LONG, markMatchingTestsAsLong } from '../support/long.ts';
import { createGetRequest } from '../support/requests.ts';
import { createPut } from '../../src/kv/operation.ts';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { crc32 } from '../../src/storage/checksum.ts';
import { encodeSnapshot } from '../../src/storage/snapshot-file.ts';
import { type MemberChange, bootstrapConfig, hasOtherVoters, toPlainConfig } from '../../src/raft/membership.ts';
import { makeEntry } from '../../src/raft/entry.ts';
import { CorruptionError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import type { Reply, Request } from '../../src/net/protocol.ts';
import { type CrashFileSystem, type Fault, PowerCut } from '../../src/sim/engine/disk.ts';
import { formatManifestName } from '../../src/storage/lsm/file-names.ts';
import { readManifest } from '../../src/storage/lsm/manifest.ts';
import { DEFAULT_LSM_OPTIONS } from '../../src/storage/lsm/table-format.ts';
import type { StorageChoice } from '../../src/storage/open-store.ts';
import { NodeNetwork } from '../support/node-network.ts';
import { SoloNode, createDisk, createPutEntries, createSnapshotPart } from './solo.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { failNthCall } from '../support/disk-faults.ts';

const createPutRequest = (key: string): Request => createWriteRequest(createPut(key, 'v'.repeat(40)));
const createReadRequest = (key: string): Request => createGetRequest(key);
/** An LSM engine with small limits, so that data is flushed from memory to tables quickly. */
const LSM_STORAGE = {
  kind: 'lsm',
  options: {
    ...DEFAULT_LSM_OPTIONS,
    memtableBytesMax: 2048,
    tableBytesMax: 2048,
    blockBytes: 256,
    cacheBytesMax: 0,
    level0CompactionTrigger: 100,
    level0TablesMax: 200,
  },
} satisfies StorageChoice;

function flipBit(fs: CrashFileSystem, path: string, offset: number): void {
  const bytes = fs.peekFile(path).slice();
  bytes[offset] = (bytes[offset] ?? 0) ^ 4;
  fs.overwriteFile(path, bytes);
}

/** Flips a bit in every file whose name starts or ends with `prefixOrSuffix`, and returns the name of one of those files. */
function damageFiles(fs: CrashFileSystem, folder: string, prefixOrSuffix: string): string {
  const names = fs.list(folder).filter((name) => name.endsWith(prefixOrSuffix) || name.startsWith(prefixOrSuffix));
  expect(names).not.toEqual([]);
  for (const name of names) flipBit(fs, `${folder}/${name}`, 20);
  return names.at(-1) ?? '';
}

function findDataDirectory(fs: CrashFileSystem): string {
  return fs.list('.').find((name) => fs.exists(`${name}/wal`)) ?? '.';
}

/** Starts three nodes with 100 keys, whose logs begin after a snapshot. */
function startClusterWithData(storage: StorageChoice): NodeNetwork {
  const network = new NodeNetwork({
    nodes: 3,
    seed: 5,
    storage,
    snapshotEntries: 30,
    trailingEntries: 5,
    segmentBytesMax: 2000,
  });
  network.runUntilElected();
  for (let i = 0; i < 100; i++) expect(requestFromLeader(network, createPutRequest(`k${i}`)).kind).toBe('done');
  network.run(network.nowMs + 500);
  return network;
}

function requestFromLeader(network: NodeNetwork, request: Request): Reply {
  return network.submitAndWait(network.leader?.id ?? 1, request);
}

function takeEventLog(network: NodeNetwork, id: number): string {
  return network
    .host(id)
    .takeEvents()
    .map(({ text }) => text)
    .join('\n');
}

/** Reads every key through a node, and returns whether any read failed. */
function hasFailedRead(network: NodeNetwork, id: number): boolean {
  return Array.from({ length: 100 }, (_, i) => network.submitAndWait(id, createReadRequest(`k${i}`)).kind).includes(
    'error',
  );
}

function expectRepaired(network: NodeNetwork, id: number): void {
  const { runningNode } = network.host(id);
  const leader = network.leader?.runningNode ?? runningNode;
  expect(runningNode.status().raft.last).toEqual(leader.status().raft.last);
  expect(runningNode.stateHash).toBe(leader.stateHash);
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
    expect(runningNode.getInvariantState().isAbstaining).toBe(true);
    expect(takeEventLog(network, damagedNode)).toMatch(
      /does not vote until a leader has brought its log up to entry \d+; its data were damaged and are set aside in "damaged-data": Cannot /,
    );
    expect(fs.list(`${dataDirectory}/damaged-data`)).toContain(name);
    network.run(network.nowMs + 3000);
    expect(runningNode.getInvariantState().isAbstaining).toBe(false);
    expect(takeEventLog(network, damagedNode)).toContain('may vote again: the lost entries are restored');
    expectRepaired(network, damagedNode);
    // The node votes again, so it and one other node can elect a leader and accept writes.
    network.crash(network.leader?.id ?? 0);
    network.runUntilElected();
    expect(requestFromLeader(network, createPutRequest('after')).kind).toBe('done');
    expect(requestFromLeader(network, createReadRequest('k7')).kind).toBe('read');
  });

  test('on the leader causes a leader change, and no acknowledged write is lost', LONG, () => {
    const network = startClusterWithData(storage);
    const leader = network.leader?.id ?? 0;
    const { fs } = network.host(leader);
    if (storage.kind === 'memory') network.crash(leader);
    damageFiles(fs, `${findDataDirectory(fs)}/${folder}`, storage.kind === 'lsm' ? '.sst' : '.jsonl');
    if (storage.kind === 'memory') expect(network.start(leader)).toBe(true);
    else {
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
    for (const key of ['k0', 'k50', 'k99'])
      expect(network.submitAndWait(leader, createReadRequest(key)).kind).toBe('read');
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

/** Returns the checksum of each file in the given subdirectories of a node's data directory. */
function readChecksums(fs: CrashFileSystem, folders: readonly string[]): ReadonlyMap<string, number> {
  const dataDirectory = findDataDirectory(fs);
  const paths = folders
    .filter((folder) => fs.exists(`${dataDirectory}/${folder}`))
    .flatMap((folder) => fs.list(`${dataDirectory}/${folder}`).map((name) => `${dataDirectory}/${folder}/${name}`));
  return new Map(paths.map((path) => [path, crc32(fs.peekFile(path))]));
}

/** Asserts that the node has not moved any files into a directory for damaged data. */
function expectNothingSetAside(fs: CrashFileSystem): void {
  expect(fs.list(findDataDirectory(fs)).filter((name) => name.startsWith('damage'))).toEqual([]);
}

/** Simulates a bug that makes all nodes write checkpoints that have valid checksums but cannot be restored. */
function breakCheckpoints(): void {
  vi.spyOn(StateMachine.prototype, 'formatStateLines').mockReturnValue(['{"revision":0}']);
}

afterEach(() => void vi.restoreAllMocks());

describe.each([
  ['memory', { kind: 'memory' }],
  ['lsm', LSM_STORAGE],
] as const)(
  'inconsistent data with valid checksums, with the %s engine',
  markMatchingTestsAsLong(/lsm/),
  (_, storage) => {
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

    test(
      'a snapshot from the leader that cannot be restored stops the follower, which keeps its own checkpoint',
      LONG,
      () => {
        const network = startClusterWithData(storage);
        const laggingNode = network.leader?.id === 1 ? 2 : 1;
        network.crash(laggingNode);
        breakCheckpoints();
        for (let i = 0; i < 300; i++)
          expect(requestFromLeader(network, createPutRequest(`more${i}`)).kind).toBe('done');
        network.run(network.nowMs + 500);
        vi.restoreAllMocks();
        network.start(laggingNode);
        network.run(network.nowMs + 3000);
        expect(takeEventLog(network, laggingNode)).toContain('stops voting and acknowledging: Cannot restore state');
        expectNothingSetAside(network.host(laggingNode).fs);
        network.crash(laggingNode);
        expect(network.start(laggingNode)).toBe(true);
        expect(network.host(laggingNode).runningNode.status().keys).toBeGreaterThan(50);
      },
    );
  },
);

describe.each([
  ['memory', { kind: 'memory' }],
  ['lsm', LSM_STORAGE],
] as const)('automatic repair with the %s engine', (_, storage) => {
  const folders = ['wal', 'snapshots', 'lsm'];
  const [folder, suffix] = storage.kind === 'lsm' ? ['data/lsm', '.state'] : ['data/snapshots', '.jsonl'];
  const ADD_NODE_2: MemberChange = { kind: 'add', node: 2, address: 'host-2:1' };
  const REMOVE_NODE_1: MemberChange = { kind: 'remove', node: 1 };

  function writeAndCompact(network: NodeNetwork, count: number): void {
    for (let i = 0; i < count; i++) expect(requestFromLeader(network, createPutRequest(`k${i}`)).kind).toBe('done');
    network.run(network.nowMs + 200);
    for (const { id } of network.upHosts) expect(network.submitAndWait(id, { kind: 'compact' }).kind).toBe('ok');
  }

  function changeMembers(network: NodeNetwork, change: MemberChange): void {
    network.submit(network.runUntilElected().id, { kind: 'changeMembers', changes: [change] });
    network.run(network.nowMs + 1500);
  }

  /** Starts a cluster with the only voter n1, which has a snapshot, and an empty n2 that waits to be added. */
  function startOneVoter(): NodeNetwork {
    const network = new NodeNetwork({ nodes: 1, seed: 3, storage, segmentBytesMax: 1000 });
    network.runUntilElected();
    writeAndCompact(network, 3);
    network.join();
    return network;
  }

  function startTwoVoters(): NodeNetwork {
    const network = startOneVoter();
    changeMembers(network, ADD_NODE_2);
    writeAndCompact(network, 3);
    expect(network.host(2).runningNode.status().raft.config.voters).toEqual([1, 2]);
    return network;
  }

  function expectStartToChangeNothing(network: NodeNetwork, id: number): void {
    const { fs } = network.host(id);
    const names = [...readChecksums(fs, folders).keys()];
    expect(() => network.start(id)).toThrow(CorruptionError);
    expect([...readChecksums(fs, folders).keys()]).toEqual(names);
    expectNothingSetAside(fs);
  }

  /** Damages the oldest record of a stopped node's log, which hides all configurations in the log from its recovery. */
  function damageLog(network: NodeNetwork, id: number): void {
    const { fs } = network.host(id);
    flipBit(fs, `data/wal/${fs.list('data/wal')[0] ?? ''}`, 60);
  }

  test('an outvoted node raises the alarm, keeps its files, and does not start again', () => {
    const network = startOneVoter();
    changeMembers(network, ADD_NODE_2);
    changeMembers(network, { kind: 'add', node: network.join(), address: 'host-3:1' });
    network.stopChecking();
    // In its turns, n3 computes a hash that no other node has.
    const { runningNode, fs } = network.host(3);
    const turn = runningNode.turn.bind(runningNode);
    vi.spyOn(runningNode, 'turn').mockImplementation((...parameters) => {
      const spy = vi.spyOn(StateMachine.prototype, 'stateHash').mockReturnValue('different');
      turn(...parameters);
      spy.mockRestore();
    });
    expect(requestFromLeader(network, createPutRequest('k')).kind).toBe('done');
    expect(network.runUntil(() => runningNode.status().storage === 'failed', 20_000)).toBe(true);
    expect(runningNode.mustRestart).toBe(false);
    network.crash(3);
    expect(() => network.start(3)).toThrow(/contradict those of other nodes: At entry \d+ the state of a majority/);
    expectNothingSetAside(fs);
  });

  test('the only voter keeps its damaged snapshot although its log no longer tells that the founder has left', () => {
    const network = startTwoVoters();
    changeMembers(network, REMOVE_NODE_1);
    network.crash(1);
    network.runUntilElected();
    writeAndCompact(network, 40);
    // The log segments are deleted one per turn.
    network.run(network.nowMs + 500);
    network.crash(2);
    damageFiles(network.host(2).fs, folder, suffix);
    expectStartToChangeNothing(network, 2);
  });

  test.each<Fault>([{ kind: 'powerCut' }, { kind: 'error', errno: 'ENOSPC' }])(
    'a node that has committed alone keeps its damaged log, after %j at any call during the removal of its peer',
    LONG,
    (fault) => {
      for (let callNumber = 1, hasFailed = true; hasFailed; callNumber++) {
        const network = startTwoVoters();
        const host = network.host(2);
        const firstFailedCall = host.fs.callCount + callNumber;
        // A full disk stays full for new files, while the log can still grow into space that it has allocated.
        host.fs.intercept = ({ number, kind }) =>
          (fault.kind === 'powerCut' ? number === firstFailedCall : number >= firstFailedCall && kind === 'create')
            ? fault
            : undefined;
        changeMembers(network, REMOVE_NODE_1);
        hasFailed = !host.isUp || host.runningNode.status().storage !== 'ok';
        if (fault.kind === 'powerCut') host.fs.intercept = () => undefined;
        if (!host.isUp) network.start(2);
        network.run(network.nowMs + 3000);
        const { config, commit, configIndex } = host.runningNode.status().raft;
        const isAlone = !hasOtherVoters(config, 2) && commit >= configIndex;
        expect(isAlone || hasFailed).toBe(true);
        if (!isAlone) continue;
        network.cutPower(2);
        damageLog(network, 2);
        expectStartToChangeNothing(network, 2);
      }
    },
  );

  test('the only voter keeps its damaged snapshot until the addition of a second voter is committed', () => {
    const network = startOneVoter();
    const { runningNode, fs } = network.host(1);
    network.submit(1, { kind: 'changeMembers', changes: [ADD_NODE_2] });
    expect(network.runUntil(() => runningNode.status().raft.config.voters.includes(2), 5000)).toBe(true);
    network.crash(2);
    network.crash(1);
    damageFiles(fs, folder, suffix);
    expectStartToChangeNothing(network, 1);
  });

  test('a former only voter is repaired by the voter that was added', () => {
    const network = startTwoVoters();
    network.submitAndWait(1, { kind: 'transferLeader', to: 2 });
    network.run(network.nowMs + 200);
    network.stopChecking();
    network.crash(1);
    damageFiles(network.host(1).fs, folder, suffix);
    expect(network.start(1)).toBe(true);
    network.run(network.nowMs + 3000);
    expectRepaired(network, 1);
    expect(network.host(1).fs.exists('data/only-voter')).toBe(false);
  });

  test.each([
    ['at the same index', false],
    ['once its disk has space', true],
  ])('a leader replaces its damaged snapshot %s, and repairs a follower with it', (_when, isDiskFull) => {
    const network = new NodeNetwork({ nodes: 3, seed: 5, storage });
    const leader = network.runUntilElected();
    const follower = network.host(leader.id === 1 ? 2 : 1);
    writeAndCompact(network, 10);
    const { snapshotIndex, raft } = leader.runningNode.status();
    network.stopChecking();
    network.crash(follower.id);
    for (const { fs } of [leader, follower]) damageFiles(fs, folder, suffix);
    network.start(follower.id);
    if (isDiskFull) {
      leader.fs.intercept = ({ kind, path }) =>
        kind === 'create' && path.startsWith(folder) ? { kind: 'error', errno: 'ENOSPC' } : undefined;
      network.run(network.nowMs + 3000);
      expect(follower.runningNode.status().keys).toBe(0);
      leader.fs.intercept = () => undefined;
    }
    network.run(network.nowMs + 3000);
    expectRepaired(network, follower.id);
    expect(leader.runningNode.status()).toMatchObject({ snapshotIndex, storage: 'ok', raft: { term: raft.term } });
    expect(takeEventLog(network, leader.id).match(/to replace a damaged one/g)).toHaveLength(1);
    network.cutPower(leader.id);
    network.start(leader.id);
    expect(leader.runningNode.status().keys).toBe(10);
    expectNothingSetAside(leader.fs);
  });
});

test('a leader that finds a damaged table while it sends a snapshot sets its data aside', () => {
  const network = new NodeNetwork({ nodes: 3, seed: 5, storage: LSM_STORAGE });
  const leader = network.runUntilElected();
  network.isolate(leader.id === 1 ? 2 : 1);
  expect(requestFromLeader(network, createPutRequest('k')).kind).toBe('done');
  expect(requestFromLeader(network, { kind: 'compact' }).kind).toBe('ok');
  damageFiles(leader.fs, 'data/lsm', '.sst');
  network.heal();
  expect(network.runUntil(() => leader.runningNode.mustRestart, 5000)).toBe(true);
  expect(takeEventLog(network, leader.id)).toMatch(/stops voting and acknowledging: Cannot send ".*\.sst"/);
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

describe('a manifest whose last records fail their checksums, like a torn write', () => {
  const compactingStorage = { ...LSM_STORAGE, options: { ...LSM_STORAGE.options, level0CompactionTrigger: 2 } };

  test.each([
    ['its intact records refer to an old checkpoint, or to none', LSM_STORAGE],
    ['its intact records refer to tables that were since merged', compactingStorage],
  ])('is repaired by peers if %s', markMatchingTestsAsLong(/merged/), (_, storage) => {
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

/** Creates the disk of node 1, with a snapshot up to index 3, acknowledged entries up to index 5, and a vote in term 4. The snapshot is then damaged. */
function createDamagedDisk(): CrashFileSystem {
  const fs = createDisk();
  fs.syncDirectory('.');
  fs.syncDirectory('data');
  const solo = new SoloNode({ fs }).completeHandshakes();
  const appendHeader = { kind: 'append', term: 3, round: 1, commit: 0 } as const;
  solo.deliver(2, createSnapshotPart(3, { index: 3, term: 2 }));
  solo.runTurns();
  solo.deliverRaft(2, { ...appendHeader, prev: { index: 3, term: 2 }, entries: createPutEntries(3, 4, 5) });
  solo.runTurns();
  solo.deliverRaft(3, { kind: 'vote', term: 4, isPreVote: false, last: { index: 9, term: 3 } });
  solo.runTurns(60_000);
  expect(solo.node.status().raft).toMatchObject({ term: 4, last: { index: 5, term: 3 } });
  solo.node.stop();
  flipBit(fs, `data/snapshots/${fs.list('data/snapshots').at(-1) ?? ''}`, 20);
  return fs;
}

describe('a node that sets its damaged data aside', () => {
  test('keeps its term, its vote, and the last index of its log', () => {
    const fs = createDamagedDisk();
    const solo = new SoloNode({ fs, seed: 2 }).completeHandshakes();
    expect(solo.node.getInvariantState()).toMatchObject({ isAbstaining: true, raft: { term: 4, vote: 3 } });
    expect(solo.node.status().problems).toContainEqual(expect.stringContaining('it has lost entries up to 5 '));
    const sent = solo.runTurns(60_000);
    expect(sent.filter(({ envelope }) => envelope.kind === 'raft')).toEqual([]);
    solo.node.stop();
  });

  test('abstains until its log has an entry of the term in which it lost its data', () => {
    const solo = new SoloNode({ fs: createDamagedDisk(), seed: 2 }).completeHandshakes();
    solo.deliver(3, createSnapshotPart(4, { index: 3, term: 2 }));
    solo.runTurns();
    // The node has acknowledged entry 5, so it must abstain while its log ends at index 4. It still abstains at index 5, because
    // it records the loss with its own term (4), not with the term of its last entry (3).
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
      expect(solo.node.getInvariantState()).toMatchObject({ isAbstaining, raft: { last } });
    }
    solo.node.stop();
  });

  test(
    'keeps its term and vote, and still abstains from elections, after a power cut at any file system call',
    LONG,
    () => {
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
        const { raft, isAbstaining } = solo.node.getInvariantState();
        expect([raft.term, raft.vote, isAbstaining, raft.last.index], `call ${callNumber}`).toEqual([4, 3, true, 0]);
        solo.node.stop();
        expect(crashedFs.exists('data/damage.json'), `call ${callNumber}`).toBe(false);
        expect(crashedFs.list('data/damaged-data').length, `call ${callNumber}`).toBeGreaterThan(0);
        // An operator can still find the original log.
        expect(crashedFs.peekFile('data/damaged/000001.wal'), `call ${callNumber}`).toEqual(log);
      }
    },
  );
});
