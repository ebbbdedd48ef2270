/**
 * Tests clusters that run out of disk space or file descriptors. The leader must keep its role, reads must continue,
 * and writes must resume when the resource is available again.
 */

import { describe, expect, test } from 'vitest';
import { createDelete, createPut } from '../../../src/kv/operation.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { Call } from '../../../src/sim/engine/disk.ts';
import { DEFAULT_LSM_OPTIONS } from '../../../src/storage/lsm/table-format.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../support/node-network.ts';
import { createGetRequest, extractValue } from '../../support/requests.ts';
import { SoloNode, createHello, createDisk, omitHellosAndAlarms, createPutEntries } from '../solo.ts';

const ENGINES = [
  ['memory', { kind: 'memory' }],
  ['lsm', { kind: 'lsm', options: { ...DEFAULT_LSM_OPTIONS, memtableBytesMax: 2048, openTablesMax: 2 } }],
] as const;
const GET: Request = createGetRequest('k0');
const createPutRequest = (key: string): Request => createWriteRequest(createPut(key, 'v'.repeat(300)));

/** Starts a cluster with a leader and some data. */
function startCluster(options: Partial<NodeNetworkOptions> = {}): {
  readonly network: NodeNetwork;
  readonly leader: number;
  readonly term: number;
} {
  const network = new NodeNetwork({ nodes: 3, seed: 3, snapshotEntries: 20, trailingEntries: 5, ...options });
  network.runUntilElected();
  const leader = network.leader?.id ?? 0;
  for (let i = 0; i < 30; i++) expect(network.submitAndWait(leader, createPutRequest(`k${i}`)).kind).toBe('done');
  network.run(network.nowMs + 500);
  return { network, leader, term: network.host(leader).runningNode.status().raft.term };
}

function fillDisks(network: NodeNetwork, ids: readonly number[], freeBytes = 0): void {
  for (const { id, fs } of network.hosts) if (ids.includes(id)) fs.capacityBytes = fs.usedBytes + freeBytes;
}

function removeDiskLimits(network: NodeNetwork): void {
  for (const { fs } of network.hosts) fs.capacityBytes = Infinity;
}

/** Returns the response to a request, and how long it took. */
function timeRequest(
  network: NodeNetwork,
  id: number,
  request: Request,
): { readonly reply: Reply; readonly elapsedMs: number } {
  const startMs = network.nowMs;
  const reply = network.submitAndWait(id, request);
  return { reply, elapsedMs: network.nowMs - startMs };
}

describe.each(ENGINES)('a cluster whose disks are all full (%s)', (_, storage) => {
  test.each([3, 5])('keeps its leader, serves reads at any node, and rejects writes at once (%i nodes)', (nodes) => {
    const { network, leader, term } = startCluster({ storage, nodes });
    const originalNodes = network.hosts.map(({ runningNode }) => runningNode);
    fillDisks(
      network,
      network.hosts.map(({ id }) => id),
    );
    const inFlightWrite = network.submit(leader, createPutRequest('in flight'));
    for (let round = 0; round < 5; round++) {
      network.run(network.nowMs + 1000);
      for (const { id, runningNode } of network.hosts) {
        expect(timeRequest(network, id, GET)).toMatchObject({
          reply: { kind: 'read', result: { keyValue: { value: encodeUtf8('v'.repeat(300)) } } },
        });
        const { reply, elapsedMs } = timeRequest(network, id, createPutRequest(`refused by n${id}`));
        expect(reply).toMatchObject({ kind: 'error', code: 'storage_full' });
        expect(elapsedMs).toBeLessThan(100);
        expect(runningNode.status().storage).toBe('full');
      }
      expect(network.leader?.id).toBe(leader);
    }
    expect(inFlightWrite.outcome, 'the outcome of the in-flight write is reported as unknown').toMatchObject({
      code: 'unknown',
    });
    removeDiskLimits(network);
    network.run(network.nowMs + 700);
    for (const { id } of network.hosts) {
      expect(network.submitAndWait(id, createPutRequest(`again ${id}`)).kind).toBe('done');
    }
    network.run(network.nowMs + 1000);
    expect(network.host(leader).runningNode.status().raft).toMatchObject({ role: 'leader', term });
    expect(network.hosts.map(({ runningNode }) => runningNode)).toEqual(originalNodes);
    const hashes = new Set(network.hosts.map(({ runningNode }) => runningNode.inspector.stateHash));
    expect(hashes.size).toBe(1);
    expect(extractValue(network.submitAndWait(leader, createGetRequest('refused by n1')))).toBe('absent');
  });

  test.each([1, 2, 3])('names the cause if no byte is left for the session of the first write at n%i', (id) => {
    const { network } = startCluster({ storage });
    fillDisks(network, [1, 2, 3]);
    network.run(network.nowMs + 500);

    const write = network.submit(id, createPutRequest('refused'), { forward: true, retryInNodeSession: true });
    expect(network.runUntil(() => write.outcome !== undefined, 5000)).toBe(true);
    expect(write.outcome).toMatchObject({ code: 'storage_full', message: expect.stringContaining('disk is full') });

    removeDiskLimits(network);
    network.run(network.nowMs + 1000);
    const retry = network.submit(id, createPutRequest('again'), { forward: true, retryInNodeSession: true });
    expect(network.runUntil(() => retry.outcome !== undefined, 5000)).toBe(true);
    expect(retry.outcome).toMatchObject({ kind: 'done' });
    expect(extractValue(network.submitAndWait(id, createGetRequest('refused')))).toBe('absent');
  });

  test('uses the reserved space to elect a leader and serve reads after a restart', () => {
    const { network } = startCluster({ storage });
    fillDisks(network, [1, 2, 3], 100_000);
    network.run(network.nowMs + 500);
    for (const id of [1, 2, 3]) network.crash(id);
    for (const id of [1, 2, 3]) expect(network.start(id)).toBe(true);
    expect(extractValue(network.submitAndWait(1, GET))).toBe('v'.repeat(300));
    expect(network.submitAndWait(1, createPutRequest('refused'))).toMatchObject({ code: 'storage_full' });
    // Writes that free space are accepted, even if a session has to be opened for them.
    for (let i = 0; i < 20; i++) {
      const request = createWriteRequest(createDelete(`k${i}`));
      const deletion = network.submit(1, request, { forward: true, retryInNodeSession: i % 2 === 1 });
      expect(network.runUntil(() => deletion.outcome !== undefined, 5000)).toBe(true);
      expect(deletion.outcome).toMatchObject({ kind: 'done', result: { deleted: 1 } });
    }
  });
});

test('followers report that their disks have run low before a leader with the same problem gives way to them', () => {
  const raft = { electionMs: 200, heartbeatMs: 20, storageStallMs: 100 };
  const { network, leader, term } = startCluster({ raft });
  const followers = [1, 2, 3].filter((id) => id !== leader);

  // No write fails, so each node notices only at its next check of the free space. A restart shifts the checks of the
  // followers against those of the leader, and the delay shifts the moment at which the disks run low against both.
  for (let delayMs = 0; delayMs < 300; delayMs += 20) {
    network.run(network.nowMs + 1000);
    for (const id of followers) network.crash(id);
    for (const id of followers) network.start(id);
    network.run(network.nowMs + 1000 + delayMs);

    fillDisks(network, [1, 2, 3], 2 ** 20);
    network.run(network.nowMs + 1000);
    expect(network.hosts.map(({ runningNode }) => runningNode.status().storage)).toEqual(['full', 'full', 'full']);
    expect(network.host(leader).runningNode.status().raft).toMatchObject({ role: 'leader', term });
    removeDiskLimits(network);
  }
});

describe('a cluster in which some disks are full', () => {
  test('replaces a leader whose disk is full only if a majority of the nodes has free space', () => {
    for (const fullDiskCount of [1, 2]) {
      const { network, leader } = startCluster();
      const others = [1, 2, 3].filter((id) => id !== leader);
      fillDisks(network, [leader, ...others.slice(0, fullDiskCount - 1)]);
      network.run(network.nowMs + 5000);
      const currentLeader = network.leader?.id;
      if (fullDiskCount === 2) expect(currentLeader).toBe(leader);
      else expect(others).toContain(currentLeader);
      expect(network.submitAndWait(leader, GET)).toMatchObject({ kind: 'read' });
      expect(network.submitAndWait(leader, createPutRequest('x'))).toMatchObject(
        fullDiskCount === 2 ? { code: 'storage_full' } : { kind: 'done' },
      );
    }
  });

  test('rejects writes while only the leader has space, and accepts them once a follower has space again', () => {
    const { network, leader } = startCluster();
    const [first = 0, second = 0] = [1, 2, 3].filter((id) => id !== leader);
    fillDisks(network, [first, second]);
    network.run(network.nowMs + 500);
    expect(network.submitAndWait(second, createPutRequest('x'))).toMatchObject({ code: 'storage_full' });
    network.host(first).fs.capacityBytes = Infinity;
    network.run(network.nowMs + 700);
    expect(network.submitAndWait(second, createPutRequest('x')).kind).toBe('done');
    expect(network.leader?.id).toBe(leader);
  });

  test('does not transfer leadership to a node whose disk is full', () => {
    const { network, leader } = startCluster();
    const [first = 0, second = 0] = [1, 2, 3].filter((id) => id !== leader);
    fillDisks(network, [first]);
    network.run(network.nowMs + 500);
    expect(network.submitAndWait(leader, { kind: 'transferLeader', to: first })).toMatchObject({
      code: 'storage_full',
      message: expect.stringMatching(/^The target of the transfer, or a majority, cannot write now/),
    });
    expect(network.submitAndWait(leader, { kind: 'transferLeader', to: second })).toMatchObject({
      leader: second,
    });
  });

  test('keeps its leader while disks fill up and are freed again', () => {
    const { network, leader, term } = startCluster();
    for (let i = 0; i < 10; i++) {
      fillDisks(network, [1, 2, 3]);
      network.run(network.nowMs + 900);
      removeDiskLimits(network);
      network.run(network.nowMs + 700);
      expect(network.submitAndWait(1 + (i % 3), createPutRequest(`again ${i}`)).kind).toBe('done');
    }
    expect(network.host(leader).runningNode.status().raft).toMatchObject({ role: 'leader', term });
  });
});

const needsDescriptor = ({ kind }: Call): boolean => ['create', 'open', 'list', 'syncDirectory'].includes(kind);

describe.each(ENGINES)('a node without a free file descriptor (%s)', (_, storage) => {
  test('waits for a descriptor, suggests raising the limit, and recovers without a restart', () => {
    const { network } = startCluster({ storage, nodes: 1, segmentBytesMax: 2000 });
    const { fs, runningNode } = network.host(1);
    const filesMax = fs.openFileCount;
    fs.intercept = (call) =>
      needsDescriptor(call) && fs.openFileCount >= filesMax ? { kind: 'error', errno: 'EMFILE' } : undefined;
    const replies = Array.from({ length: 30 }, (_unused, i) => network.submitAndWait(1, createPutRequest(`more ${i}`)));
    expect(replies.at(-1)).toMatchObject({
      code: 'overloaded',
      message: expect.stringContaining('ulimit -n'),
    });
    expect(network.submitAndWait(1, GET).kind).toBe('read');
    expect(runningNode.status().storage).toBe('exhausted');
    const diskEvents = network
      .host(1)
      .takeEvents()
      .filter(({ kind }) => kind === 'disk');
    expect(diskEvents.map(({ text }) => text)).toContainEqual(expect.stringContaining('no file descriptor is free'));
    fs.intercept = undefined;
    network.run(network.nowMs + 2000);
    expect(network.submitAndWait(1, createPutRequest('after')).kind).toBe('done');
    expect(network.host(1).runningNode).toBe(runningNode);
    network.run(network.nowMs + 2000);
    expect(runningNode.status().storage).toBe('ok');
  });

  test.each(['EMFILE', 'ENFILE', 'ENOMEM', 'EAGAIN'] as const)(
    'continues after any single call other than a sync fails with %s',
    (errno) => {
      for (let callOffset = 1; callOffset < 400; callOffset += 41) {
        const { network } = startCluster({ storage, nodes: 1, segmentBytesMax: 2000 });
        const { fs, runningNode } = network.host(1);
        const firstFaultyCall = fs.callCount + callOffset;
        const mayFail = (call: Call): boolean =>
          errno.endsWith('MFILE') || errno === 'ENFILE' ? needsDescriptor(call) : !call.kind.startsWith('sync');
        let isFaultPending = true;
        fs.intercept = (call) => {
          if (!isFaultPending || call.number < firstFaultyCall || !mayFail(call)) return undefined;
          isFaultPending = false;
          return { kind: 'error', errno };
        };
        for (let i = 0; i < 40; i++) network.submitAndWait(1, createPutRequest(`later ${i}`));
        network.run(network.nowMs + 3000);
        // If a read failed while an entry was being applied, the state in memory is incomplete. A restart applies the
        // entry again from the log.
        if (runningNode.mustRestart) {
          network.crash(1);
          expect(network.start(1)).toBe(true);
          network.run(network.nowMs + 1000);
        }
        expect(network.host(1).runningNode.status().storage, `call ${callOffset}`).toBe('ok');
        expect(network.submitAndWait(1, createPutRequest('after')).kind).toBe('done');
      }
    },
  );
});

test('a node that joins while its disk is full still knows after a restart that it must not vote', () => {
  const fs = createDisk();
  fs.syncDirectory('.');
  fs.syncDirectory('data');
  const joiningNode = new SoloNode({ fs, voters: [] });
  for (const peer of [2, 3]) joiningNode.deliver(peer, createHello(peer));
  joiningNode.runTurns();
  fs.capacityBytes = fs.usedBytes;
  // The leaders probe at index 9, so the joining node must not vote until its log reaches that index. It receives only
  // three entries.
  const prev = { index: 9, term: 1 };
  joiningNode.deliverRaft(2, { kind: 'append', term: 2, prev, entries: [], commit: 0, round: 1 });
  joiningNode.runTurns();
  joiningNode.deliverRaft(3, { kind: 'append', term: 3, prev, entries: [], commit: 0, round: 1 });
  joiningNode.runTurns();
  fs.capacityBytes = Infinity;
  expect(omitHellosAndAlarms(joiningNode.runTurns(1000))).toMatchObject([
    { message: { kind: 'appendReject', hasLostEntries: true } },
  ]);
  const logStart = { index: 0, term: 0 };
  const entries = createPutEntries(1, 1, 3);
  joiningNode.deliverRaft(3, { kind: 'append', term: 3, prev: logStart, entries, commit: 0, round: 2 });
  expect(omitHellosAndAlarms(joiningNode.runTurns())).toMatchObject([{ message: { kind: 'appendReply', match: 3 } }]);

  const restartedNode = new SoloNode({ fs: fs.crash(new Random(1), 'loseAll'), voters: [] });
  restartedNode.deliver(2, createHello(2));
  restartedNode.runTurns(10_000);
  restartedNode.deliverRaft(2, { kind: 'vote', isPreVote: false, term: 4, last: { index: 3, term: 1 } });
  expect(omitHellosAndAlarms(restartedNode.runTurns())).toMatchObject([
    { message: { kind: 'voteReply', granted: false } },
  ]);
});
