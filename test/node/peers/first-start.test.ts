/** Tests that nodes without data begin a store only when all its initial members have met. */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import type { Reply } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { SERVER_TIMING } from '../../../src/raft/settings.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../support/node-network.ts';
import { SoloNode, createHello, omitHellosAndAlarms } from '../solo.ts';

const WRITE = createWriteRequest(createPut('k', 'v'));

/** Creates nodes with the options of `oxide-kv node`. Only `runningIds` have had a turn when the function returns. */
function startNodes(nodes: number, runningIds: readonly number[], options?: Partial<NodeNetworkOptions>): NodeNetwork {
  const settings = { isStoreNew: false, shouldCampaignOnBootstrap: true, raft: SERVER_TIMING };
  const network = new NodeNetwork({ nodes, seed: 1, ...settings, ...options });
  for (const { id } of network.hosts) if (!runningIds.includes(id)) network.crash(id);
  network.run(100);
  return network;
}

function expectNoTerm(network: NodeNetwork, ids: readonly number[]): void {
  network.run(network.nowMs + 10_000);
  expect(ids.map((id) => network.host(id).runningNode.summary.term)).toEqual(ids.map(() => 0));
}

function isWaiting({ node }: SoloNode): boolean {
  return node.status().problems.join().includes('waits for');
}

function write(network: NodeNetwork): Reply {
  return network.submitAndWait(network.runUntilElected().id, WRITE);
}

describe('a new store', () => {
  test.each([2, 3, 5])('of %i nodes begins with the last of them, and then needs only a majority', (nodes) => {
    const earlyIds = [1, 2, 3, 4].slice(0, nodes - 1);
    const network = startNodes(nodes, earlyIds);
    expectNoTerm(network, earlyIds);

    network.start(nodes);
    expect(write(network).kind).toBe('done');
    for (let id = 1; id < nodes / 2; id++) network.crash(id);
    expect(write(network).kind).toBe('done');
  });

  test('elects its first member at once, although the others meet later', () => {
    const network = startNodes(3, [1, 2]);
    network.link(2, 3, { latencyMsMin: 20 });
    network.start(3);
    expect(network.runUntil(() => network.leader?.id === 1, 200)).toBe(true);
  });

  test.each([1, 2])('begins although n%i has changed its directory after meeting another', (id) => {
    const network = startNodes(3, [1, 2]);
    network.wipe(id);
    network.start(id);
    network.start(3);
    expect(write(network).kind).toBe('done');
    network.run(network.nowMs + 1000);
    expect(network.hosts.flatMap(({ runningNode }) => runningNode.status().problems)).toEqual([]);
  });

  test('needs only a majority if its supervisor has created it, even after a crash, but not after a wipe', () => {
    const network = startNodes(3, [], { isStoreNew: true });
    network.start(1);
    network.start(2);
    expect(write(network).kind).toBe('done');

    network.crash(1);
    network.wipe(2);
    network.start(2);
    network.start(3);
    expectNoTerm(network, [2, 3]);

    network.start(1);
    expect(write(network).kind).toBe('done');
  });
});

describe('a majority without data', () => {
  test.each(['memory', 'lsm'] as const)('begins no second store, with the engine %s', (kind) => {
    const network = startNodes(3, [1, 2, 3], { storage: { kind } });
    write(network);
    network.crash(1);
    for (const id of [2, 3]) network.wipe(id);
    for (const id of [2, 3]) network.start(id);
    expectNoTerm(network, [2, 3]);

    network.start(1);
    expectNoTerm(network, [2, 3]);
    expect(network.host(2).runningNode.status().problems.join()).not.toContain('waits for');
  });

  test('begins no store beside a member that has removed them, and they can be added again', () => {
    const network = startNodes(3, [1, 2, 3]);
    const change = (kind: 'add' | 'remove', node: number): void => {
      const changes = [kind === 'add' ? { kind, node, address: '' } : { kind, node }];
      expect(network.submitAndWait(1, { kind: 'changeMembers', changes }).kind).toBe('ok');
    };
    write(network);
    for (const id of [2, 3]) change('remove', id);
    for (const id of [2, 3]) network.wipe(id);
    for (const id of [2, 3]) network.start(id);
    expectNoTerm(network, [2, 3]);

    network.crash(3);
    change('add', 2);
    expect(network.runUntil(() => network.host(2).keyValueText === 'k=v', 5000)).toBe(true);
  });
});

describe('a node without data', () => {
  test.each([
    ['has not accepted it', { acceptedRunId: 0 }],
    ['has accepted it as a non-member', { isReceiverStranger: true }],
    ['has accepted it as a non-member, but does not know the field for that', { receiverMembershipIndex: 5 }],
  ] as const)('still waits for a member that %s', (_, fields) => {
    const solo = new SoloNode({ isStoreNew: false });
    solo.deliver(2, createHello(2));
    solo.deliver(3, { ...createHello(3), ...fields });
    solo.deliverRaft(2, { kind: 'heartbeat', term: 1, commit: 0, round: 1 });
    expect(omitHellosAndAlarms(solo.runTurns(10_000))).toEqual([]);
    expect(isWaiting(solo)).toBe(true);
  });

  test('tells a non-member that it has not recorded it', () => {
    const solo = new SoloNode({ isStoreNew: false });
    for (const id of [2, 4]) solo.deliver(id, { ...createHello(id), isConfirmed: false });
    const strangers = solo.runTurns().filter(({ envelope }) => 'isReceiverStranger' in envelope);
    expect(new Set(strangers.map(({ to }) => to))).toEqual(new Set([4]));
  });

  test('forgets the confirmation of a member that returns on another directory, until it has a term', () => {
    const solo = new SoloNode({ isStoreNew: false });
    solo.deliver(2, createHello(2), { ...createHello(2, 'other'), acceptedRunId: 0 });
    solo.deliver(3, createHello(3));
    solo.runTurns();
    expect(isWaiting(solo)).toBe(true);

    solo.deliver(2, createHello(2, 'other'));
    solo.runTurns();
    expect(isWaiting(solo)).toBe(false);

    solo.deliverRaft(2, { kind: 'heartbeat', term: 1, commit: 0, round: 1 });
    solo.runTurns();
    solo.deliver(2, createHello(2, 'third'));
    expect(omitHellosAndAlarms(solo.runTurns())).toMatchObject([{ kind: 'rejection', why: 'wiped' }]);
  });

  test('does not wait once it has a term', () => {
    const solo = new SoloNode({ isStoreNew: false }).completeHandshakes();
    solo.deliverRaft(2, { kind: 'heartbeat', term: 1, commit: 0, round: 1 });
    solo.runTurns();
    expect(isWaiting(new SoloNode({ fs: solo.fs, seed: 2, isStoreNew: false }))).toBe(false);
  });

  test('names the awaited members in its log, its status and its errors, and gives no backup', () => {
    const network = startNodes(3, [1]);
    const host = network.host(1);
    network.run(20_000);
    network.start(2);
    const message = expect.stringContaining('has no data, and waits for n3: ');
    expect(network.submitAndWait(1, WRITE, 1000)).toMatchObject({ code: 'unavailable', message });
    expect(host.runningNode.status().problems).toEqual([message]);
    expect(host.runningNode.openBackup().next()).toMatchObject({ kind: 'error', message });

    network.start(3);
    expect(network.submitAndWait(1, WRITE).kind).toBe('done');
    const notices = host.takeEvents().filter(({ kind }) => kind === 'founding' || kind === 'stall');
    expect(notices.map(({ text }) => text)).toEqual([
      expect.stringContaining('waits for n2, n3: '),
      message,
      'has met all first members',
    ]);
  });
});
