/** Tests the status of a node, and the verbosity levels of its events. */
import { createPut } from '../../src/kv/operation.ts';
import { describe, expect, test } from 'vitest';
import type { NodeStatus } from '../../src/net/protocol.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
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
      for (const { kind, level } of host.takeEvents())
        if (kind === 'config') configEvents.push(`${host.id === leader ? 'leader' : 'follower'} ${level}`);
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
