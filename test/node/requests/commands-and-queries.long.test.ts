/** Tests operations and queries on complete nodes, and the commands that a leader proposes without a client request. */

import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import {
  type Operation,
  type OperationResult,
  type Query,
  type QueryResult,
  RANGE_QUERY_DEFAULTS,
  createPut,
} from '../../../src/kv/operation.ts';
import { SessionTable } from '../../../src/kv/sessions.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { createSingleKeyRange } from '../../../src/lib/key-range.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { OPEN_SESSION, createWriteRequest } from '../../../src/net/request-kinds.ts';
import { DEFAULT_LSM_OPTIONS } from '../../../src/storage/lsm/table-format.ts';
import type { StorageChoice } from '../../../src/storage/open-store.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../support/node-network.ts';
import { SoloNode, createDisk } from '../solo.ts';

const TINY_LSM: StorageChoice = {
  kind: 'lsm',
  options: {
    ...DEFAULT_LSM_OPTIONS,
    memtableBytesMax: 2048,
    tableBytesMax: 1024,
    blockBytes: 256,
    level0CompactionTrigger: 2,
  },
};
const STORAGE_CHOICES: readonly StorageChoice[] = [{ kind: 'memory' }, TINY_LSM];

function startCluster(options: Partial<NodeNetworkOptions> = {}): {
  network: NodeNetwork;
  leader: number;
  follower: number;
} {
  const network = new NodeNetwork({ nodes: 3, seed: 5, ...options });
  network.runUntilElected();
  const leader = network.leader?.id ?? 0;
  return { network, leader, follower: leader === 1 ? 2 : 1 };
}

function put(key: string, value: string, lease = 0n): Operation {
  return createPut(key, value, lease);
}

/** Slow timers mean fewer heartbeats, so that hours of virtual time pass quickly. */
const SLOW_TIMERS = { electionMs: 3000, heartbeatMs: 1000, storageStallMs: 6000 } as const;

function getResult(reply: Reply): OperationResult {
  if (reply.kind !== 'done') throw new Error(`Expected a result, but got ${reply.kind}`);
  return reply.result;
}

function runOperation(network: NodeNetwork, node: number, operation: Operation): OperationResult {
  return getResult(network.submitAndWait(node, createWriteRequest(operation)));
}

function read(network: NodeNetwork, node: number, key: string, revision = 0): QueryResult {
  const query = { ...RANGE_QUERY_DEFAULTS, range: createSingleKeyRange(key), revision };
  const reply = network.submitAndWait(node, { kind: 'query', query });
  if (reply.kind !== 'read') throw new Error(`Expected a result, but got ${reply.kind}`);
  return reply.result;
}

/** Returns the remaining time of a lease. With `serializable`, it is measured by the clock of this node. */
function readRemainingMs(
  network: NodeNetwork,
  node: number,
  id: bigint,
  options: { readonly serializable?: true } = {},
): number {
  const query = { kind: 'leaseTimeToLive', id, keys: false } as const;
  const reply = network.submitAndWait(node, { kind: 'query', query, ...options });
  const result = reply.kind === 'read' ? reply.result : undefined;
  return result?.kind === 'leaseTimeToLive' ? (result.lease?.remainingMs ?? 0) : Number.NaN;
}

describe.each(STORAGE_CHOICES)('operations and queries ($kind)', (storage) => {
  test('work at any node, and can read past revisions', () => {
    const { network, leader, follower } = startCluster({ storage });
    const first = runOperation(network, follower, put('color', 'green'));
    expect(first).toMatchObject({ kind: 'put', revision: 2 });
    expect(runOperation(network, leader, put('color', 'blue'))).toMatchObject({ kind: 'put', revision: 3 });
    for (const node of [leader, follower]) {
      expect(read(network, node, 'color')).toMatchObject({
        revision: 3,
        keyValues: [{ value: encodeUtf8('blue'), version: 2 }],
      });
      expect(read(network, node, 'color', 2)).toMatchObject({
        keyValues: [{ value: encodeUtf8('green'), version: 1 }],
      });
    }
  });

  test('are rejected with a definite error if they cannot be decoded', () => {
    const { network, leader, follower } = startCluster({ storage });
    for (const node of [leader, follower]) {
      expect(network.submitAndWait(node, { kind: 'write', command: encodeUtf8('?') })).toMatchObject({
        code: 'bad_request',
      });
    }
  });

  test('are rejected if the encoded command is too short for the node to insert its own session', () => {
    const { network, leader } = startCluster({ storage });
    for (const command of [Uint8Array.of(), Uint8Array.of(0x11)]) {
      const write = network.submit(leader, { kind: 'write', command }, { forward: true, retryInNodeSession: true });
      network.runUntil(() => write.outcome !== undefined, 1000);
      expect(write.outcome).toMatchObject({ code: 'bad_request' });
    }
  });

  test('are applied only once and get the same response if they are retried with the same session and sequence number', () => {
    const { network, leader } = startCluster({ storage });
    const sessionReply = network.submitAndWait(leader, OPEN_SESSION);
    if (sessionReply.kind !== 'session') throw new Error('A session was expected');
    const session = { id: sessionReply.id, seq: 1, ackedBelow: 0 };
    const request = createWriteRequest(put('a', '1'), session);
    const firstReply = network.submitAndWait(leader, request);
    expect(network.submitAndWait(leader, request)).toEqual(firstReply);
    expect(read(network, leader, 'a')).toMatchObject({ keyValues: [{ version: 1 }] });
  });

  test('cannot use the internal session of a node, even if the client knows its id', () => {
    const { network, leader, follower } = startCluster({ storage });
    const write = (id: number, request: Request): Reply | undefined => {
      let reply: Reply | undefined;
      network
        .host(id)
        .runningNode.submit(request, { forward: true, retryInNodeSession: true }, (response) => (reply = response));
      network.run(network.nowMs + 1000);
      return reply;
    };
    const openSpy = vi.spyOn(SessionTable.prototype, 'open');
    onTestFinished(() => openSpy.mockRestore());
    for (const id of [leader, follower]) write(id, createWriteRequest(put('a', '1')));
    const ids = new Set(openSpy.mock.calls.flat());
    expect(ids.size).toBe(2);
    for (const id of ids) {
      const request = createWriteRequest(put('b', '1'), { id, seq: 2, ackedBelow: 0 });
      for (const node of [leader, follower]) expect(write(node, request)).toMatchObject({ code: 'session_expired' });
    }
    for (const id of [leader, follower]) write(id, createWriteRequest(put('a', '2')));
    expect(read(network, leader, 'a')).toMatchObject({ keyValues: [{ version: 4 }] });
  });

  test('that open sessions get ids that are far apart, regardless of the id that the client requests', () => {
    const { network, leader, follower } = startCluster({ storage });
    const ids: number[] = [];
    for (let i = 0; i < 20; i++) {
      const command = encodeCommand({ kind: 'openSession', id: ids.at(-1) });
      const reply = network.submitAndWait(i % 2 === 0 ? leader : follower, { kind: 'write', command });
      if (reply.kind !== 'session') throw new Error('A session was expected');
      for (const id of ids) expect(Math.abs(reply.id - id)).toBeGreaterThan(2 ** 32);
      // Lua's JSON encoder rounds numbers with more than 14 digits.
      expect(reply.id).toBeLessThan(10 ** 14);
      ids.push(reply.id);
    }
  });

  test('that open a session never get the id of a session that is already open', () => {
    const { network, leader } = startCluster({ storage });
    const command = encodeCommand({ kind: 'openSession', id: undefined });
    const hasSpy = vi.spyOn(SessionTable.prototype, 'has').mockReturnValueOnce(true);
    onTestFinished(() => hasSpy.mockRestore());
    const reply = network.submitAndWait(leader, { kind: 'write', command });
    const [takenId, freeId] = hasSpy.mock.calls.flat();
    expect(freeId).not.toBe(takenId);
    expect(reply).toMatchObject({ kind: 'session', id: freeId });
  });

  test('are rejected if their session was opened in another cluster', () => {
    const [otherCluster, cluster] = [startCluster({ storage }), startCluster({ storage, seed: 6 })];
    const sessionReplies = [otherCluster, cluster].map(({ network, leader }) =>
      network.submitAndWait(leader, OPEN_SESSION),
    );
    const [id] = sessionReplies.map((reply) => (reply.kind === 'session' ? reply.id : 0));
    const session = { id: id ?? 0, seq: 1, ackedBelow: 0 };
    const request = createWriteRequest(put('a', '1'), session);
    expect(cluster.network.submitAndWait(cluster.leader, request)).toMatchObject({ code: 'session_expired' });
  });

  test('are recovered from checkpoint and log after all nodes crash', () => {
    const { network, leader } = startCluster({ storage, snapshotEntries: 10 });
    for (let i = 0; i < 60; i++) runOperation(network, leader, put(`k${i % 7}`, `${i} `.padEnd(100, '.')));
    for (const { id } of network.hosts) network.cutPower(id, 'loseAll');
    for (const { id } of network.hosts) network.start(id);
    network.runUntilElected();
    const status = network.leader?.runningNode.status();
    expect(status?.snapshotIndex).toBeGreaterThan(10);
    expect(status?.engine.kind).toBe(storage.kind);
    const result = read(network, 1, 'k3');
    // The 60 writes follow revision 1, and nine of them were to `k3`.
    expect(result).toMatchObject({ revision: 61, keyValues: [{ version: 9 }] });
  });
});

describe('a serializable read needs no leader, and may be stale', () => {
  const rangeQuery = { ...RANGE_QUERY_DEFAULTS, range: createSingleKeyRange('k') };
  const keyValues = [{ value: encodeUtf8('old') }];
  test.each<{ readonly query: Query; readonly result: object }>([
    { query: rangeQuery, result: { keyValues } },
    {
      query: { kind: 'page', range: createSingleKeyRange('k'), revision: 0, limit: 1 },
      result: { keyValues },
    },
    {
      query: { kind: 'txn', compares: [], success: [rangeQuery], failure: [] },
      result: { succeeded: true, responses: [{ keyValues }] },
    },
    { query: { kind: 'leases' }, result: { ids: [7n] } },
    { query: { kind: 'leaseTimeToLive', id: 7n, keys: true }, result: { lease: { keys: ['k'] } } },
    { query: { kind: 'hash', revision: 0 }, result: { kind: 'hash' } },
  ])('$query.kind', ({ query, result }) => {
    const { network, leader, follower } = startCluster();
    runOperation(network, leader, { kind: 'leaseGrant', id: 7n, ttlSeconds: 3600 });
    runOperation(network, leader, put('k', 'old', 7n));
    network.run(network.nowMs + 500);
    // The follower's disk is full, which must not keep it from reading its state.
    const { fs } = network.host(follower);
    fs.capacityBytes = fs.usedBytes;
    runOperation(network, leader, put('other', 'new'));
    network.run(network.nowMs + 500);
    for (const { id } of network.hosts) if (id !== follower) network.crash(id);
    network.run(network.nowMs + 3000);
    const startMs = network.nowMs;
    expect(network.submitAndWait(follower, { kind: 'query', query, serializable: true })).toMatchObject({
      result,
    });
    expect(network.nowMs - startMs).toBeLessThan(2);
    expect(network.submitAndWait(follower, { kind: 'query', query })).toMatchObject({ code: 'unavailable' });
  });
});

describe('a leader, without any client request,', () => {
  test('revokes expired leases with their keys, including leases that another leader granted', () => {
    const { network, leader } = startCluster();
    runOperation(network, leader, { kind: 'leaseGrant', id: 7n, ttlSeconds: 3 });
    runOperation(network, leader, put('a', 'attached', 7n));
    network.run(network.nowMs + 2000);
    expect(runOperation(network, leader, { kind: 'leaseKeepAlive', id: 7n })).toMatchObject({
      ttlSeconds: 3,
    });
    network.run(network.nowMs + 2000);
    expect(read(network, leader, 'a')).toMatchObject({ count: 1 });
    network.crash(leader);
    expect(network.runUntil(() => (network.leader?.id ?? leader) !== leader, 20_000)).toBe(true);
    const newLeader = network.leader?.id ?? 0;
    expect(read(network, newLeader, 'a')).toMatchObject({ count: 1 });
    network.run(network.nowMs + 1500);
    expect(read(network, newLeader, 'a')).toMatchObject({ count: 0 });
  });

  test('checkpoints the lease clock, so that every node knows the remaining time of each lease, even after restarts', () => {
    const { network, leader, follower } = startCluster({ snapshotEntries: 10 });
    runOperation(network, leader, { kind: 'leaseGrant', id: 7n, ttlSeconds: 60 });
    const expiryMs = network.nowMs + 60_000;
    // Returns by how much the node overestimates the remaining time of the lease.
    const getOverestimateMs = (node: number): number =>
      readRemainingMs(network, node, 7n, { serializable: true }) - (expiryMs - network.nowMs);
    const expectOverestimateBelow = (maxMs: number): void => {
      for (const { id } of network.upHosts) {
        expect(getOverestimateMs(id)).toBeGreaterThanOrEqual(0);
        expect(getOverestimateMs(id)).toBeLessThan(maxMs);
      }
    };
    network.run(network.nowMs + 5000);
    expectOverestimateBelow(200);
    network.crash(follower);
    for (let i = 0; i < 30; i++) runOperation(network, leader, put('k', String(i)));
    network.run(network.nowMs + 5000);
    network.start(follower);
    network.run(network.nowMs + 10_000);
    expectOverestimateBelow(300);
    for (const { id } of network.hosts) network.crash(id);
    const crashedAtMs = network.nowMs;
    network.run(network.nowMs + 4000);
    for (const { id } of network.hosts) network.start(id);
    network.runUntilElected();
    // Wait until all nodes have applied their logs.
    network.run(network.nowMs + 200);
    // The estimate may be too high by the time without a leader, plus a second, plus a tenth of the lease's remaining
    // time.
    expectOverestimateBelow(network.nowMs - crashedAtMs + 1000 + (expiryMs - crashedAtMs) / 10);
  });

  test('reports the exact remaining time of a lease through every node, even before the first checkpoint of the lease clock', () => {
    const { network } = startCluster();
    runOperation(network, network.leader?.id ?? 0, { kind: 'leaseGrant', id: 7n, ttlSeconds: 60 });
    network.run(network.nowMs + 500);
    for (const { id } of network.upHosts) {
      const remainingMs = readRemainingMs(network, id, 7n);
      expect(remainingMs).toBeGreaterThan(59_000);
      expect(remainingMs).toBeLessThanOrEqual(59_500);
    }
  });

  test('keeps a renewed lease for its full time if the leader crashes right after responding', () => {
    const { network, leader, follower } = startCluster();
    runOperation(network, leader, { kind: 'leaseGrant', id: 7n, ttlSeconds: 60 });
    network.run(network.nowMs + 50_000);
    expect(runOperation(network, leader, { kind: 'leaseKeepAlive', id: 7n })).toMatchObject({
      ttlSeconds: 60,
    });
    network.crash(leader);
    expect(readRemainingMs(network, follower, 7n)).toBeGreaterThan(59_000);
  });

  test('adopts the lease clock of the next leader, even while its own disk is full', () => {
    const { network, leader, follower } = startCluster({ raft: SLOW_TIMERS });
    runOperation(network, leader, { kind: 'leaseGrant', id: 7n, ttlSeconds: 7200 });
    network.run(network.nowMs + 600_000);
    // After the restart, the follower falls back to the last checkpoint of the lease clock, which is minutes old.
    network.crash(follower);
    network.start(follower);
    const { fs } = network.host(leader);
    fs.capacityBytes = fs.usedBytes + 200;
    network.submit(leader, createWriteRequest(put('k', 'x'.repeat(3000))));
    expect(network.runUntil(() => network.leader?.id !== leader, 60_000)).toBe(true);
    runOperation(network, follower, { kind: 'leaseGrant', id: 8n, ttlSeconds: 60 });
    network.run(network.nowMs + 10_000);
    const getApplied = (node: number): number =>
      network.host(node).runningNode.inspector.getInvariantState().raft.applied;
    const targetIndex = getApplied(follower);
    // Transfer leadership to the third node. A new leader sends its entries once to every follower, including one whose
    // disk is full. This lets the former leader apply them.
    network.submit(follower, { kind: 'transferLeader', to: 6 - leader - follower });
    expect(network.runUntil(() => getApplied(leader) >= targetIndex, 20_000)).toBe(true);
    // If the former leader had kept its own lease clock, which is minutes ahead, it would consider the lease expired.
    expect(readRemainingMs(network, leader, 8n, { serializable: true })).toBeGreaterThan(45_000);
  });

  test('does not revoke a lease whose renewal precedes the revocation in the log', () => {
    const { network, leader, follower } = startCluster();
    runOperation(network, leader, { kind: 'leaseGrant', id: 7n, ttlSeconds: 3 });
    network.run(network.nowMs + 2900);
    // While the followers are frozen, nothing commits. The leader therefore proposes the revocation after the renewal,
    // which it has not applied yet.
    const others = network.hosts.map(({ id }) => id).filter((id) => id !== leader);
    for (const id of others) network.freeze(id, network.nowMs + 150);
    const renewal = createWriteRequest({ kind: 'leaseKeepAlive', id: 7n });
    const submission = network.submit(leader, renewal);
    network.run(network.nowMs + 1000);
    expect(submission.outcome).toMatchObject({ kind: 'done' });
    expect(readRemainingMs(network, follower, 7n)).toBeGreaterThan(1500);
  });

  test('checkpoints the lease clock when it shuts down', () => {
    const fs = createDisk();
    const startNode = (): SoloNode => {
      const solo = new SoloNode({ fs, voters: [1] });
      solo.runTurns(10_000);
      return solo;
    };
    const first = startNode();
    const replies = first.submit(createWriteRequest({ kind: 'leaseGrant', id: 7n, ttlSeconds: 3600 }));
    for (let i = 0; i < 100; i++) first.runTurns(1000);
    expect(replies).toMatchObject([{ kind: 'done' }]);
    first.node.stop();
    const second = startNode();
    const query = { kind: 'leaseTimeToLive', id: 7n, keys: false } as const;
    const queryReplies = second.submit({ kind: 'query', query });
    second.runTurns();
    const [reply] = queryReplies;
    if (reply?.kind !== 'read') throw new Error('A result was expected');
    const { result } = reply;
    const remainingMs = result.kind === 'leaseTimeToLive' ? result.lease?.remainingMs : undefined;
    // The first node ran for 100 s after the grant. At most 2 s of that, the time before the first checkpoint of the
    // lease clock, is not counted.
    expect(remainingMs).toBeGreaterThanOrEqual(3_500_000);
    expect(remainingMs).toBeLessThanOrEqual(3_502_000);
  });

  test('revokes leases even if a snapshot covers the whole log', () => {
    const { network, leader } = startCluster();
    runOperation(network, leader, { kind: 'leaseGrant', id: 7n, ttlSeconds: 1 });
    runOperation(network, leader, put('a', 'attached', 7n));
    expect(network.submitAndWait(leader, { kind: 'compact' })).toMatchObject({ kind: 'ok' });
    network.run(network.nowMs + 2000);
    expect(read(network, leader, 'a')).toMatchObject({ count: 0 });
  });

  test('compacts old history', () => {
    const { network, leader } = startCluster({ historyRevisions: 20 });
    for (let i = 0; i < 100; i++) runOperation(network, leader, put('k', String(i)));
    network.run(network.nowMs + 500);
    for (const host of network.hosts) {
      const { revision, compactedRevision } = host.runningNode.status();
      expect(revision).toBe(101);
      expect(compactedRevision).toBeGreaterThan(70);
      expect(compactedRevision).toBeLessThanOrEqual(82);
    }
    expect(read(network, leader, 'k', 5)).toMatchObject({ kind: 'rejected', reason: 'compacted' });
  });
});

test.each(['memory', 'lsm'] as const)(
  'a node keeps few old versions of a large key that is written often (%s)',
  (kind) => {
    const network = new NodeNetwork({ nodes: 1, seed: 5, storage: { kind } });
    network.runUntilElected();
    const write = (key: string, value: string): unknown =>
      network.submitAndWait(1, createWriteRequest(createPut(key, value)));
    let peakMegabytes = 0;
    // After these small writes, most revisions are tiny. Compacting half of the revisions would then free far less than
    // half of the bytes.
    for (let i = 0; i < 2000; i++) write('small', `${i}`);
    for (let i = 0; i < 110; i++) {
      expect(write('config', `${i}`.padEnd(1_000_000))).toMatchObject({ kind: 'done' });
      // Each log entry and each version of the key takes a megabyte. Versions are not counted for the LSM engine, which
      // keeps most of them on disk.
      const { raft, engine } = network.host(1).runningNode.status();
      const loggedEntries = Math.min(i, raft.last.index - raft.first);
      peakMegabytes = Math.max(peakMegabytes, loggedEntries + (engine.kind === 'memory' ? engine.bytes / 1e6 : 0));
    }
    expect(peakMegabytes).toBeGreaterThan(30);
    expect(peakMegabytes).toBeLessThan(120);
  },
);
