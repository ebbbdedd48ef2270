/** Tests the first election of a new cluster, which need not wait for an election timeout. */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../src/kv/operation.ts';
import { ALL_KEYS } from '../../src/lib/key-range.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { SERVER_TIMING } from '../../src/raft/settings.ts';
import { NodeNetwork } from '../support/node-network.ts';

test.each([1, 3, 5])('the first of %i initial members leads as soon as a majority is connected', (nodes) => {
  const network = new NodeNetwork({ nodes, seed: 7, shouldCampaignOnBootstrap: true });
  network.run(30);
  expect(network.runUntilElected().id).toBe(1);
  expect(network.nowMs).toBeLessThanOrEqual(30);
});

test('if the first initial member reaches no peer, it stays a follower and another node is elected', () => {
  const network = new NodeNetwork({ nodes: 3, seed: 7, shouldCampaignOnBootstrap: true });
  for (const other of [2, 3]) {
    network.link(1, other, { isCut: true });
    network.link(other, 1, { isCut: true });
  }
  network.run(30);
  expect(network.upHosts.map(({ runningNode }) => runningNode.status().raft.role)).toEqual(Array(3).fill('follower'));
  expect(network.runUntilElected().id).not.toBe(1);
});

test('the first initial member does not disturb the leader when it restarts', () => {
  const network = new NodeNetwork({ nodes: 3, seed: 7, shouldCampaignOnBootstrap: true });
  network.run(30);
  network.crash(1);
  const newLeader = network.runUntilElected();
  const { term } = newLeader.runningNode.status().raft;
  network.start(1);
  network.run(network.nowMs + 1000);
  expect(network.runUntilElected().id).toBe(newLeader.id);
  expect(newLeader.runningNode.status().raft.term).toBe(term);
});

test('the first election needs no timeout, whenever a new connection loses its messages', () => {
  for (let resetMs = 0; resetMs < 30; resetMs += 0.5) {
    const raft = { ...SERVER_TIMING, electionMs: 60_000 };
    const network = new NodeNetwork({ nodes: 3, seed: 7, shouldCampaignOnBootstrap: true, raft });
    network.run(resetMs);
    for (const other of [2, 3]) network.reconnect(1, other);
    network.run(500);
    expect([network.leader?.id, network.leader?.runningNode.summary.term], `reset at ${resetMs} ms`).toEqual([1, 1]);
  }
});

/** Starts five nodes that reach nobody for two seconds, and then connects the running ones at the same moment. */
function connectLate(seed: number, stoppedIds: readonly number[]): NodeNetwork {
  const network = new NodeNetwork({ nodes: 5, seed, shouldCampaignOnBootstrap: true });
  network.partition([[1], [2], [3], [4], [5]]);
  for (const id of stoppedIds) network.crash(id);
  network.run(2000);
  const waitingHosts = network.upHosts.filter(({ id }) => id !== 1);
  for (const { runningNode } of waitingHosts) expect(runningNode.status().raft.role).toBe('follower');

  network.heal();
  for (const { id: a } of network.upHosts) {
    for (const { id: b } of network.upHosts) if (a < b) network.reconnect(a, b);
  }
  return network;
}

describe('after all timers have run out while the nodes were dialling,', () => {
  test.each([[[]], [[1]], [[1, 2]]])('only the lowest running id campaigns if %j never start', (stoppedIds) => {
    for (let seed = 1; seed <= 10; seed++) {
      const network = connectLate(seed, stoppedIds);
      const leader = network.runUntilElected();
      network.run(network.nowMs + 100);
      const candidates = network.upHosts.filter((host) =>
        host.takeEvents().some(({ text }) => text.includes('⇒ candidate')),
      );
      expect(candidates.map(({ id }) => id)).toEqual([stoppedIds.length + 1]);
      expect(leader.runningNode.summary.term).toBe(1);
    }
  });

  test('a connection that breaks again and again does not put off the election', () => {
    const network = connectLate(1, [1]);
    for (let i = 0; i < 30 && network.leader === undefined; i++) {
      for (const id of [2, 3, 4]) network.reconnect(id, 5);
      network.run(network.nowMs + 100);
    }
    expect(network.leader).toBeDefined();
  });

  test('the second election is not put off', () => {
    const network = connectLate(1, []);
    network.runUntilElected();
    network.run(network.nowMs + 20);
    network.isolate(1);
    expect(network.runUntil(() => network.host(3).runningNode.summary.term > 1, 400)).toBe(true);
  });
});

test('a node that reaches nobody asks for votes after a while, and so reports that it has no majority', () => {
  const network = new NodeNetwork({ nodes: 3, seed: 7, shouldCampaignOnBootstrap: true });
  network.isolate(2);
  expect(network.runUntil(() => network.host(2).runningNode.status().raft.role !== 'follower', 5000)).toBe(true);
});

function createNetwork(nodes: number): NodeNetwork {
  return new NodeNetwork({ nodes, seed: 7, shouldCampaignOnBootstrap: true, raft: SERVER_TIMING });
}

/** Returns the virtual time until there is a leader. */
function measureElectionMs(network: NodeNetwork): number {
  const startMs = network.nowMs;
  network.runUntilElected();
  return network.nowMs - startMs;
}

describe('with the patient timeout of a server,', () => {
  test('a new cluster without its first member elects a leader within half a second', () => {
    const network = createNetwork(3);
    for (const id of [1, 3]) network.crash(id);
    network.run(5000);
    network.start(3);
    expect(measureElectionMs(network)).toBeLessThan(500);
  });

  test.each([1, 3])('a restarted cluster of %i elects a leader within half a second', (nodes) => {
    const network = createNetwork(nodes);
    network.run(100);
    const ids = network.upHosts.map(({ id }) => id);
    for (const id of ids) network.crash(id);
    for (const id of ids) network.start(id);
    expect(measureElectionMs(network)).toBeLessThan(500);
  });

  test('restarted followers that have heard from their leader wait a whole timeout for it', () => {
    const network = createNetwork(3);
    network.run(100);
    for (const id of [2, 3]) {
      network.crash(id);
      network.start(id);
      network.run(network.nowMs + 300);
    }
    network.isolate(1);
    network.run(network.nowMs + 900);
    expect([2, 3].map((id) => network.host(id).runningNode.leader)).toEqual([1, 1]);
  });

  test('a leader does not hand over to a follower that stopped half a second ago', () => {
    const network = createNetwork(3);
    network.run(100);
    network.crash(2);
    network.run(600);
    expect(network.submitAndWait(1, { kind: 'transferLeader', to: 0 })).toEqual({ kind: 'leader', leader: 3 });
  });

  test('a watch that is opened as the leader falls silent survives the election', () => {
    for (const electionMs of [1000, 4000]) {
      const network = new NodeNetwork({ nodes: 3, seed: 7, raft: { ...SERVER_TIMING, electionMs } });
      const leader = network.runUntilElected();
      network.run(network.nowMs + 100);
      network.isolate(leader.id);
      const kinds: string[] = [];
      const { runningNode } = network.host((leader.id % 3) + 1);
      runningNode.watch({ range: ALL_KEYS, after: undefined, prevKv: false }, { forward: true }, ({ kind }) =>
        kinds.push(kind),
      );
      network.run(network.nowMs + 4 * electionMs);
      expect(kinds).toEqual(['started']);
    }
  });
});

/** Returns whether node 1 leads at any time in the next ten seconds. */
function becomesLeader(network: NodeNetwork): boolean {
  return network.runUntil(() => network.host(1).runningNode.status().raft.role === 'leader', 10_000);
}

/** Adds nodes 2 and 3 to a cluster of one. */
function addTwoNodes(network: NodeNetwork): void {
  for (const id of [2, 3]) {
    network.join();
    const changes = [{ kind: 'add', node: id, address: '' }] as const;
    expect(network.submitAndWait(1, { kind: 'changeMembers', changes })).toMatchObject({ kind: 'ok' });
    // Wait until the new node is a voter.
    network.run(network.nowMs + 1000);
  }
  expect(network.host(3).runningNode.status().raft.config.voters).toEqual([1, 2, 3]);
}

describe('the only initial member of a cluster that has since grown, after losing its disk,', () => {
  const SOLE_VOTER_WAIT_MS = 3000;

  /** Creates a cluster that grew from node 1 to nodes 1, 2 and 3. Node 1 is down, and its data directory is gone. */
  function createGrownCluster(): NodeNetwork {
    const network = new NodeNetwork({
      nodes: 1,
      seed: 7,
      shouldCampaignOnBootstrap: true,
      soleVoterWaitMs: SOLE_VOTER_WAIT_MS,
    });
    expect(network.runUntilElected().id).toBe(1);
    expect(network.nowMs).toBeGreaterThanOrEqual(SOLE_VOTER_WAIT_MS);
    addTwoNodes(network);
    network.wipe(1);
    return network;
  }

  test('does not lead a cluster of its own, in which writes would be lost', () => {
    const network = createGrownCluster();
    network.runUntilElected();
    network.start(1);
    expect(becomesLeader(network)).toBe(false);
    // Node 1 has now stored the term of the other nodes. It must not become leader after another restart either.
    network.crash(1);
    network.start(1);
    expect(becomesLeader(network)).toBe(false);
  });

  test('does not lead while the others have no leader', () => {
    const network = createGrownCluster();
    network.crash(3);
    network.start(1);
    expect(becomesLeader(network)).toBe(false);
  });

  test('stops serving when the others return, if it has led alone in the meantime', () => {
    const network = createGrownCluster();
    for (const id of [2, 3]) network.crash(id);
    network.start(1);
    expect(becomesLeader(network)).toBe(true);
    const write = createWriteRequest(createPut('k', 'v'));
    expect(network.submitAndWait(1, write)).toMatchObject({ kind: 'done' });
    // Each restart raises the term of node 1. It ends up above the term of the others, so they cannot depose node 1.
    for (let i = 0; i < 5; i++) {
      network.crash(1);
      network.start(1);
      expect(becomesLeader(network)).toBe(true);
    }
    network.start(2);
    network.run(network.nowMs + 100);
    expect(network.submitAndWait(1, write)).toMatchObject({
      code: 'unavailable',
      message: expect.stringMatching(/^This node is refused by n2: n1 is on a new data directory/),
    });
    // When node 2 reconnects, its rejection takes a moment to arrive. Node 1 must not become leader in that interval
    // either.
    network.crash(2);
    network.run(network.nowMs + 1000);
    network.start(2);
    expect(becomesLeader(network)).toBe(false);
  });

  test('stops permanently when it runs on a backup of its directory that was made before the cluster grew', () => {
    const network = new NodeNetwork({ nodes: 1, seed: 7, shouldCampaignOnBootstrap: true });
    network.runUntilElected();
    network.backUp(1);
    addTwoNodes(network);
    network.crash(1);
    const leader = network.runUntilElected();
    network.restoreBackup(1);
    network.isolate(1);
    network.start(1);
    expect(becomesLeader(network)).toBe(true);
    network.heal();
    const expectedProblem = /^It has stopped: n[23] leads term \d+, and /;
    expect(
      network.runUntil(() => network.host(1).runningNode.inspector.getInvariantState().storage === 'conflict', 10_000),
    ).toBe(true);
    expect(network.host(1).runningNode.status().problems).toEqual([expect.stringMatching(expectedProblem)]);
    expect(network.submitAndWait(leader.id, createWriteRequest(createPut('k', 'v')))).toMatchObject({
      kind: 'done',
    });
    network.crash(1);
    expect(() => network.start(1)).toThrow(/^Cannot open "data", whose data contradict those of other nodes/);
  });
});

test.each([
  [1, true],
  [2, false],
])('with lease reads, %i restarted voters elect a leader within the election timeout: %s', (nodes, isElected) => {
  const network = new NodeNetwork({ nodes, seed: 1, raft: { ...SERVER_TIMING, leaseReads: true } });
  network.runUntilElected();
  network.run(network.nowMs + 500);
  const ids = network.upHosts.map(({ id }) => id);
  for (const id of ids) network.crash(id);
  for (const id of ids) network.start(id);
  network.run(network.nowMs + SERVER_TIMING.electionMs - 50);
  expect(network.leader !== undefined).toBe(isElected);
});
