/** Tests how the nodes refuse a client that takes one shard for the whole store. */

import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { buildLockPut } from '../../../src/client/sharding/key-locks.ts';
import { type Operation, createDelete, createPut, createTxn } from '../../../src/kv/operation.ts';
import { DiskDamageError } from '../../../src/lib/errors.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import type { ReadRequest, Reply, WatchEvent, WriteRequest } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { SHARD_MARKER_PREFIX } from '../../../src/net/shard-marker.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../support/node-network.ts';

const MARKER_KEY = `${SHARD_MARKER_PREFIX}17`;
const ASSIGN_NUMBER = createPut(MARKER_KEY, '');
const JOIN = createPut(MARKER_KEY, '17 42');
const PREPARE_JOIN = buildLockPut({ coordinator: 'carl', number: 1, home: 42 }, MARKER_KEY, {
  reads: new Map(),
  scans: [],
  writes: new Map([[MARKER_KEY, JOIN]]),
});
const ROLL_BACK_JOIN = createDelete(PREPARE_JOIN.key);

const GET: ReadRequest = { kind: 'query', query: { kind: 'get', key: 'k' }, refusesShard: true };
const PUT: WriteRequest = { ...createWriteRequest(createPut('k', 'guarded')), refusesShard: true };
const REFUSAL = { code: 'bad_request', message: expect.stringMatching(/is one of 2 shards.*keys\. Name all shards/) };
const UNFINISHED_REFUSAL = { code: 'bad_request', message: expect.stringMatching(/join is unfinished.*finishes it/) };

class TestCluster extends NodeNetwork {
  readonly leaderId: number;
  readonly followerId: number;

  constructor(options: Partial<NodeNetworkOptions> = {}) {
    super({ nodes: 3, seed: 1, ...options });
    this.leaderId = this.runUntilElected().id;
    this.followerId = (this.leaderId % this.hosts.length) + 1;
    this.write(ASSIGN_NUMBER);
  }

  /** Writes without `refusesShard`, as a sharded client does, and gives the followers time to apply that. */
  write(operation: Operation): void {
    expect(this.submitAndWait(this.leaderId, createWriteRequest(operation))).toMatchObject({ kind: 'done' });
    this.run(this.nowMs + 100);
  }

  /** The follower keeps its leader, and can forward requests, but it gets no more entries. */
  makeFollowerLag(): void {
    this.messages.startDropping(({ to, envelope }) => to === this.followerId && envelope.kind === 'raft');
  }

  get hasGuardedWrite(): boolean {
    return this.upHosts.some(({ keyValueText }) => keyValueText.includes('guarded'));
  }

  /** Opens a watch of the keys that begin with `k`, and returns the list that collects its events. */
  watch(id: number, options: { readonly after?: number; readonly refusesShard?: true }): readonly WatchEvent[] {
    const events: WatchEvent[] = [];
    const request = { range: createPrefixRange('k'), after: undefined, prevKv: false, ...options };
    this.host(id).runningNode.watch(request, { forward: true }, (event) => events.push(event));
    return events;
  }
}

describe.each(['leaderId', 'followerId'] as const)('at the node with the %s', (role) => {
  test.each([
    ['a shard', JOIN, REFUSAL],
    ['an unfinished join', PREPARE_JOIN, UNFINISHED_REFUSAL],
  ])('%s is refused, and only to the clients that ask for it', (_, operation, refusal) => {
    const cluster = new TestCluster();
    const id = cluster[role];
    expect(cluster.submitAndWait(id, GET)).toMatchObject({ kind: 'read' });
    cluster.write(operation);

    expect(cluster.submitAndWait(id, GET)).toMatchObject(refusal);
    expect(cluster.submitAndWait(id, PUT)).toMatchObject(refusal);
    expect(cluster.hasGuardedWrite).toBe(false);
    expect(cluster.submitAndWait(id, { kind: 'query', query: GET.query })).toMatchObject({ kind: 'read' });
    expect(cluster.submitAndWait(id, { kind: 'write', command: PUT.command })).toMatchObject({ kind: 'done' });
    expect(cluster.hasGuardedWrite).toBe(true);
  });

  test.each([
    ['the marker is deleted', JOIN, createDelete(MARKER_KEY)],
    ['the join is rolled back', PREPARE_JOIN, ROLL_BACK_JOIN],
  ])('the refusal ends when %s', (_, operation, undo) => {
    const cluster = new TestCluster();
    cluster.write(operation);
    expect(cluster.submitAndWait(cluster[role], PUT)).toMatchObject({ code: 'bad_request' });
    cluster.write(undo);
    expect(cluster.submitAndWait(cluster[role], PUT)).toMatchObject({ kind: 'done' });
  });

  test('a watch ends at the join, without the changes that follow it', () => {
    const cluster = new TestCluster();
    const events = cluster.watch(cluster[role], { refusesShard: true });
    const otherEvents = cluster.watch(cluster[role], {});
    cluster.run(cluster.nowMs + 100);
    cluster.write(createTxn([], [JOIN, createPut('k', 'v')]));
    expect(events).toMatchObject([{ kind: 'started' }, REFUSAL]);
    expect(otherEvents).toMatchObject([{ kind: 'started' }, { kind: 'changes' }]);
  });

  test.each([{}, { after: 1 }, { after: 1_000_000 }])('a watch with %j gets no change of a shard', (start) => {
    const cluster = new TestCluster();
    cluster.write(createTxn([], [JOIN, createPut('k', 'v')]));
    const events = cluster.watch(cluster[role], { ...start, refusesShard: true });
    cluster.run(cluster.nowMs + 100);
    expect(events.filter(({ kind }) => kind !== 'started')).toMatchObject([REFUSAL]);
  });
});

test.each([
  ['a marker with one shard', createPut(MARKER_KEY, '17')],
  ['a large value that only begins like a list', createPut(MARKER_KEY, `${'1 '.repeat(500_000)}x`)],
  ['a list in another key', createPut('\0shard', '17 42')],
  ['the lock of another key', createPut('\0lock\0k', PREPARE_JOIN.value)],
])('%s makes no shard', (_, operation) => {
  const cluster = new TestCluster({ nodes: 1 });
  cluster.write(operation);
  expect(cluster.submitAndWait(1, PUT)).toMatchObject({ kind: 'done' });
});

test('in one batch with the join, only a write that precedes it is acknowledged', () => {
  const cluster = new TestCluster();
  const replies: Reply[] = [];
  for (const request of [PUT, createWriteRequest(JOIN), PUT]) {
    cluster.host(cluster.leaderId).runningNode.submit(request, { forward: true }, (reply) => replies.push(reply));
  }
  cluster.run(cluster.nowMs + 100);
  expect(replies).toMatchObject([{ kind: 'done' }, { kind: 'done' }, { code: 'unknown' }]);
});

describe('a follower that lags', () => {
  test.each([false, true])('has its write refused by the leader (in its own session: %s)', (retryInNodeSession) => {
    const cluster = new TestCluster();
    const submit = (request: WriteRequest) =>
      cluster.submit(cluster.followerId, request, { forward: true, retryInNodeSession });
    submit(createWriteRequest(createDelete('k')));
    cluster.run(cluster.nowMs + 100);
    cluster.makeFollowerLag();
    cluster.submitAndWait(cluster.leaderId, createWriteRequest(JOIN));

    const put = submit(PUT);
    cluster.runUntil(() => put.outcome !== undefined, 1000);
    expect(put.outcome).toMatchObject(REFUSAL);
    expect(cluster.hasGuardedWrite).toBe(false);
  });

  test('does not refuse a write for a join that was rolled back', () => {
    const cluster = new TestCluster();
    cluster.write(PREPARE_JOIN);
    cluster.makeFollowerLag();
    cluster.submitAndWait(cluster.leaderId, createWriteRequest(ROLL_BACK_JOIN));
    expect(cluster.submitAndWait(cluster.followerId, PUT)).toMatchObject({ kind: 'done' });
  });

  test('notices a join that arrives in a snapshot', () => {
    const cluster = new TestCluster({ snapshotEntries: 4, trailingEntries: 0 });
    expect(cluster.submitAndWait(cluster.followerId, GET)).toMatchObject({ kind: 'read' });
    cluster.isolate(cluster.followerId);
    cluster.write(JOIN);
    for (let i = 0; i < 30; i++) cluster.write(createPut('other', String(i)));
    cluster.heal();
    cluster.run(cluster.nowMs + 2000);

    const eventTexts = cluster.host(cluster.followerId).events.map(({ text }) => text);
    expect(eventTexts).toContainEqual(expect.stringContaining('too far behind'));
    expect(cluster.submitAndWait(cluster.followerId, GET)).toMatchObject(REFUSAL);
  });
});

test('a follower refuses a write by itself, because an older leader would not', () => {
  const cluster = new TestCluster();
  cluster.write(JOIN);
  cluster.messages.startDropping(({ envelope }) => envelope.kind === 'forward');
  expect(cluster.submitAndWait(cluster.followerId, PUT)).toMatchObject(REFUSAL);
});

test.each([
  ['refuses a write to a shard', JOIN, REFUSAL],
  ['accepts a write to a whole store', createPut('other', ''), { kind: 'done' }],
])('a restarted leader replays its log first, and then %s', (_, lastOperation, reply) => {
  const cluster = new TestCluster({ nodes: 1 });
  cluster.submitAndWait(1, createWriteRequest(lastOperation));
  cluster.crash(1);
  cluster.start(1);
  expect(cluster.submitAndWait(1, PUT)).toMatchObject(reply);
  expect(cluster.hasGuardedWrite).toBe(reply !== REFUSAL);
});

test('the marker is not read again for other keys, however many requests and watches there are', () => {
  const cluster = new TestCluster({ nodes: 1 });
  cluster.submitAndWait(1, GET);
  const scan = vi.spyOn(MemoryEngine.prototype, 'scan');
  onTestFinished(() => scan.mockRestore());

  for (let i = 0; i < 20; i++) {
    cluster.watch(1, { refusesShard: true });
    cluster.write(createPut(`\0\0\0${i}`, ''));
    cluster.submitAndWait(1, GET);
  }
  expect(scan).not.toHaveBeenCalled();
});

test.each([GET, PUT])('damage under the marker stops the node, and its $kind gets a reply', (request) => {
  const cluster = new TestCluster({ nodes: 1 });
  cluster.stopChecking();
  const scan = vi.spyOn(MemoryEngine.prototype, 'scan').mockImplementation(() => {
    throw new DiskDamageError('A block has a wrong checksum');
  });
  onTestFinished(() => scan.mockRestore());
  expect(cluster.submitAndWait(1, request)).toMatchObject({ code: 'storage_failed' });
});
