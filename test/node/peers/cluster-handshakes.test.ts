/**
 * Tests how handshakes decide which peers a node accepts and votes for. Unlike handshakes.test.ts, these tests run
 * complete nodes.
 */
import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { createGetRequest, extractValue } from '../../support/requests.ts';
import { SoloNode, createHello } from '../solo.ts';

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
