/** Tests the status of a node, and the verbosity levels of its events. */

import { describe, expect, test } from 'vitest';
import { addSession } from '../../src/kv/command-codec.ts';
import { createPut } from '../../src/kv/operation.ts';
import { defined } from '../../src/lib/assert.ts';
import type { NodeStatus } from '../../src/net/protocol.ts';
import { OPEN_SESSION, createWriteRequest } from '../../src/net/request-kinds.ts';
import { type TestHost, NodeNetwork } from '../support/node-network.ts';

/** Waits for an election, lets the cluster settle for a second, and returns the leader. */
function waitForLeader(network: NodeNetwork): TestHost {
  network.runUntilElected();
  network.run(network.nowMs + 1000);
  return network.runUntilElected();
}

function readStatus({ runningNode }: TestHost): Required<NodeStatus> {
  return runningNode.localStatus();
}

function getLeaseRemainingMs(network: NodeNetwork, { id, runningNode }: TestHost): number {
  return Math.max(0, runningNode.status().raft.leaseUntilMs - network.readClock(id));
}

describe('the status of a node', () => {
  test('reports the remaining time of the leader lease, which is zero on followers', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 1, raft: { leaseReads: true } });
    const leader = waitForLeader(network);
    expect(getLeaseRemainingMs(network, leader)).toBeGreaterThan(100);
    // The lease lasts for the election timeout of 250 ms, less 10 % for clock drift.
    expect(getLeaseRemainingMs(network, leader)).toBeLessThanOrEqual(225);
    const listLeaseRemainingMs = (cluster: NodeNetwork): readonly number[] =>
      cluster.hosts.map((host) => getLeaseRemainingMs(cluster, host));
    expect(listLeaseRemainingMs(network).filter((ms) => ms > 0)).toHaveLength(1);
    const networkWithoutLeases = new NodeNetwork({ nodes: 3, seed: 1 });
    waitForLeader(networkWithoutLeases);
    expect(listLeaseRemainingMs(networkWithoutLeases)).toEqual([0, 0, 0]);
  });

  test('reports the target of a leadership transfer while the transfer lasts', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 1 });
    const { id, runningNode } = waitForLeader(network);
    const to = (id % 3) + 1;
    network.link(id, to, { isCut: true });
    const request = network.submit(id, { kind: 'transferLeader', to });
    network.run(network.nowMs + 10);
    expect(runningNode.status().raft.transferTo).toBe(to);
    expect(network.runUntil(() => request.outcome !== undefined, 5000)).toBe(true);
    expect(network.hosts.map((host) => host.runningNode.status().raft.transferTo)).toEqual([0, 0, 0]);
    expect(request.outcome).toMatchObject({ kind: 'error', code: 'unknown' });
  });

  test('reports the time that is left on the election timer, so that the first candidate can be predicted', () => {
    const network = new NodeNetwork({ nodes: 5, seed: 1 });
    const leader = waitForLeader(network);
    expect(readStatus(leader).local.electionTimer).toBeUndefined();
    network.crash(leader.id);
    network.run(network.nowMs + 100);
    const followers = network.hosts.filter((host) => host !== leader);
    // A simulated node reads its clock only in a turn, which a request causes.
    for (const { id } of followers) network.submit(id, { kind: 'status' });
    network.run(network.nowMs + 1);
    const timers = followers.map((host) => defined(readStatus(host).local.electionTimer, 'timer'));
    expect(timers.map(({ longestMs }) => longestMs)).toEqual([500, 500, 500, 500]);
    const shortestMs = Math.min(...timers.map(({ remainingMs }) => remainingMs));
    const listCampaigning = (): boolean[] => followers.map((host) => readStatus(host).raft.role !== 'follower');
    network.run(network.nowMs + shortestMs - 3);
    expect(listCampaigning()).not.toContain(true);
    network.run(network.nowMs + 5);
    expect(listCampaigning()[timers.findIndex(({ remainingMs }) => remainingMs === shortestMs)]).toBe(true);
  });

  test('marks the entries that the state machine has skipped', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 1 });
    const leader = waitForLeader(network);
    const reply = network.submitAndWait(leader.id, OPEN_SESSION);
    const id = reply.kind === 'session' ? reply.id : 0;
    for (const seq of [1, 1, 2, 1]) {
      const command = addSession(createWriteRequest(createPut('k', 'v')).command, { id, seq, ackedBelow: seq });
      network.submitAndWait(leader.id, { kind: 'write', command });
    }
    network.run(network.nowMs + 200);
    for (const host of network.hosts) {
      const skipReasons = readStatus(host).local.log.map(({ skipReason }) => skipReason);
      expect(skipReasons.slice(-4)).toEqual([undefined, 'repeat', undefined, 'stale']);
    }
  });

  test('shows a forwarded write only once in the log if the links are as slow as the election timeout allows', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 1, raft: { electionMs: 3000, heartbeatMs: 500 } });
    const leader = waitForLeader(network);
    const follower = (leader.id % 3) + 1;
    const options = { forward: true, retryInNodeSession: true, timeoutMs: 10_000 };
    // The first write opens the follower's session.
    network.submit(follower, createWriteRequest(createPut('first', '')), options);
    network.run(network.nowMs + 1000);
    for (const from of [1, 2, 3]) for (const to of [1, 2, 3]) network.link(from, to, { latencyMsMin: 600 });
    network.submit(follower, createWriteRequest(createPut('k', 'v')), options);
    network.run(network.nowMs + 10_000);
    expect(readStatus(leader).local.log.filter(({ summary }) => summary === 'k=v')).toHaveLength(1);
  });

  test('decodes each log entry only once, because large values would otherwise stall the node at every status poll', () => {
    const network = new NodeNetwork({ nodes: 1, seed: 1 });
    const leader = waitForLeader(network);
    const writeValue = (value: string): unknown =>
      network.submitAndWait(leader.id, createWriteRequest(createPut('k', value)));
    writeValue('x'.repeat(1_000_000));
    const before = readStatus(leader).local.log;
    writeValue('2');
    const after = readStatus(leader).local.log;
    expect(after.map(({ summary }) => summary).slice(-2)).toEqual([`k=${'x'.repeat(21)}…`, 'k=2']);
    expect(before.every((cell, i) => cell === after[i])).toBe(true);
  });
});

describe('a membership change', () => {
  test('is logged at level 1 by the leader, and at level 2 by followers', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 1 });
    const { id: leader } = waitForLeader(network);
    const configEvents: string[] = [];
    network.afterTurn = (host) => {
      for (const { kind, level } of host.takeEvents()) {
        if (kind === 'config') configEvents.push(`${host.id === leader ? 'leader' : 'follower'} ${level}`);
      }
    };
    const newNode = network.join();
    const changes = [{ kind: 'add', node: newNode, address: '' }] as const;
    expect(network.submitAndWait(leader, { kind: 'changeMembers', changes })).toMatchObject({ kind: 'ok' });
    network.run(network.nowMs + 3000);
    // The number is the verbosity level of the event. Level 1 is always shown, and level 2 is more verbose.
    expect([...new Set(configEvents)].toSorted()).toEqual(['follower 2', 'leader 1']);
    expect(configEvents.filter((event) => event === 'leader 1').length).toBeGreaterThan(3);
    expect(configEvents.filter((event) => event === 'follower 2').length).toBeGreaterThan(6);
  });
});
