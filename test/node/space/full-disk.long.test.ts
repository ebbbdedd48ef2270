/**
 * Checks that a node survives a full disk. It delays its votes and acknowledgements until there is space, and then
 * continues without a restart.
 */

import { describe, expect, test } from 'vitest';
import { createDelete, createPut } from '../../../src/kv/operation.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { Call } from '../../../src/sim/engine/disk.ts';
import { DEFAULT_LSM_OPTIONS } from '../../../src/storage/lsm/table-format.ts';
import type { StorageChoice } from '../../../src/storage/open-store.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { createGetRequest, extractValue } from '../../support/requests.ts';
import { SoloNode, omitHellosAndAlarms, createPutEntries, createSnapshotPart } from '../solo.ts';

const GET_BEFORE_KEY: Request = createGetRequest('before');
const putRequest = (key: string): Request => createWriteRequest(createPut(key, 'v'.repeat(300)));

/** Returns the texts of the node's new disk events. */
const takeDiskEvents = (solo: SoloNode): readonly string[] =>
  solo.node
    .takeEvents()
    .filter(({ kind }) => kind === 'disk')
    .map(({ text }) => text);

function fillDisk(fs: SoloNode['fs'], freeBytes = 0): void {
  fs.capacityBytes = fs.usedBytes + freeBytes;
}

describe('Node without space for its log', () => {
  const prev = { index: 0, term: 0 };
  const append = {
    kind: 'append',
    term: 1,
    prev,
    entries: createPutEntries(1, 1, 2),
    commit: 2,
    round: 1,
  } as const;

  test('grants a vote only once there is space', () => {
    const solo = new SoloNode().completeHandshakes();
    fillDisk(solo.fs, 20);
    solo.deliverRaft(3, { kind: 'vote', term: 2, isPreVote: false, last: { index: 9, term: 1 } });
    expect(omitHellosAndAlarms(solo.runTurns())).toEqual([]);
    expect(solo.node.status().storage).toBe('full');
    const fullDiskEvent =
      'cannot write, the disk is full: it still serves reads, but acknowledges no writes for now; make room';
    expect(takeDiskEvents(solo)).toEqual([fullDiskEvent]);
    solo.fs.capacityBytes = Infinity;
    const grantedVote = { message: { kind: 'voteReply', granted: true, term: 2, to: 3 } };
    expect(omitHellosAndAlarms(solo.runTurns(200))).toMatchObject([grantedVote]);
    expect(solo.node.status()).toMatchObject({ storage: 'ok', raft: { vote: 3 } });
    expect(takeDiskEvents(solo)).toEqual(['can write again: the waiting writes are on disk']);
  });

  test('acknowledges the waiting entries once they are durable', () => {
    const solo = new SoloNode().completeHandshakes();
    fillDisk(solo.fs, 20);
    solo.deliverRaft(2, append);
    expect(omitHellosAndAlarms(solo.runTurns())).toEqual([]);
    expect(solo.node.deadlineMs).toBeLessThanOrEqual(solo.nowMs + 200);
    solo.fs.capacityBytes = Infinity;
    expect(omitHellosAndAlarms(solo.runTurns(200))).toMatchObject([{ message: { kind: 'appendReply', match: 2 } }]);
    const restarted = new SoloNode({ fs: solo.fs, seed: 2 });
    expect(restarted.node.status().raft.last).toEqual({ index: 2, term: 1 });
  });

  test('stops permanently if a sync fails, even with ENOSPC', () => {
    const solo = new SoloNode().completeHandshakes();
    solo.fs.intercept = (call) => (call.kind === 'sync' ? { kind: 'error', errno: 'ENOSPC' } : undefined);
    solo.deliverRaft(2, append);
    expect(omitHellosAndAlarms(solo.runTurns())).toEqual([]);
    solo.fs.intercept = undefined;
    expect(omitHellosAndAlarms(solo.runTurns(1000))).toEqual([]);
    expect(solo.node.status().storage).toBe('failed');
  });

  test('keeps only the newest of consecutive hard states, so that the queue of unwritten records stays bounded', () => {
    const solo = new SoloNode().completeHandshakes();
    fillDisk(solo.fs);
    for (let term = 1; term <= 6000; term++) {
      solo.deliverRaft(3, { kind: 'heartbeat', term, commit: 0, round: 1 });
      solo.runTurns(0);
    }
    expect(solo.node.status().storage).toBe('full');
    solo.fs.capacityBytes = Infinity;
    solo.runTurns(200);
    expect(solo.node.status()).toMatchObject({ storage: 'ok', raft: { term: 6000 } });
  });

  test('still writes the first record of a new segment if only the segment header fit on the first attempt', () => {
    const solo = new SoloNode({ segmentBytesMax: 60 }).completeHandshakes();
    const countSegments = (): number => solo.fs.list('data/wal').length;
    solo.deliverRaft(2, append);
    solo.runTurns();
    expect(countSegments()).toBe(1);
    // The header of a segment has 24 bytes.
    fillDisk(solo.fs, 24);
    const nextAppend = {
      ...append,
      prev: { index: 2, term: 1 },
      entries: createPutEntries(1, 3, 3),
      round: 2,
    };
    solo.deliverRaft(2, nextAppend);
    expect(omitHellosAndAlarms(solo.runTurns())).toEqual([]);
    expect(countSegments()).toBe(2);
    solo.fs.capacityBytes = Infinity;
    expect(omitHellosAndAlarms(solo.runTurns(200))).toMatchObject([{ message: { kind: 'appendReply', match: 3 } }]);
    // The record follows the 24-byte segment header, and its type is at offset 8. A new segment must begin with a
    // record of type 2, which says where the log continues.
    const firstRecordType = solo.fs.peekFile('data/wal/000002.wal')[24 + 8];
    expect(firstRecordType, 'type of the first record').toBe(2);
  });
});

describe('Node without space for a snapshot', () => {
  test('aborts creating a snapshot and retries later, and keeps accepting writes meanwhile', () => {
    const solo = new SoloNode({ snapshotEntries: 10, voters: [1] });
    solo.runTurns(10_000);
    for (let i = 0; i < 12; i++) solo.submit(putRequest(`k${i}`));
    solo.fs.intercept = (call) =>
      call.path.includes('snapshots') && call.kind === 'write'
        ? { kind: 'shortWrite', errno: 'ENOSPC', bytes: 7 }
        : undefined;
    for (let i = 0; i < 4; i++) solo.runTurns(2000);
    expect(solo.node.status()).toMatchObject({ storage: 'full', snapshotIndex: 0 });
    expect(takeDiskEvents(solo)).toEqual([
      expect.stringMatching(/^gives up a snapshot and tries again later: .*ENOSPC/),
    ]);
    expect(solo.fs.list('data/snapshots')).toEqual([]);
    const writeReplies = solo.submit(putRequest('more'));
    solo.runTurns();
    expect(writeReplies).toMatchObject([{ kind: 'done' }]);

    solo.fs.intercept = undefined;
    for (let i = 0; i < 10; i++) solo.runTurns(1000);
    expect(solo.node.status()).toMatchObject({ storage: 'ok', snapshotIndex: 14 });
  });

  test('aborts an incoming snapshot, and accepts it when it is sent again', () => {
    const solo = new SoloNode().completeHandshakes();
    solo.fs.intercept = (call) =>
      call.path.includes('snapshots') && call.kind === 'write' ? { kind: 'error', errno: 'ENOSPC' } : undefined;
    solo.deliver(2, createSnapshotPart(1, { index: 30, term: 1 }));
    solo.runTurns();
    expect(solo.node.status()).toMatchObject({ storage: 'full', snapshotIndex: 0 });
    solo.fs.intercept = undefined;
    solo.deliver(2, createSnapshotPart(1, { index: 30, term: 1 }));
    solo.runTurns(1500);
    solo.deliver(2, createSnapshotPart(1, { index: 30, term: 1 }));
    solo.runTurns();
    expect(solo.node.status().snapshotIndex).toBe(30);
  });
});

describe('a cluster with a full disk', () => {
  test('a single node rejects writes with storage_full, serves reads, and continues once there is space', () => {
    const network = new NodeNetwork({ nodes: 1, seed: 5 });
    expect(network.submitAndWait(1, putRequest('before')).kind).toBe('done');
    const host = network.host(1);
    fillDisk(host.fs, 100);
    const pendingWrite = network.submit(1, putRequest('waits'));
    network.run(network.nowMs + 300);
    expect(network.submitAndWait(1, putRequest('refused'))).toMatchObject({
      kind: 'error',
      code: 'storage_full',
    });
    expect(extractValue(network.submitAndWait(1, GET_BEFORE_KEY))).toBe('v'.repeat(300));
    expect(host.runningNode.status()).toMatchObject({ storage: 'full', raft: { role: 'leader' } });
    // The pending write was proposed before the node knew that its disk was full. Its outcome is reported as unknown,
    // and it is applied once there is space.
    expect(pendingWrite.outcome).toMatchObject({ kind: 'error', code: 'unknown' });
    host.fs.capacityBytes = Infinity;
    network.run(network.nowMs + 300);
    expect(extractValue(network.submitAndWait(1, createGetRequest('waits')))).toBe('v'.repeat(300));
    expect(extractValue(network.submitAndWait(1, createGetRequest('refused')))).toBe('absent');
    expect(network.submitAndWait(1, putRequest('after')).kind).toBe('done');
  });

  test('a leader with a full disk hands over leadership, and catches up as a follower without a restart once there is space', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 6 });
    network.runUntilElected();
    const fullNode = network.leader?.id ?? 0;
    const otherNode = fullNode === 1 ? 2 : 1;
    expect(network.submitAndWait(fullNode, putRequest('before')).kind).toBe('done');
    const host = network.host(fullNode);
    fillDisk(host.fs, 100);
    expect(network.submitAndWait(fullNode, putRequest('committed by followers')).kind).toBe('done');
    const isReplaced = (): boolean => network.leader !== undefined && network.leader.id !== fullNode;
    expect(network.runUntil(isReplaced, 5000)).toBe(true);
    for (let i = 0; i < 20; i++) expect(network.submitAndWait(otherNode, putRequest(`k${i}`)).kind).toBe('done');
    const node = host.runningNode;
    expect(node.status()).toMatchObject({ storage: 'full', raft: { role: 'follower' } });
    host.fs.capacityBytes = Infinity;
    network.run(network.nowMs + 3000);
    expect(host.runningNode).toBe(node);
    expect(node.status().storage).toBe('ok');
    expect(node.inspector.stateHash).toBe(network.host(otherNode).runningNode.inspector.stateHash);
    expect(node.status().raft.durable).toBe(node.status().raft.last.index);
  });
});

const TINY_LSM_OPTIONS = { ...DEFAULT_LSM_OPTIONS, memtableBytesMax: 2048, tableBytesMax: 2048 };
const BOTH_ENGINES = [[{ kind: 'memory' }], [{ kind: 'lsm', options: TINY_LSM_OPTIONS }]] as const;

/** Matches the file system calls that install a snapshot. */
const isInstallCall = ({ kind, path }: Call): boolean =>
  (kind === 'rename' && path.includes('snapshot')) || (kind === 'create' && path.includes('MANIFEST-'));

function writeKeys(network: NodeNetwork, count: number): void {
  for (let i = 0; i < count; i++) {
    expect(network.submitAndWait(network.leader?.id ?? 1, putRequest(`k${network.nowMs}`)).kind).toBe('done');
  }
}

/**
 * Creates a node that has just received a complete snapshot at index 30. The file system calls that match `shouldFail`
 * fail with ENOSPC.
 */
function createNodeWithSnapshot(shouldFail: (call: Call) => boolean): SoloNode {
  const solo = new SoloNode().completeHandshakes();
  solo.fs.intercept = (call) => (shouldFail(call) ? { kind: 'error', errno: 'ENOSPC' } : undefined);
  solo.deliver(2, createSnapshotPart(1, { index: 30, term: 1 }));
  expect(omitHellosAndAlarms(solo.runTurns()).filter(({ kind }) => kind !== 'snapshotAck')).toEqual([]);
  expect(solo.node.status().storage).toBe('full');
  return solo;
}

/** Creates a cluster whose third node was down for so long that it needs a snapshot, but has no space to install it. */
function createClusterWithBlockedInstall(storage: StorageChoice): NodeNetwork {
  const network = new NodeNetwork({ nodes: 3, seed: 8, storage, snapshotEntries: 30, trailingEntries: 5 });
  expect(network.runUntil(() => network.leader !== undefined && network.leader.id !== 3, 5000)).toBe(true);
  network.crash(3);
  writeKeys(network, 100);
  const { fs } = network.host(3);
  fs.intercept = (call) => (isInstallCall(call) ? { kind: 'error', errno: 'ENOSPC' } : undefined);
  expect(network.start(3)).toBe(true);
  expect(network.runUntil(() => network.host(3).runningNode.status().storage === 'full', 5000)).toBe(true);
  return network;
}

describe('Node without space to install a received snapshot', () => {
  test.each(BOTH_ENGINES)('waits for space, and continues without a restart (%j)', (storage) => {
    const network = createClusterWithBlockedInstall(storage);
    const node = network.host(3).runningNode;
    expect(node.status()).toMatchObject({ snapshotIndex: 0, raft: { applied: 0 } });
    // Later entries and more snapshots arrive meanwhile. The node acknowledges nothing, and the others continue without
    // it.
    writeKeys(network, 100);
    network.run(network.nowMs + 3000);
    expect(node.status()).toMatchObject({ storage: 'full', snapshotIndex: 0, raft: { applied: 0 } });
    network.host(3).fs.intercept = undefined;
    network.run(network.nowMs + 3000);
    expect(network.host(3).runningNode).toBe(node);
    expect(node.status().storage).toBe('ok');
    expect(node.inspector.stateHash).toBe(network.leader?.runningNode.inspector.stateHash);
    expect(node.status().raft.durable).toBe(node.status().raft.last.index);
    writeKeys(network, 50);
    network.run(network.nowMs + 1000);
    expect(node.inspector.stateHash).toBe(network.leader?.runningNode.inspector.stateHash);
  });

  test.each(BOTH_ENGINES)('loses nothing if the power fails while it waits for space (%j)', (storage) => {
    const network = createClusterWithBlockedInstall(storage);
    network.cutPower(3, 'loseAll');
    network.host(3).fs.intercept = undefined;
    expect(network.start(3)).toBe(true);
    writeKeys(network, 10);
    network.run(network.nowMs + 3000);
    const node = network.host(3).runningNode;
    expect(node.status().storage).toBe('ok');
    expect(node.inspector.stateHash).toBe(network.leader?.runningNode.inspector.stateHash);
  });

  test('applies no later entry before the snapshot is installed', () => {
    const solo = createNodeWithSnapshot(isInstallCall);
    const prev = { index: 30, term: 1 };
    const entries = createPutEntries(1, 31, 32);
    solo.deliverRaft(2, { kind: 'append', term: 1, prev, entries, commit: 32, round: 1 });
    expect(omitHellosAndAlarms(solo.runTurns())).toEqual([]);
    expect(solo.node.status().raft).toMatchObject({ applied: 0, commit: 32 });
    solo.fs.intercept = undefined;
    const sentEnvelopes = omitHellosAndAlarms(solo.runTurns(200));
    expect(sentEnvelopes).toContainEqual(expect.objectContaining({ kind: 'snapshotEnd', outcome: 'installed' }));
    expect(solo.node.status()).toMatchObject({
      snapshotIndex: 30,
      keys: 2,
      raft: { applied: 32, durable: 32 },
    });
  });

  test.each(['EMFILE', 'ENOMEM'] as const)('installs the snapshot even if any one call fails with %s', (errno) => {
    let runCount = 0;
    for (let failingCall = 1, hasTriedEveryCall = false; !hasTriedEveryCall; failingCall++) {
      const solo = new SoloNode().completeHandshakes();
      let callsUntilFailure = failingCall;
      // A failed sync stops the node permanently, so this test injects no error there. The exception is EMFILE in a
      // directory sync, which only means that the directory could not be opened.
      solo.fs.intercept = ({ kind }) =>
        kind !== 'sync' && (kind !== 'syncDirectory' || errno === 'EMFILE') && --callsUntilFailure === 0
          ? { kind: 'error', errno }
          : undefined;
      for (let attempt = 0; attempt < 3; attempt++) {
        solo.deliver(2, createSnapshotPart(1, { index: 30, term: 1 }));
        solo.runTurns(1500);
      }
      hasTriedEveryCall = callsUntilFailure > 0;
      solo.fs.intercept = undefined;
      // If the call failed while the engine was reading the snapshot, the node must restart to read the rest.
      const { node } = solo.node.mustRestart ? new SoloNode({ fs: solo.fs }) : solo;
      expect(node.status(), `call ${failingCall}`).toMatchObject({ storage: 'ok', snapshotIndex: 30 });
      runCount += 1;
    }
    expect(runCount).toBeGreaterThan(10);
  });

  test('installs the snapshot only once if the installation succeeds and the next log write lacks space', () => {
    const solo = createNodeWithSnapshot(({ kind, path }) => kind === 'write' && path.includes('/wal/'));
    expect(solo.node.status()).toMatchObject({ snapshotIndex: 30, raft: { applied: 30 } });
    solo.fs.intercept = undefined;
    const sentEnvelopes = omitHellosAndAlarms(solo.runTurns(200));
    expect(sentEnvelopes).toContainEqual(expect.objectContaining({ kind: 'snapshotEnd', outcome: 'installed' }));
    expect(solo.node.status()).toMatchObject({ storage: 'ok', snapshotIndex: 30 });
    expect(new SoloNode({ fs: solo.fs, seed: 2 }).node.status().raft.first).toBe(31);
  });

  test('stops permanently if the directory cannot be synced, even with ENOSPC', () => {
    const network = createClusterWithBlockedInstall({ kind: 'memory' });
    const node = network.host(3).runningNode;
    network.host(3).fs.intercept = (call) =>
      call.kind === 'syncDirectory' ? { kind: 'error', errno: 'ENOSPC' } : undefined;
    network.run(network.nowMs + 1000);
    expect(node.status().storage).toBe('failed');
  });
});

describe('a restart on a full disk', () => {
  test.each(BOTH_ENGINES)('succeeds, and the node catches up with the leader once there is space (%j)', (storage) => {
    const network = new NodeNetwork({
      nodes: 3,
      seed: 5,
      storage,
      snapshotEntries: 30,
      trailingEntries: 5,
    });
    network.runUntilElected();
    for (let i = 0; i < 100; i++) {
      expect(network.submitAndWait(network.leader?.id ?? 1, putRequest(`k${i}`)).kind).toBe('done');
    }
    network.run(network.nowMs + 500);
    for (const id of [1, 2, 3]) {
      network.crash(id);
      const { fs } = network.host(id);
      fs.capacityBytes = fs.usedBytes;
      expect(network.start(id)).toBe(true);
      network.run(network.nowMs + 1000);
      expect(network.submitAndWait(network.leader?.id ?? 1, putRequest(`more ${id}`)).kind).toBe('done');
      network.run(network.nowMs + 500);
      const { runningNode } = network.host(id);
      expect(runningNode.status().storage).toBe('full');
      fs.capacityBytes = Infinity;
      network.run(network.nowMs + 2000);
      expect(runningNode.status().storage).toBe('ok');
      expect(runningNode.status().raft.applied).toBe(network.leader?.runningNode.status().raft.applied);
    }
  });
});

/** Writes 2 kB after a pause, which lets background work proceed. */
function writeAfterPause(network: NodeNetwork, i: number, key: string): Reply {
  network.run(network.nowMs + 20);
  const value = String(i).padEnd(2000);
  return network.submitAndWait(network.leader?.id ?? 1, createWriteRequest(createPut(key, value)));
}

describe.each(['memory', 'lsm'] as const)('a small disk (%s)', (kind) => {
  const options = { ...DEFAULT_LSM_OPTIONS, memtableBytesMax: 65_536, tableBytesMax: 16_384 };
  const smallDiskOptions = {
    seed: 5,
    storage: { kind, options },
    reserveBytes: 10_000,
    segmentBytesMax: 10_000,
  };

  test('never fills up with old versions', () => {
    const network = new NodeNetwork({ nodes: 1, ...smallDiskOptions });
    network.runUntilElected();
    const { fs, runningNode } = network.host(1);
    fs.capacityBytes = 400_000;
    for (let i = 0; i < 1000; i++) {
      expect(writeAfterPause(network, i, `k${i % 5}`), `write ${i}`).toMatchObject({ kind: 'done' });
    }
    expect(runningNode.status()).toMatchObject({ storage: 'ok', keys: 5 });
    expect(runningNode.status().freeBytes).toBeGreaterThan(100_000);
    expect(runningNode.status().problems).toEqual([]);
  });

  test('has space again once the data that filled it are deleted', () => {
    const network = new NodeNetwork({ nodes: 3, ...smallDiskOptions });
    network.runUntilElected();
    for (const { fs } of network.hosts) fs.capacityBytes = 400_000;
    let writeCount = 0;
    let reply = writeAfterPause(network, writeCount, 'k0');
    for (; reply.kind === 'done'; reply = writeAfterPause(network, writeCount, `k${writeCount}`)) writeCount += 1;
    expect(reply).toMatchObject({ kind: 'error', code: 'storage_full' });
    expect(writeCount).toBeGreaterThan(40);
    expect(network.hosts.flatMap(({ runningNode }) => runningNode.status().problems)).toContainEqual(
      expect.stringMatching(/the disk is full \("[^"]+" has 0\.\d MiB left\): the rest is reserved .*; delete keys/),
    );
    for (let i = 0; i <= writeCount; i++) {
      expect(
        network.submitAndWait(network.leader?.id ?? 1, createWriteRequest(createDelete(`k${i}`))),
        `key ${i}`,
      ).toMatchObject({
        kind: 'done',
      });
    }
    network.run(network.nowMs + 5000);
    for (let i = 0; i < 20; i++) expect(writeAfterPause(network, i, 'k').kind).toBe('done');
  });
});
