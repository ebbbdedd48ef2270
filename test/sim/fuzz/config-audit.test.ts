/** Configurations that follow one another as they may, and each way in which they may not (I13). */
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

/** The node appends an entry that holds a configuration. */
function configure(node: FakeNode, next: Config, term = 1): void {
  node.append(term, `c`);
  node.config = next;
  node.configIndex = node.entries.length;
}

/** Five nodes, of which the first three are the cluster that n1 leads; everything is committed. */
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
  test('a change of all voters but one passes through a joint configuration', () => {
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

  test('an entry that only one side of a joint configuration has is not committed', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, config([1, 4, 5], [1, 2, 3]));
    story.look(1);
    follow(story, 2, 3);
    leader.commits(leader.entries.length);
    expectViolation('committed is durable', () => story.look(1));
  });

  test('the new voters alone have what is committed after a joint configuration, though the leader failed in that turn', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, config([1, 4, 5], [1, 2, 3]));
    story.look(1);
    follow(story, 2, 4);
    leader.append(1, 'x');
    story.look(1);
    follow(story, 4);
    // It commits the joint configuration, goes on with the next, and its disk fails before anybody sees it lead with that.
    leader.commits(leader.entries.length);
    configure(leader, config([1, 4, 5]));
    leader.role = 'follower';
    leader.storage = 'failed';
    story.look(1);
    follow(story, 4);
  });

  test('voters that change without a joint configuration are found', () => {
    const story = cluster();
    configure(story.node(1), config([1, 2, 3, 4]));
    expectViolation('configuration safety', () => story.look(1));
  });

  test('a joint configuration that leaves other voters than it should is found', () => {
    const story = cluster();
    configure(story.node(1), config([1, 4], [1, 2]));
    expectViolation('configuration safety', () => story.look(1));
  });

  test('other voters than those of the joint configuration are found', () => {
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

  test('two uncommitted configurations in one log are found', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, { ...config([1, 2, 3]), learners: [4] });
    story.look(1);
    configure(leader, { ...config([1, 2, 3]), learners: [4, 5] });
    expectViolation('configuration safety', () => story.look(1));
  });

  test('an uncommitted configuration may be cut and replaced', () => {
    const story = cluster();
    const node = story.node(3);
    configure(node, { ...config([1, 2, 3]), learners: [4] });
    story.look(3);
    node.entries.pop();
    node.term = 2;
    configure(node, { ...config([1, 2, 3]), learners: [5] }, 2);
    story.look(3);
  });

  test('one place in the log with two configurations is found', () => {
    const story = cluster();
    const leader = story.node(1);
    configure(leader, { ...config([1, 2, 3]), learners: [4] });
    story.look(1);
    story.node(2).copies(leader);
    story.node(2).config = { ...config([1, 2, 3]), learners: [5] };
    story.node(2).configIndex = leader.configIndex;
    expectViolation('configuration safety', () => story.look(2));
  });

  test('a leader that only a majority of the new voters elected is found while the change is joint', () => {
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
