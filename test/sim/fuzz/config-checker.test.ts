/** Tests that the checker accepts valid sequences of configurations, and detects each kind of invalid one. */
import { describe, test } from 'vitest';
import type { Config } from '../../../src/raft/membership.ts';
import type { FakeNode } from '../engine/fake-node.ts';
import { FakeCluster, expectViolation } from './fake-cluster.ts';

function config(voters: readonly number[], outgoing: readonly number[] = []): Config {
  return {
    voters,
    outgoing,
    learners: [],
    promoting: [],
    addresses: new Map(),
    since: new Map(),
  };
}

/** Appends a configuration entry to the node's log. */
function configure(node: FakeNode, next: Config, term = 1): void {
  node.append(term, `c`);
  node.config = next;
  node.configIndex = node.entries.length;
}

/** Creates five nodes, of which the first three form a cluster that n1 leads. All entries are committed. */
function createCluster(): FakeCluster {
  const fakes = new FakeCluster(3, 5);
  return fakes.elect('a').commit();
}

function follow(fakes: FakeCluster, ...ids: number[]): void {
  for (const id of ids) {
    const node = fakes.node(id);
    const leader = fakes.node(1);
    node.copies(leader);
    node.config = leader.config;
    node.configIndex = leader.configIndex;
    node.commits(leader.commit);
    fakes.observe(id);
  }
}

describe('configuration safety', () => {
  test('accepts replacing all voters but one through a joint configuration', () => {
    const fakes = createCluster();
    const leader = fakes.node(1);
    configure(leader, config([1, 4, 5], [1, 2, 3]));
    fakes.observe(1);
    follow(fakes, 2, 4);
    leader.commits(leader.entries.length);
    fakes.observe(1);
    configure(leader, config([1, 4, 5]));
    fakes.observe(1);
    follow(fakes, 4, 5);
    leader.commits(leader.entries.length);
    fakes.observe(1);
    follow(fakes, 2, 3, 4, 5);
    // The old majority may be gone now.
    for (const id of [2, 3]) {
      fakes.checker.recordWipe(id);
      fakes.start(id);
      fakes.node(id).entries = [];
      fakes.node(id).commits(0);
      fakes.node(id).configIndex = 0;
      fakes.observe(id);
    }
  });

  test('detects committing an entry that only one side of a joint configuration has', () => {
    const fakes = createCluster();
    const leader = fakes.node(1);
    configure(leader, config([1, 4, 5], [1, 2, 3]));
    fakes.observe(1);
    follow(fakes, 2, 3);
    leader.commits(leader.entries.length);
    expectViolation('committed is durable', () => fakes.observe(1));
  });

  test('accepts an entry that only the new voters have after a joint configuration, even if the leader failed in that turn', () => {
    const fakes = createCluster();
    const leader = fakes.node(1);
    configure(leader, config([1, 4, 5], [1, 2, 3]));
    fakes.observe(1);
    follow(fakes, 2, 4);
    leader.append(1, 'x');
    fakes.observe(1);
    follow(fakes, 4);
    // The leader commits the joint configuration and appends the next one. Its disk fails before it is observed with that
    // configuration.
    leader.commits(leader.entries.length);
    configure(leader, config([1, 4, 5]));
    leader.role = 'follower';
    leader.storage = 'failed';
    fakes.observe(1);
    follow(fakes, 4);
  });

  test('detects voters that change without a joint configuration', () => {
    const fakes = createCluster();
    configure(fakes.node(1), config([1, 2, 3, 4]));
    expectViolation('configuration safety', () => fakes.observe(1));
  });

  test('detects a joint configuration with the wrong outgoing voters', () => {
    const fakes = createCluster();
    configure(fakes.node(1), config([1, 4], [1, 2]));
    expectViolation('configuration safety', () => fakes.observe(1));
  });

  test('detects voters that differ from those of the preceding joint configuration', () => {
    const fakes = createCluster();
    const leader = fakes.node(1);
    configure(leader, config([1, 2, 4], [1, 2, 3]));
    fakes.observe(1);
    follow(fakes, 2, 4);
    leader.commits(leader.entries.length);
    fakes.observe(1);
    configure(leader, config([1, 2, 5]));
    expectViolation('configuration safety', () => fakes.observe(1));
  });

  test('detects two uncommitted configurations in one log', () => {
    const fakes = createCluster();
    const leader = fakes.node(1);
    configure(leader, { ...config([1, 2, 3]), learners: [4] });
    fakes.observe(1);
    configure(leader, { ...config([1, 2, 3]), learners: [4, 5] });
    expectViolation('configuration safety', () => fakes.observe(1));
  });

  test('accepts truncating and replacing an uncommitted configuration', () => {
    const fakes = createCluster();
    const node = fakes.node(3);
    configure(node, { ...config([1, 2, 3]), learners: [4] });
    fakes.observe(3);
    node.entries.pop();
    node.term = 2;
    configure(node, { ...config([1, 2, 3]), learners: [5] }, 2);
    fakes.observe(3);
  });

  test('detects two different configurations at one log position', () => {
    const fakes = createCluster();
    const leader = fakes.node(1);
    configure(leader, { ...config([1, 2, 3]), learners: [4] });
    fakes.observe(1);
    fakes.node(2).copies(leader);
    fakes.node(2).config = { ...config([1, 2, 3]), learners: [5] };
    fakes.node(2).configIndex = leader.configIndex;
    expectViolation('configuration safety', () => fakes.observe(2));
  });

  test('detects a leader elected by only the new voters during a joint configuration', () => {
    const fakes = createCluster();
    const leader = fakes.node(1);
    configure(leader, config([1, 4, 5], [1, 2, 3]));
    fakes.observe(1);
    follow(fakes, 4, 5);
    fakes.node(5).votes(2, 4);
    fakes.node(1).role = 'follower';
    fakes.node(1).votes(2, 4);
    fakes.observe(5, 1);
    fakes.node(4).leads(2);
    expectViolation('election safety', () => fakes.observe(4));
  });
});
