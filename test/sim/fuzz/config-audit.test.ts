/** Tests that the checker accepts valid sequences of configurations, and detects each kind of invalid one. */
import { describe, test } from 'vitest';
import type { Config } from '../../../src/raft/membership.ts';
import type { FakeNode } from '../engine/fake-node.ts';
import { Story, expectViolation } from './story.ts';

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
function cluster(): Story {
  const story = new Story(3, 5);
  return story.elect('a').commit();
}

function follow(story: Story, ...ids: number[]): void {
  for (const id of ids) {
    const node = story.node(id);
    const leader = story.node(1);
    node.copies(leader);
    node.config = leader.config;
    node.configIndex = leader.configIndex;
    node.commits(leader.commit);
    story.look(id);
  }
}

describe('configuration safety', () => {
  test('accepts replacing all voters but one through a joint configuration', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, config([1, 4, 5], [1, 2, 3]));
    story.look(1);
    follow(story, 2, 4);
    leader.commits(leader.entries.length);
    story.look(1);
    configure(leader, config([1, 4, 5]));
    story.look(1);
    follow(story, 4, 5);
    leader.commits(leader.entries.length);
    story.look(1);
    follow(story, 2, 3, 4, 5);
    // The old majority may be gone now.
    for (const id of [2, 3]) {
      story.judge.wiped(id);
      story.start(id);
      story.node(id).entries = [];
      story.node(id).commits(0);
      story.node(id).configIndex = 0;
      story.look(id);
    }
  });

  test('detects committing an entry that only one side of a joint configuration has', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, config([1, 4, 5], [1, 2, 3]));
    story.look(1);
    follow(story, 2, 3);
    leader.commits(leader.entries.length);
    expectViolation('committed is durable', () => story.look(1));
  });

  test('accepts an entry that only the new voters have after a joint configuration, even if the leader failed in that turn', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, config([1, 4, 5], [1, 2, 3]));
    story.look(1);
    follow(story, 2, 4);
    leader.append(1, 'x');
    story.look(1);
    follow(story, 4);
    // The leader commits the joint configuration and appends the next one. Its disk fails before it is observed with that
    // configuration.
    leader.commits(leader.entries.length);
    configure(leader, config([1, 4, 5]));
    leader.role = 'follower';
    leader.storage = 'failed';
    story.look(1);
    follow(story, 4);
  });

  test('detects voters that change without a joint configuration', () => {
    const story = cluster();
    configure(story.node(1), config([1, 2, 3, 4]));
    expectViolation('configuration safety', () => story.look(1));
  });

  test('detects a joint configuration with the wrong outgoing voters', () => {
    const story = cluster();
    configure(story.node(1), config([1, 4], [1, 2]));
    expectViolation('configuration safety', () => story.look(1));
  });

  test('detects voters that differ from those of the preceding joint configuration', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, config([1, 2, 4], [1, 2, 3]));
    story.look(1);
    follow(story, 2, 4);
    leader.commits(leader.entries.length);
    story.look(1);
    configure(leader, config([1, 2, 5]));
    expectViolation('configuration safety', () => story.look(1));
  });

  test('detects two uncommitted configurations in one log', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, { ...config([1, 2, 3]), learners: [4] });
    story.look(1);
    configure(leader, { ...config([1, 2, 3]), learners: [4, 5] });
    expectViolation('configuration safety', () => story.look(1));
  });

  test('accepts truncating and replacing an uncommitted configuration', () => {
    const story = cluster();
    const node = story.node(3);
    configure(node, { ...config([1, 2, 3]), learners: [4] });
    story.look(3);
    node.entries.pop();
    node.term = 2;
    configure(node, { ...config([1, 2, 3]), learners: [5] }, 2);
    story.look(3);
  });

  test('detects two different configurations at one log position', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, { ...config([1, 2, 3]), learners: [4] });
    story.look(1);
    story.node(2).copies(leader);
    story.node(2).config = { ...config([1, 2, 3]), learners: [5] };
    story.node(2).configIndex = leader.configIndex;
    expectViolation('configuration safety', () => story.look(2));
  });

  test('detects a leader elected by only the new voters during a joint configuration', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, config([1, 4, 5], [1, 2, 3]));
    story.look(1);
    follow(story, 4, 5);
    story.node(5).votes(2, 4);
    story.node(1).role = 'follower';
    story.node(1).votes(2, 4);
    story.look(5, 1);
    story.node(4).leads(2);
    expectViolation('election safety', () => story.look(4));
  });
});
