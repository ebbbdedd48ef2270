/**
 * Checks that a store warns before a quota stops its writes, and that a small member does not stop them by surprise.
 */

import { expect, test } from 'vitest';
import { type Operation, createDelete, createPut, createTxn, createRangeQuery } from '../../../src/kv/operation.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { DEFAULT_LSM_OPTIONS } from '../../../src/storage/lsm/table-format.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { SoloNode, createHello } from '../solo.ts';

const MIB = 2 ** 20;
const LSM = {
  kind: 'lsm',
  options: { ...DEFAULT_LSM_OPTIONS, memtableBytesMax: 65_536, tableBytesMax: 16_384 },
} as const;

test.each([
  { name: 'the heap', diskBytes: 100 * MIB, remedy: /memory quota of 0\.4 MiB: delete keys/, memoryBytesMax: 400_000 },
  { name: 'the disk', diskBytes: MIB, remedy: /delete keys or free some space/, memoryBytesMax: 100 * MIB },
  { name: 'the disk, with lsm', diskBytes: MIB, remedy: /delete keys or free some space/, storage: LSM },
])('the status, the log and the usage warn before writes stop: $name', ({ diskBytes, remedy, ...options }) => {
  const network = new NodeNetwork({ nodes: 1, seed: 1, reserveBytes: 10_000, segmentBytesMax: 10_000, ...options });
  const host = network.runUntilElected();
  host.fs.capacityBytes = diskBytes;
  const samples = [];
  for (let isAccepted = true; isAccepted;) {
    const reply: Reply = network.submitAndWait(1, createWriteRequest(createPut(`${samples.length}`, 'v'.repeat(3000))));
    isAccepted = reply.kind === 'done';
    network.run(network.nowMs + 200);
    const { quotaUsedBytes, quotaBytes = Infinity, problems, storage } = host.runningNode.status();
    samples.push({ ratio: quotaUsedBytes / quotaBytes, problems, storage });
  }
  const warningIndex = samples.findIndex(({ problems }) => problems.length > 0);
  expect(warningIndex).toBe(samples.findIndex(({ ratio }) => ratio >= 0.75));
  expect(warningIndex / samples.length).toBeGreaterThan(0.5);
  expect(warningIndex / samples.length).toBeLessThan(0.9);
  expect(samples[warningIndex]).toMatchObject({ storage: 'ok', problems: [expect.stringMatching(remedy)] });
  // The alert of etcd fires above 95 %.
  expect(samples.some(({ ratio, storage }) => ratio > 0.95 && storage === 'ok')).toBe(true);
  expect(samples.at(-1)?.ratio).toBeGreaterThanOrEqual(1);
  const warnings = host.events.map(({ text }) => text).filter((text) => /^(?:warns|refuses)/.test(text));
  expect(warnings[0]).toMatch(/^warns/);
  expect(warnings[0]).toMatch(remedy);
  expect(warnings.filter((text) => text.startsWith('warns')).length).toBeLessThan(3);
});

/** Starts the only voter of a cluster with 0.5 MiB of data. Node 4 waits to be added. */
function startLeader(): {
  readonly leader: SoloNode;
  readonly ask: (request: Request) => Reply | undefined;
  readonly connect: (memoryBytesMax: number) => void;
} {
  const leader = new SoloNode({ voters: [1], memoryBytesMax: 10 * MIB });
  const ask = (request: Request): Reply | undefined => {
    const replies = leader.submit(request);
    leader.runTurns();
    return replies[0];
  };
  const connect = (memoryBytesMax: number): void => {
    leader.deliver(4, { ...createHello(4), initialMembers: [], memoryBytesMax });
    leader.runTurns();
  };
  leader.runTurns(10_000);
  expect(ask(createWriteRequest(createPut('data', 'v'.repeat(MIB / 2))))).toMatchObject({ kind: 'done' });
  return { leader, ask, connect };
}

const ADD: Request = { kind: 'changeMembers', changes: [{ kind: 'addLearner', node: 4, address: '' }] };
const PUT = createWriteRequest(createPut('a', ''));

test('a node whose memory quota is below the data is not added', () => {
  const { ask, connect } = startLeader();
  connect(MIB / 8);
  const message = expect.stringMatching(/^Cannot add n4: its memory quota is 0\.1 MiB, but the data take 0\.5 MiB; /);
  expect(ask(ADD)).toMatchObject({ code: 'bad_request', message });
  connect(MIB);
  expect(ask(ADD)).toMatchObject({ kind: 'ok' });
  expect(ask(PUT)).toMatchObject({ kind: 'done' });
});

test('a small member that is silent stops writes until it is removed', () => {
  const { leader, ask, connect } = startLeader();
  ask(ADD);
  connect(MIB / 8);
  leader.node.onDisconnected(4);
  leader.runTurns(60_000);
  expect(ask(PUT)).toMatchObject({ code: 'storage_full', message: expect.stringContaining('member remove 4') });

  expect(ask({ kind: 'changeMembers', changes: [{ kind: 'remove', node: 4 }] })).toMatchObject({ kind: 'ok' });
  expect(ask(PUT)).toMatchObject({ kind: 'done' });
});

test('a small voter that is silent can be removed from the store that it makes full', () => {
  const leader = new SoloNode({ memoryBytesMax: 10 * MIB });
  leader.deliver(2, createHello(2));
  leader.deliver(3, { ...createHello(3), memoryBytesMax: MIB / 8 });
  leader.runTurns();
  const term = leader.becomeLeader();
  const ask = (request: Request): Reply | undefined => {
    const replies = leader.submit(request);
    // Only node 2 answers. It is one entry behind at first, and a change of members may take two entries.
    for (let round = 0; round < 4; round++) {
      leader.runTurns();
      leader.deliverRaft(2, { kind: 'appendReply', term, match: leader.node.status().raft.last.index, round: 0 });
    }
    return replies[0];
  };

  expect(ask(createWriteRequest(createPut('data', 'v'.repeat(MIB / 2))))).toMatchObject({ kind: 'done' });
  leader.node.onDisconnected(3);
  leader.runTurns();
  expect(ask(PUT)).toMatchObject({ code: 'storage_full', message: expect.stringContaining('member remove 3') });

  expect(ask({ kind: 'changeMembers', changes: [{ kind: 'remove', node: 3 }] })).toMatchObject({ kind: 'ok' });
  expect(ask(PUT)).toMatchObject({ kind: 'done' });
});

test('a small member stops writes only until onRefused', () => {
  const { leader, ask, connect } = startLeader();
  expect(ask(ADD)).toMatchObject({ kind: 'ok' });
  for (let round = 0; round < 2; round++) {
    connect(MIB / 8);
    const message = expect.stringContaining('memory quota of 0.1 MiB of n4, the smallest member');
    expect(ask(PUT)).toMatchObject({ code: 'storage_full', message });
    expect(ask(createWriteRequest(createDelete('a')))).toMatchObject({ kind: 'done' });
    leader.node.onRefused(4);
    leader.runTurns();
    expect(ask(PUT)).toMatchObject({ kind: 'done' });
  }
});

test('the leader names itself if it is the smallest member', () => {
  const { leader, ask, connect } = startLeader();
  ask(ADD);
  connect(20 * MIB);
  for (let i = 0; i < 8; i++) ask(createWriteRequest(createPut(`${i}`, 'v'.repeat(MIB - 1000))));
  expect(leader.node.status().problems).toEqual([expect.stringContaining('10.0 MiB of n1, the smallest member')]);
});

test('a deletion returns only as many keys as a small heap can hold, and a plain one is not limited', () => {
  const { ask } = startLeader();
  for (let batch = 0; batch < 101; batch++) {
    const puts = Array.from({ length: 100 }, (_, i) => createPut(`x${batch}/${i}`, ''));
    ask(createWriteRequest(createTxn([], puts)));
  }
  const deletion = { kind: 'deleteRange', range: { start: 'x', end: 'y' }, prevKv: true } as const;
  for (const operation of [deletion, createTxn([], [createTxn([], [deletion])])]) {
    expect(ask(createWriteRequest(operation))).toMatchObject({ result: { reason: 'rangeTooLarge' } });
  }
  const smallDeletion = { ...deletion, range: { start: 'x0/1', end: 'x0/2' } };
  expect(ask(createWriteRequest(smallDeletion))).toMatchObject({ result: { previous: { length: 11 } } });
  expect(ask(createWriteRequest({ ...deletion, prevKv: false }))).toMatchObject({ result: { deleted: 10_089 } });
});

test('the reads of a write transaction return only as many keys as a small heap can hold, but may visit more', () => {
  const { leader, ask } = startLeader();
  const puts = Array.from({ length: 100 }, (_, i) => createPut(`x${i}`, ''));
  ask(createWriteRequest(createTxn([], puts)));
  const read = createRangeQuery({ start: 'x', end: 'y' });
  const putAndRead = (count: number, query: typeof read): Reply | undefined =>
    ask(createWriteRequest(createTxn([], [createPut('a', ''), ...Array.from({ length: count }, () => query)])));

  const { revision } = leader.node.summary;
  for (const query of [read, { ...read, keysOnly: true }]) {
    expect(putAndRead(101, query)).toMatchObject({ result: { reason: 'rangeTooLarge', revision } });
  }

  expect(putAndRead(100, read)).toMatchObject({ result: { succeeded: true } });
  for (const options of [{ countOnly: true }, { limit: 1, sortTarget: 'createRevision' }] as const) {
    expect(putAndRead(120, { ...read, ...options })).toMatchObject({ result: { succeeded: true } });
  }
});

test('the ended leases take only a share of the unused quota, and give way to data', () => {
  const network = new NodeNetwork({ nodes: 1, seed: 1, memoryBytesMax: MIB / 2 });
  network.runUntilElected();
  const write = (operation: Operation): Reply => network.submitAndWait(1, createWriteRequest(operation));
  const isRemembered = (id: bigint): boolean => {
    const query = { kind: 'leaseTimeToLive', id, keys: false, includesEnded: true } as const;
    const reply = network.submitAndWait(1, { kind: 'query', query });
    return reply.kind === 'read' && reply.result.kind === 'leaseTimeToLive' && reply.result.lease !== undefined;
  };

  for (let id = 1n; id <= 200n; id++) {
    write({ kind: 'leaseGrant', id, ttlSeconds: 60 });
    write({ kind: 'leaseRevoke', id });
  }
  expect([1n, 130n, 200n].map(isRemembered)).toEqual([false, true, true]);

  expect(write(createPut('data', 'v'.repeat(400_000)))).toMatchObject({ kind: 'done' });
  expect(isRemembered(130n)).toBe(false);
});
