/**
 * Tests how handshakes decide which peers a node accepts and votes for. Unlike handshakes.test.ts, these tests run
 * complete nodes.
 */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { forgetRefusals } from '../../../src/node/peers/refusal-file.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { createGetRequest, extractValue } from '../../support/requests.ts';
import { SoloNode, createHello } from '../solo.ts';
import { STARTS, WITHOUT_WAIT, changeMembers, listProblems, restartFromSnapshots } from './restored-cluster.ts';

describe('a node after a handshake', () => {
  // The peers report the log index at which this node was removed, or 0 if they know of no removal.
  test.each([
    [0, true],
    [5, false],
  ])(
    'grants a vote only if no peer reports that this node was removed (removal index: %i, grants the vote: %s)',
    (receiverMembershipIndex, shouldVote) => {
      const solo = new SoloNode();
      for (const peer of [2, 3]) solo.deliver(peer, { ...createHello(peer), receiverMembershipIndex });
      solo.deliverRaft(3, { kind: 'vote', term: 1, isPreVote: false, last: { index: 0, term: 0 } });
      solo.runTurns();
      expect(solo.node.status().raft.vote).toBe(shouldVote ? 3 : 0);
      solo.node.stop();
    },
  );

  test('does not vote for a peer whose hello is stale, because it acknowledges an earlier process of this node', () => {
    const solo = new SoloNode();
    const vote = { kind: 'vote', term: 1, isPreVote: false, last: { index: 0, term: 0 } } as const;
    solo.deliver(3, { ...createHello(3), acceptedRunId: solo.node.runId + 1 });
    solo.deliverRaft(3, vote);
    solo.runTurns();
    expect(solo.node.status().raft.vote).toBe(0);
    solo.deliver(3, createHello(3));
    solo.deliverRaft(3, vote);
    solo.runTurns();
    expect(solo.node.status().raft.vote).toBe(3);
    solo.node.stop();
  });
});

describe('handshakes in a cluster', () => {
  test('complete even if hellos are lost', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 4 });
    for (const from of [1, 2, 3]) for (const to of [1, 2, 3]) network.link(from, to, { lossChance: 0.7 });
    network.run(2000);
    network.heal();
    network.runUntilElected();
    expect(network.submitAndWait(2, createWriteRequest(createPut('a', '1'))).kind).toBe('done');
  });

  test('reject a node that has lost its data directory and reuses its id, while the others keep serving', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 5 });
    network.runUntilElected();
    expect(network.submitAndWait(1, createWriteRequest(createPut('a', '1'))).kind).toBe('done');
    const wipedNode = network.leader?.id === 3 ? 2 : 3;
    network.wipe(wipedNode);
    network.start(wipedNode);
    network.run(network.nowMs + 5000);
    const { raft, keys } = network.host(wipedNode).runningNode.status();
    expect([raft.commit, keys]).toEqual([0, 0]);
    const remainingNodes = [1, 2, 3].filter((id) => id !== wipedNode);
    for (const id of remainingNodes) {
      const rejections = network
        .host(id)
        .takeEvents()
        .filter(({ kind }) => kind === 'rejectPeer');
      expect(rejections[0]?.text).toContain(`refuses n${wipedNode}`);
    }
    for (const id of remainingNodes) network.crash(id);
    for (const id of remainingNodes) network.start(id);
    network.run(network.nowMs + 5000);
    expect(network.host(wipedNode).runningNode.status().raft.commit).toBe(0);
    expect(extractValue(network.submitAndWait(remainingNodes[0] ?? 0, createGetRequest('a')))).toBe('1');
  });
});

test('a member that dies before it has opened its client port keeps its last client address', () => {
  const cluster = new NodeNetwork({ nodes: 3, seed: 1 });
  cluster.runUntilElected();
  for (const address of ['old:9001', '']) {
    cluster.host(3).runningNode.setClientAddress(address);
    cluster.run(cluster.nowMs + 500);
  }

  cluster.cutPower(3);
  expect(cluster.host(1).runningNode.status().members.at(-1)).toMatchObject({ id: 3, client: 'old:9001' });
});

test('a restarted node still lists the last client address of a member that is down', () => {
  const cluster = new NodeNetwork({ nodes: 3, seed: 1 });
  cluster.runUntilElected();
  for (const address of ['old:9001', 'new:9001']) {
    cluster.host(3).runningNode.setClientAddress(address);
    cluster.run(cluster.nowMs + 500);
  }

  for (const id of [1, 2, 3]) cluster.cutPower(id);
  cluster.start(1);
  expect(cluster.host(1).runningNode.status().members.at(-1)).toMatchObject({ id: 3, client: 'new:9001' });
});

const WRITE = createWriteRequest(createPut('a', '1'));

/** Lets n1 and n2 lose their directories and elect a leader, while n3 is down with the log. */
function startEmptyMajority(hasSnapshot: boolean): NodeNetwork {
  const cluster = new NodeNetwork({ nodes: 3, seed: 1, safetyHooks: WITHOUT_WAIT });
  cluster.runUntilElected();
  cluster.stopChecking();
  cluster.crash(3);
  for (const id of [1, 2]) cluster.wipe(id);
  for (const id of [1, 2]) cluster.start(id);
  cluster.runUntilElected();
  if (hasSnapshot) restartFromSnapshots(cluster, [1, 2]);
  return cluster;
}

function startAndSettle(cluster: NodeNetwork, id: number): void {
  cluster.start(id);
  cluster.run(cluster.nowMs + 2000);
}

describe.each(STARTS)('$nodes that a member rejects for lost data', ({ hasSnapshot }) => {
  const refusal = { code: 'unavailable', message: expect.stringMatching(/refused by n3: n. is on a new data dir/) };

  test('serve no keys, also during a reconnection and after that member has stopped', () => {
    const cluster = startEmptyMajority(hasSnapshot);
    startAndSettle(cluster, 3);
    for (const id of [1, 2]) expect(cluster.submitAndWait(id, createGetRequest('a'))).toMatchObject(refusal);

    cluster.crash(3);
    cluster.run(cluster.nowMs + 100);
    for (const id of [1, 2]) cluster.host(id).runningNode.onConnected(3);
    for (const id of [1, 2]) expect(cluster.submitAndWait(id, WRITE)).toMatchObject(refusal);
  });

  test('serve no keys after they have changed their own configuration', () => {
    const cluster = startEmptyMajority(hasSnapshot);
    changeMembers(cluster, { kind: 'addLearner', node: cluster.join(), address: '' });
    startAndSettle(cluster, 3);
    expect(cluster.submitAndWait(cluster.runUntilElected().id, WRITE)).toMatchObject(refusal);
  });

  test('serve on if they have taken a write', () => {
    const cluster = startEmptyMajority(hasSnapshot);
    cluster.submitAndWait(cluster.runUntilElected().id, WRITE);
    startAndSettle(cluster, 3);
    expect(cluster.submitAndWait(cluster.runUntilElected().id, WRITE).kind).toBe('done');
    expect(cluster.leader?.runningNode.status().hasLostDirectory).toBe(true);
  });

  test('serve no keys if that member comes back empty, until they forget its refusal', () => {
    const cluster = startEmptyMajority(hasSnapshot);
    startAndSettle(cluster, 3);
    cluster.wipe(3);
    startAndSettle(cluster, 3);
    for (const id of [1, 2]) expect(cluster.submitAndWait(id, WRITE)).toMatchObject(refusal);

    for (const id of [1, 2]) cluster.crash(id);
    for (const id of [1, 2]) forgetRefusals(cluster.host(id).fs, 'data');
    for (const id of [1, 2]) startAndSettle(cluster, id);
    expect(cluster.submitAndWait(cluster.runUntilElected().id, WRITE).kind).toBe('done');
  });
});

test('a rejection for another reason does not stop a store that was never written to', () => {
  const cluster = new NodeNetwork({ nodes: 3, seed: 1 });
  cluster.runUntilElected();
  for (const id of [1, 2]) cluster.backUp(id);
  for (const id of [1, 2]) cluster.crash(id);
  for (const id of [1, 2]) startAndSettle(cluster, id);
  cluster.stopChecking();
  for (const id of [1, 2, 3]) cluster.crash(id);
  for (const id of [1, 2]) cluster.restoreBackup(id);
  for (const id of [1, 2, 3]) startAndSettle(cluster, id);

  expect(cluster.host(1).runningNode.status().problems.join()).toContain('refused by n3: n1 runs on an old copy');
  expect(cluster.submitAndWait(cluster.runUntilElected().id, WRITE).kind).toBe('done');
});

describe.each(STARTS)('$nodes', ({ hasSnapshot }) => {
  /** Only n3 has seen the boot ids that the copies of the other two lack. All nodes are down at the end. */
  function createOldCopies(): NodeNetwork {
    const cluster = new NodeNetwork({ nodes: 3, seed: 1 });
    cluster.submitAndWait(cluster.runUntilElected().id, WRITE);
    if (hasSnapshot) restartFromSnapshots(cluster, [1, 2]);
    for (const id of [1, 2]) cluster.backUp(id);
    for (const id of [1, 2]) cluster.crash(id);
    for (const id of [1, 2]) startAndSettle(cluster, id);

    cluster.stopChecking();
    for (const id of [1, 2, 3]) cluster.crash(id);
    for (const id of [1, 2]) cluster.restoreBackup(id);
    return cluster;
  }

  test('elect no leader on old copies while a member refuses them', () => {
    const cluster = createOldCopies();
    for (const id of [3, 1, 2]) startAndSettle(cluster, id);
    expect(cluster.leader).toBeUndefined();
    for (const id of [1, 2]) expect(listProblems(cluster, id)).toContain(`refused by n3: n${id} runs on an old copy`);
  });

  // src/guides/limits.md states these two limits.
  test('serve on if they have elected a leader before the refusal', () => {
    const cluster = createOldCopies();
    for (const id of [1, 2, 3]) startAndSettle(cluster, id);
    const { id } = cluster.runUntilElected();
    expect(listProblems(cluster, id)).toContain('refused by n3');
    expect(cluster.submitAndWait(id, WRITE).kind).toBe('done');
  });

  test('keep a refusal through a power cut, until the operator has them forget it', () => {
    const cluster = createOldCopies();
    for (const id of [3, 1, 2]) startAndSettle(cluster, id);
    for (const id of [3, 1, 2]) cluster.cutPower(id, 'loseAll');
    for (const id of [1, 2]) startAndSettle(cluster, id);
    expect(cluster.runUntil(() => cluster.leader !== undefined, 5000)).toBe(false);
    expect(listProblems(cluster, 1)).toMatch(/dates from an earlier start.*--forget-refusals/);

    for (const id of [1, 2]) cluster.crash(id);
    for (const id of [1, 2]) forgetRefusals(cluster.host(id).fs, 'data');
    for (const id of [1, 2]) startAndSettle(cluster, id);
    expect(cluster.submitAndWait(cluster.runUntilElected().id, WRITE).kind).toBe('done');
  });

  test('ignore the refusal of a member that they have removed since', () => {
    const cluster = createOldCopies();
    for (const id of [1, 2]) startAndSettle(cluster, id);
    changeMembers(cluster, { kind: 'remove', node: 3 });
    startAndSettle(cluster, 3);
    for (const id of [1, 2]) cluster.reconnect(3, id);
    cluster.run(cluster.nowMs + 2000);
    for (const id of [1, 2]) expect(cluster.host(id).runningNode.localStatus().local.isRefused).toBe(false);
  });

  test('are no longer refused once they were removed and added again', () => {
    const cluster = new NodeNetwork({ nodes: 3, seed: 1 });
    cluster.runUntilElected();
    if (hasSnapshot) restartFromSnapshots(cluster, [3]);
    cluster.backUp(3);
    cluster.crash(3);
    startAndSettle(cluster, 3);
    cluster.crash(3);
    cluster.restoreBackup(3);
    startAndSettle(cluster, 3);
    expect(listProblems(cluster, 3)).toMatch(/refused by n1: n3 runs on an old copy/);

    changeMembers(cluster, { kind: 'remove', node: 3 });
    changeMembers(cluster, { kind: 'add', node: 3, address: '' });
    expect(listProblems(cluster, 3)).toBe('');
    expect(cluster.submitAndWait(3, WRITE).kind).toBe('done');
  });
});
