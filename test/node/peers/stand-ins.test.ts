/** Tests that the word of a node on an empty folder proves nothing, and that its first command does not bind it. */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { forgetRefusals } from '../../../src/node/peers/refusal-file.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { SoloNode, createHello } from '../solo.ts';
import { listProblems } from './restored-cluster.ts';

const WRITE = createWriteRequest(createPut('k', 'v'));

function startStore(nodes: number, kind: 'memory' | 'lsm' = 'memory'): NodeNetwork {
  const network = new NodeNetwork({ nodes, seed: 1, isStoreNew: false, storage: { kind } });
  network.submitAndWait(network.runUntilElected().id, WRITE);
  settle(network);
  return network;
}

function settle(network: NodeNetwork): void {
  network.run(network.nowMs + 2000);
}

function restart(network: NodeNetwork, id: number): void {
  network.crash(id);
  network.start(id);
  settle(network);
}

function startOnEmptyFolder(network: NodeNetwork, id: number): void {
  network.crash(id);
  network.backUp(id);
  network.wipe(id);
  restart(network, id);
}

function giveDirectoryBack(network: NodeNetwork, id: number): void {
  network.crash(id);
  network.restoreBackup(id);
  restart(network, id);
}

function change(network: NodeNetwork, kind: 'add' | 'addLearner' | 'remove', node: number): void {
  const changes = [kind === 'remove' ? { kind, node } : { kind, node, address: '' }];
  expect(network.submitAndWait(network.runUntilElected().id, { kind: 'changeMembers', changes }).kind).toBe('ok');
  settle(network);
}

function replace(network: NodeNetwork, id: number): void {
  change(network, 'remove', id);
  network.wipe(id);
  network.setJoinOption(id, true);
  network.start(id);
  change(network, 'add', id);
}

function expectNoTerm(network: NodeNetwork, ids: readonly number[]): void {
  settle(network);
  expect(ids.map((id) => network.host(id).runningNode.summary.term)).toEqual(ids.map(() => 0));
}

function expectHealth(network: NodeNetwork): void {
  const states = network.hosts.map(({ id, keyValueText }) => [id, keyValueText, listProblems(network, id)]);
  expect(states).toEqual(network.hosts.map(({ id }) => [id, 'k=v', '']));
}

describe('a refused node without data', () => {
  test.each([3, 5])('lets no store of %i nodes begin, until it forgets its refusals', (nodes) => {
    const network = startStore(nodes);
    const ids = network.hosts.map(({ id }) => id);
    startOnEmptyFolder(network, 1);
    for (const id of ids) network.crash(id);
    for (const id of ids.slice(1)) network.wipe(id);
    for (const id of ids) network.start(id);

    expectNoTerm(network, ids);
    expect(listProblems(network, 1)).toContain('--forget-refusals');
    expect(listProblems(network, 2)).toMatch(/waits for n1: .* See the status of that node/);

    network.crash(1);
    forgetRefusals(network.host(1).fs, 'data');
    network.start(1);
    expect(network.submitAndWait(network.runUntilElected().id, { kind: 'ready' }).kind).toBe('ok');
  });

  test('takes back the confirmation that it has given to an empty node before', () => {
    const network = startStore(5);
    for (const { id } of network.hosts) network.crash(id);
    for (const id of [1, 2, 3, 4]) startOnEmptyFolder(network, id);
    for (const id of [2, 3, 4]) network.link(5, id, { isCut: true });
    restart(network, 5);
    expect(listProblems(network, 1)).toContain('refused by n5');

    network.crash(5);
    network.heal();
    startOnEmptyFolder(network, 5);
    expectNoTerm(network, [1, 2, 3, 4, 5]);
  });
});

test('a node without data confirms its peers as soon as its refusal is taken back', () => {
  const solo = new SoloNode({ isStoreNew: false });
  const { runId } = solo.node;
  solo.deliver(2, { ...createHello(2), acceptedRunId: 0 });
  solo.deliver(2, { kind: 'rejection', why: 'wiped', reason: 'wiped', configIndex: 0, runId, lostVoters: [] });
  const findLastHello = () => solo.runTurns().findLast(({ to, envelope }) => to === 3 && envelope.kind === 'hello');

  solo.deliver(3, { ...createHello(3), isLogEmpty: true, isConfirmed: false });
  expect(findLastHello()?.envelope).toHaveProperty('isReceiverStranger');
  solo.deliver(2, createHello(2));
  expect(Object.keys(findLastHello()?.envelope ?? {}).filter((name) => /kind|Stranger/.test(name))).toEqual(['kind']);
});

describe('an empty folder leaves no trace', () => {
  test.each(['memory', 'lsm'] as const)('in a member that is added meanwhile (%s)', (kind) => {
    const network = startStore(3, kind);
    startOnEmptyFolder(network, 1);
    change(network, 'add', network.join());
    giveDirectoryBack(network, 1);
    expectHealth(network);
  });

  test('if it stands in for a learner', () => {
    const network = startStore(3);
    change(network, 'addLearner', network.join());
    startOnEmptyFolder(network, 4);
    change(network, 'add', network.join());
    giveDirectoryBack(network, 4);
    expectHealth(network);
  });

  test('in the leader that has just added that learner, in whatever order their hellos have arrived', () => {
    for (let seed = 1; seed <= 6; seed++) {
      const network = new NodeNetwork({ nodes: 1, seed });
      network.submitAndWait(network.runUntilElected().id, WRITE);
      network.link(1, 2, { jitterMs: 20 });
      change(network, 'addLearner', network.join());
      startOnEmptyFolder(network, 2);
      giveDirectoryBack(network, 2);
      expectHealth(network);
    }
  });

  test('in a node that has waited beside it, and is added again', () => {
    const network = startStore(5);
    for (const id of [1, 2]) startOnEmptyFolder(network, id);
    change(network, 'remove', 2);
    change(network, 'add', 2);
    restart(network, 2);
    giveDirectoryBack(network, 1);
    expectHealth(network);
  });

  test('if all other initial members are replaced meanwhile', () => {
    const network = startStore(3);
    for (let i = 0; i < 2; i++) change(network, 'add', network.join());
    network.crash(1);
    for (const id of [2, 3]) replace(network, id);
    for (const id of [4, 5]) network.link(id, 1, { isCut: true });
    startOnEmptyFolder(network, 1);
    expectNoTerm(network, [1]);

    network.heal();
    giveDirectoryBack(network, 1);
    expectHealth(network);
  });
});

test('an initial member that has never had a term catches up, although another was replaced meanwhile', () => {
  const network = new NodeNetwork({ nodes: 5, seed: 1, isStoreNew: false });
  network.run(20);
  expect(network.host(1).runningNode.summary.term).toBe(0);
  network.crash(1);
  network.submitAndWait(network.runUntilElected().id, WRITE);
  replace(network, 2);
  restart(network, 1);
  expectHealth(network);
});

describe('--join', () => {
  test.each([1, 3])('keeps %i empty nodes from beginning a store if it is added, and if it gets lost', (nodes) => {
    const network = new NodeNetwork({ nodes, seed: 1, isStoreNew: false });
    const ids = network.hosts.map(({ id }) => id);
    for (const hasOption of [true, false]) {
      for (const id of ids) network.crash(id);
      for (const id of ids) network.setJoinOption(id, hasOption);
      for (const id of ids) network.start(id);
      expectNoTerm(network, ids);
    }
  });

  test.each([3, 5])('on one of %i empty nodes keeps the others waiting, until it has a new directory', (nodes) => {
    const network = new NodeNetwork({ nodes, seed: 1, isStoreNew: false });
    const ids = network.hosts.map(({ id }) => id);
    for (const id of ids) network.crash(id);
    // These nodes get a confirmation from n1 before it has the option.
    for (const id of ids.slice(0, -1)) restart(network, id);

    for (const hasOption of [true, false]) {
      network.setJoinOption(1, hasOption);
      restart(network, 1);
      restart(network, nodes);
      expectNoTerm(network, ids);
      for (const id of ids.slice(1)) expect(listProblems(network, id)).toMatch(/waits for n1: .* See the status of/);
    }

    startOnEmptyFolder(network, 1);
    network.submitAndWait(network.runUntilElected().id, WRITE);
    settle(network);
    expectHealth(network);
  });

  test('lets a node follow the leader of a store that has begun with its help, and vote from then on', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 1, isStoreNew: false });
    network.run(20);
    expect(network.host(1).runningNode.summary.term).toBe(0);
    network.crash(1);
    network.runUntilElected();
    network.setJoinOption(1, true);
    restart(network, 1);
    const leader = network.runUntilElected().id;
    network.submitAndWait(leader, WRITE);
    settle(network);
    expectHealth(network);

    network.crash(leader);
    expect(network.submitAndWait(network.runUntilElected().id, WRITE).kind).toBe('done');
  });

  test('still works for a new disk that has come up without it', () => {
    const network = startStore(3);
    startOnEmptyFolder(network, 2);
    network.setJoinOption(2, true);
    restart(network, 2);
    change(network, 'remove', 2);
    change(network, 'add', 2);
    expectHealth(network);
  });

  test.each([
    ['added', [1, 2, 3], []],
    ['dropped', [], [1, 2, 3]],
  ])('that is %s names the way to a new store', (_, firstVoters, voters) => {
    const { fs } = new SoloNode({ voters: firstVoters, isStoreNew: false });
    const { node } = new SoloNode({ fs, voters, isStoreNew: false, memberAddressPolicy: 'needed' });
    expect(node.status().raft.config.voters).toEqual(firstVoters);
    expect(node.status().problems.join()).toContain('without --join on a new --data directory');
  });
});

test('other initial members are refused before the first term, and the first command still works', () => {
  const { fs } = new SoloNode();
  expect(() => new SoloNode({ fs, voters: [1, 2] })).toThrow(/n1 n2 n3, but this one names n1 n2\. .* new --data/);
  expect(new SoloNode({ fs, voters: [3, 2, 1] }).node.status().raft.config.voters).toEqual([1, 2, 3]);
});
