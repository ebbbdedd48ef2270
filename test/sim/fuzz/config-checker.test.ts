/**
 * Tests that the checker accepts valid sequences of cluster configurations, and detects each kind of invalid sequence.
 */

import { describe, test } from 'vitest';
import type { Config } from '../../../src/raft/membership.ts';
import type { FakeNode } from '../engine/fake-node.ts';
import { FakeCluster, expectViolation } from './fake-cluster.ts';

function createConfig(voters: readonly number[], outgoing: readonly number[] = []): Config {
  return {
    voters,
    outgoing,
    learners: [],
    promoting: [],
    addresses: new Map(),
    addedAtIndex: new Map(),
  };
}

function appendConfig(node: FakeNode, config: Config, term = 1): void {
  node.append(term, `c`);
  node.config = config;
  node.configIndex = node.entries.length;
}

/** Creates five nodes, of which the first three form a cluster that n1 leads. All entries are committed. */
function createCluster(): FakeCluster {
  const cluster = new FakeCluster(3, 5);
  return cluster.elect('a').commit();
}

/** Copies the leader's log, configuration and commit index to these nodes, and lets the checker observe them. */
function replicateTo(cluster: FakeCluster, ...ids: number[]): void {
  for (const id of ids) {
    const node = cluster.node(id);
    const leader = cluster.node(1);
    node.copyLogFrom(leader);
    node.config = leader.config;
    node.configIndex = leader.configIndex;
    node.commitUpTo(leader.commit);
    cluster.observe(id);
  }
}

describe('configuration safety', () => {
  test('accepts replacing all voters but one through a joint configuration', () => {
    const cluster = createCluster();
    const leader = cluster.node(1);
    appendConfig(leader, createConfig([1, 4, 5], [1, 2, 3]));
    cluster.observe(1);
    replicateTo(cluster, 2, 4);
    leader.commitUpTo(leader.entries.length);
    cluster.observe(1);
    appendConfig(leader, createConfig([1, 4, 5]));
    cluster.observe(1);
    replicateTo(cluster, 4, 5);
    leader.commitUpTo(leader.entries.length);
    cluster.observe(1);
    replicateTo(cluster, 2, 3, 4, 5);
    // Wiping n2 and n3, which were a majority of the old voters, must not be reported as the loss of committed entries.
    for (const id of [2, 3]) {
      cluster.checker.recordWipe(id);
      cluster.start(id);
      cluster.node(id).entries = [];
      cluster.node(id).commitUpTo(0);
      cluster.node(id).configIndex = 0;
      cluster.observe(id);
    }
  });

  test('detects a commit that only the outgoing voters of a joint configuration have acknowledged', () => {
    const cluster = createCluster();
    const leader = cluster.node(1);
    appendConfig(leader, createConfig([1, 4, 5], [1, 2, 3]));
    cluster.observe(1);
    replicateTo(cluster, 2, 3);
    leader.commitUpTo(leader.entries.length);
    expectViolation('committed is durable', () => cluster.observe(1));
  });

  test('accepts a commit by only the new voters if the leader left the joint configuration and failed in the same turn', () => {
    const cluster = createCluster();
    const leader = cluster.node(1);
    appendConfig(leader, createConfig([1, 4, 5], [1, 2, 3]));
    cluster.observe(1);
    replicateTo(cluster, 2, 4);
    leader.append(1, 'x');
    cluster.observe(1);
    replicateTo(cluster, 4);
    // Between two observations, the leader commits the joint configuration, appends the final configuration, and steps
    // down because its disk fails. The checker therefore never observes it as the leader of the final configuration.
    leader.commitUpTo(leader.entries.length);
    appendConfig(leader, createConfig([1, 4, 5]));
    leader.role = 'follower';
    leader.storage = 'failed';
    cluster.observe(1);
    replicateTo(cluster, 4);
  });

  test('detects voters that change without a joint configuration', () => {
    const cluster = createCluster();
    appendConfig(cluster.node(1), createConfig([1, 2, 3, 4]));
    expectViolation('configuration safety', () => cluster.observe(1));
  });

  test('detects a joint configuration with the wrong outgoing voters', () => {
    const cluster = createCluster();
    appendConfig(cluster.node(1), createConfig([1, 4], [1, 2]));
    expectViolation('configuration safety', () => cluster.observe(1));
  });

  test('detects a final configuration whose voters are not the incoming voters of the joint configuration', () => {
    const cluster = createCluster();
    const leader = cluster.node(1);
    appendConfig(leader, createConfig([1, 2, 4], [1, 2, 3]));
    cluster.observe(1);
    replicateTo(cluster, 2, 4);
    leader.commitUpTo(leader.entries.length);
    cluster.observe(1);
    appendConfig(leader, createConfig([1, 2, 5]));
    expectViolation('configuration safety', () => cluster.observe(1));
  });

  test('detects two uncommitted configurations in one log', () => {
    const cluster = createCluster();
    const leader = cluster.node(1);
    appendConfig(leader, { ...createConfig([1, 2, 3]), learners: [4] });
    cluster.observe(1);
    appendConfig(leader, { ...createConfig([1, 2, 3]), learners: [4, 5] });
    expectViolation('configuration safety', () => cluster.observe(1));
  });

  test('accepts truncating and replacing an uncommitted configuration', () => {
    const cluster = createCluster();
    const node = cluster.node(3);
    appendConfig(node, { ...createConfig([1, 2, 3]), learners: [4] });
    cluster.observe(3);
    node.entries.pop();
    node.term = 2;
    appendConfig(node, { ...createConfig([1, 2, 3]), learners: [5] }, 2);
    cluster.observe(3);
  });

  test('detects two different configurations at one log position', () => {
    const cluster = createCluster();
    const leader = cluster.node(1);
    appendConfig(leader, { ...createConfig([1, 2, 3]), learners: [4] });
    cluster.observe(1);
    cluster.node(2).copyLogFrom(leader);
    cluster.node(2).config = { ...createConfig([1, 2, 3]), learners: [5] };
    cluster.node(2).configIndex = leader.configIndex;
    expectViolation('configuration safety', () => cluster.observe(2));
  });

  test('detects a leader elected by only the new voters during a joint configuration', () => {
    const cluster = createCluster();
    const leader = cluster.node(1);
    appendConfig(leader, createConfig([1, 4, 5], [1, 2, 3]));
    cluster.observe(1);
    replicateTo(cluster, 4, 5);
    cluster.node(5).voteFor(2, 4);
    cluster.node(1).role = 'follower';
    cluster.node(1).voteFor(2, 4);
    cluster.observe(5, 1);
    cluster.node(4).becomeLeader(2);
    expectViolation('election safety', () => cluster.observe(4));
  });
});
