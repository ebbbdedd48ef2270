/**
 * Violates each invariant by hand, and checks that the violation is reported under the right name. States that look odd but are
 * legal must pass.
 */
import { describe, expect, test } from 'vitest';
import type { FakeNode } from '../engine/fake-node.ts';
import { Story, expectViolation } from './story.ts';

const POWER_CUT = { cause: 'powerCut', reason: 'the power was cut' } as const;

/** Makes n1 believe that n2 has its whole log. */
function believe(story: Story): void {
  story.node(1).peers = [{ id: 2, mode: 'replicate', match: story.node(1).entries.length, next: 9 }];
}

describe('election safety', () => {
  test('detects a second leader in a term', () => {
    const story = new Story().elect('a');
    // Without its directory, n2 counts as a different voter, so both leaders have a majority.
    story.judge.wiped(2);
    story.start(2);
    story.node(2).entries = [];
    story.node(2).votes(1, 3);
    story.look(2);
    story.node(3).vote = 3;
    story.node(3).leads(1);
    expectViolation('election safety', () => story.look(3));
  });

  test('accepts one leader in each term', () => {
    const story = new Story().elect('a').commit();
    story.node(3).votes(2, 2);
    story.look(3);
    story.node(2).leads(2);
    story.look();
  });

  test('detects a restarted leader that leads the same term again', () => {
    const story = new Story().elect('a');
    story.down(1);
    story.start(1);
    story.node(1).role = 'leader';
    expectViolation('election safety', () => story.look(1));
  });

  test('detects a leader without the votes of a majority', () => {
    const story = new Story(5);
    story.node(2).votes(1, 1);
    story.look();
    story.node(1).leads(1);
    expectViolation('election safety', () => story.look(1));
  });

  test('counts the votes that a node sent before it crashed', () => {
    const story = new Story();
    story.judge.wentDown(2, { ...POWER_CUT, granted: [{ term: 1, candidate: 1 }] }, true);
    story.node(1).leads(1);
    story.look(1);
  });
});

describe('one vote per term', () => {
  test('accepts the same vote twice, and detects a different vote, even after a restart', () => {
    const story = new Story();
    story.node(2).votes(3, 1);
    story.look();
    story.node(2).votes(3, 1);
    story.look();
    story.down(2);
    story.start(2);
    story.node(2).votes(3, 3);
    expectViolation('one vote per term', () => story.look(2));
  });

  test('counts a vote that was sent before a crash', () => {
    const story = new Story();
    story.judge.wentDown(2, { ...POWER_CUT, granted: [{ term: 1, candidate: 1 }] }, true);
    story.start(2);
    story.node(2).votes(1, 3);
    expectViolation('one vote per term', () => story.look(2));
  });

  test('counts a leader as having voted for itself', () => {
    const story = new Story();
    story.node(2).votes(1, 1);
    story.look();
    story.node(2).vote = 2;
    story.node(2).role = 'leader';
    expectViolation('one vote per term', () => story.look(2));
  });

  test('lets a candidate lose its own vote on a full disk if it has sent no request yet', () => {
    const story = new Story();
    Object.assign(story.node(2), { term: 3, vote: 2, role: 'candidate', storage: 'full' });
    story.look();
    story.down(2);
    story.start(2);
    story.node(2).votes(3, 1);
    story.look(2);
  });

  test('lets a wiped node vote again', () => {
    const story = new Story();
    story.node(2).votes(3, 1);
    story.look();
    story.judge.wiped(2);
    story.start(2);
    story.node(2).votes(3, 3);
    story.look();
  });
});

describe('durable before reply', () => {
  test('detects a granted vote that the node has not recorded', () => {
    const story = new Story();
    story.node(2).term = 1;
    story.node(2).granted = [{ term: 1, candidate: 1 }];
    expectViolation('durable before reply', () => story.look(2));
  });

  test("requires acknowledged entries to be on the follower's disk", () => {
    const story = new Story().elect('ab');
    believe(story);
    story.look();
    story.node(1).append(1, 'c');
    believe(story);
    expectViolation('durable before reply', () => story.look(1));
  });

  test("requires acknowledged entries to match the leader's log", () => {
    const story = new Story();
    story.node(3).votes(1, 2);
    story.look();
    story.node(2).leads(1).append(1, 'x');
    story.look(2);
    story.node(3).votes(2, 1);
    story.look(3);
    story.node(1).leads(2).append(2, 'a');
    believe(story);
    expectViolation('durable before reply', () => story.look(1));
  });

  test('accepts an acknowledgement from before the entry was lost or observed', () => {
    const story = new Story().elect('ab');
    story.node(2).votes(2, 2);
    story.node(2).entries.pop();
    story.look(2);
    believe(story);
    story.look(1);
    story.down(3, true);
    story.node(1).append(1, 'c');
    story.node(1).peers = [{ id: 3, mode: 'replicate', match: 4, next: 5 }];
    story.look(1);
  });

  test('detects a leader with a failed disk, and accepts such a follower', () => {
    const story = new Story().elect('a');
    story.node(2).storage = 'failed';
    story.look(2, 2);
    story.node(1).storage = 'failed';
    expectViolation('durable before reply', () => story.look(1));
  });
});

describe('leader append-only', () => {
  test('accepts a leader that appends and a follower that truncates', () => {
    const story = new Story().elect('abc');
    story.node(1).append(1, 'd');
    story.node(2).entries.pop();
    story.node(2).append(1, 'c');
    story.look(1);
  });

  test('detects a leader that replaces an entry', () => {
    const story = new Story().elect('abc');
    story.node(1).entries.pop();
    story.node(1).append(1, 'd');
    expectViolation('leader append-only', () => story.look(1));
  });
});

describe('log matching', () => {
  test('detects equal positions with different earlier entries', () => {
    const story = new Story().elect('abc');
    story.node(3).entries = [{ term: 1, what: '?' }, ...story.node(3).entries.slice(1)];
    expectViolation('log matching', () => story.look(3));
  });

  test('accepts the same index in another term', () => {
    const story = new Story().elect('');
    story.node(1).append(1, 'ab');
    story.look(1);
    story.node(3).votes(2, 2);
    story.look(3);
    story.node(2).leads(2).append(2, 'xy');
    story.look(2);
    story.node(1).copies(story.node(2));
    story.look();
  });

  test('detects entries that are kept after a snapshot that conflicts with them', () => {
    const story = new Story();
    story.node(2).append(1, 'w').append(2, 'b');
    story.node(2).term = 2;
    story.look(2);
    story.node(3).append(1, 'wxyz');
    story.node(3).term = 2;
    story.look(3);
    story.node(3).first = 3;
    story.node(3).snapshotIndex = 2;
    story.node(3).commits(2);
    story.node(3).baseTerm = 2;
    expectViolation('log matching', () => story.look(3));
  });

  test('lets a snapshot replace conflicting entries', () => {
    const story = new Story();
    story.node(3).append(1, 'wxyz');
    story.node(3).term = 1;
    story.look(3);
    story.node(2).append(1, 'w').append(2, 'b');
    story.node(2).term = 2;
    story.look(2);
    story.node(3).entries = [...story.node(2).entries];
    story.node(3).term = 2;
    story.node(3).first = 3;
    story.node(3).snapshotIndex = 2;
    story.node(3).commits(2);
    story.look(3, 3);
  });

  test('detects a log that begins after a position that no log ever had', () => {
    const story = new Story();
    story.node(3).append(1, 'wx');
    story.node(3).term = 1;
    story.node(3).first = 3;
    story.node(3).snapshotIndex = 2;
    story.node(3).commits(2);
    expectViolation('log matching', () => story.look(3));
  });
});

describe('leader completeness', () => {
  test('detects a leader that lacks a committed entry', () => {
    const story = new Story(5).elect('ab');
    for (const id of [1, 2, 3]) story.node(id).commits(3);
    story.node(5).entries.length = 1;
    story.look(5);
    story.look();
    for (const id of [3, 4]) story.node(id).votes(2, 5);
    story.look();
    story.node(5).leads(2);
    expectViolation('leader completeness', () => story.look(5));
  });

  test('a leader of an earlier term, elected late, may lack what a later term has committed', () => {
    const story = new Story(5);
    // n5 campaigns in term 1 and gets the votes of n3 and n4, which it receives much later.
    story.node(3).votes(1, 5);
    story.node(4).votes(1, 5);
    story.look();
    story.node(2).votes(2, 1);
    story.node(3).votes(2, 1);
    story.look();
    story.node(1).leads(2).append(2, 'a');
    story.look(1);
    for (const id of [2, 3]) story.node(id).copies(story.node(1));
    story.look(2, 3);
    story.node(1).commits(2);
    story.look(1);
    story.node(5).leads(1);
    story.look(5);
  });
});

describe('equal states', () => {
  test('detects different states at the same index, also after a restart', () => {
    const story = new Story().elect('ab').commit();
    story.down(2);
    story.start(2);
    story.node(2).commits(2);
    story.node(2).stateHash = 'bad';
    story.look(2);
    story.node(2).commits(3);
    expectViolation('equal states', () => story.look(2));
  });

  test('detects a state that changes without an entry', () => {
    const story = new Story().elect('ab').commit();
    story.node(2).stateHash = 'bad';
    expectViolation('equal states', () => story.look(2));
  });
});

describe('committed is durable', () => {
  test('detects a leader that counts a copy before it is durable', () => {
    const story = new Story();
    story.node(2).votes(1, 1);
    story.look();
    story.node(1).leads(1).append(1, 'a');
    story.look(1);
    story.node(2).copies(story.node(1));
    story.node(2).durable = 1;
    story.look(2);
    story.node(1).commits(2);
    expectViolation('committed is durable', () => story.look(1));
  });

  test('counts a node that crashed while acknowledging, until it restarts', () => {
    const story = new Story();
    story.node(2).votes(1, 1);
    story.look();
    story.node(1).leads(1).append(1, 'a');
    story.look(1);
    story.down(2, true);
    story.node(1).commits(2);
    story.look(1);
    story.start(2);
    expectViolation('committed is durable', () => story.look(2));
  });

  test('detects a node that lost a committed entry in a restart, even if others have it', () => {
    const story = new Story().elect('ab').commit();
    story.down(2);
    story.start(2);
    story.node(2).entries.length = 2;
    story.node(2).commits(2);
    expectViolation('committed is durable', () => story.look(2));
  });

  test('lets a node lack a committed entry only while it abstains', () => {
    const story = new Story().elect('ab').commit();
    for (const id of [2, 3]) {
      story.down(id);
      story.start(id);
      story.node(id).entries.length = 2;
      story.node(id).commits(2);
      story.node(id).isAbstaining = true;
      story.look(id);
    }
    for (const id of [2, 3]) story.node(id).isAbstaining = false;
    expectViolation('committed is durable', () => {
      story.look(2, 3);
      story.node(1).append(1, 'c').commits(4);
      story.look(1);
    });
  });

  test('accepts the loss of an uncommitted entry', () => {
    const story = new Story().elect('ab');
    story.node(2).commits(1);
    story.look(2);
    story.down(2);
    story.start(2);
    story.node(2).entries.length = 1;
    story.look(2);
  });

  test('detects a committed entry that a majority has lost', () => {
    const story = new Story(5).elect('ab').commit();
    for (const id of [2, 3]) {
      story.judge.wiped(id);
      story.start(id);
      story.node(id).entries = [];
      story.node(id).commits(0);
      story.look(id);
    }
    story.judge.wiped(4);
    story.start(4);
    story.node(4).entries = [];
    story.node(4).commits(0);
    expectViolation('committed is durable', () => story.look(4));
  });
});

describe('committed is immutable', () => {
  test('detects a node that commits a different entry', () => {
    const story = new Story().elect('ab');
    story.node(1).commits(3);
    story.look(1);
    story.node(3).term = 2;
    story.node(3).entries = [...story.node(3).entries.slice(0, 2), { term: 2, what: 'x' }];
    story.node(3).commits(3);
    expectViolation('committed is immutable', () => story.look(3));
  });

  test('detects a snapshot of different entries', () => {
    const story = new Story().elect('ab');
    story.node(2).entries = [...story.node(2).entries.slice(0, 1), { term: 2, what: 'x' }];
    story.node(2).term = 2;
    story.look(2);
    story.node(2).copies(story.node(1));
    story.look(2);
    story.commit();
    story.node(3).first = 3;
    story.node(3).snapshotIndex = 2;
    story.node(3).baseTerm = 2;
    story.node(3).entries = story.node(3).entries.slice(0, 2);
    story.node(3).commits(2);
    story.down(3);
    story.start(3);
    expectViolation('committed is immutable', () => story.look(3));
  });
});

/**
 * Observes n3 with two of three entries committed, and a log that begins after them. Before that, n3 had `durable` entries on
 * disk.
 */
function lookBehind(change: Partial<FakeNode>, durable = 1): void {
  const story = new Story().elect('ab');
  story.node(3).durable = durable;
  story.look(3);
  story.node(3).commits(2);
  Object.assign(story.node(3), { first: 3, ...change });
  story.look(3);
}

describe('index order', () => {
  test.each([
    ['first', { first: 3 }],
    ['snapshotIndex', { snapshotIndex: 3 }],
    ['applied', { applied: 3, commit: 2 }],
    ['commit', { commit: 9 }],
    ['durable', { durable: 9 }],
    ['term', { term: 0 }],
  ] as const)('detects %s out of order', (_, change) => {
    const story = new Story().elect('ab');
    story.node(3).commits(2);
    Object.assign(story.node(3), change);
    expectViolation('index order', () => story.look(3));
  });

  test('lets the log begin after a snapshot that waits for disk space, as long as the durable index does not advance', () => {
    expect(() => lookBehind({ storage: 'full', durable: 2 }, 2)).not.toThrow();
    expect(() => lookBehind({ storage: 'full', durable: 1 })).not.toThrow();
    expectViolation('index order', () => lookBehind({ storage: 'full', durable: 2 }));
    expectViolation('index order', () => lookBehind({ durable: 1 }));
  });
});

describe('monotonic state', () => {
  test.each([
    ['term', (node: FakeNode): void => void (node.term = 1)],
    ['vote', (node: FakeNode): void => void (node.vote = 3)],
    ['commit', (node: FakeNode): void => void node.commits(1)],
    ['applied', (node: FakeNode): void => void (node.applied = 1)],
  ] as const)('detects %s moving backwards', (_, change) => {
    const story = new Story().elect('ab').commit();
    story.node(2).votes(2, 2);
    story.look(2);
    change(story.node(2));
    expectViolation('monotonic state', () => story.look(2));
  });

  test('accepts lower commit and applied indexes after a restart, but not an older term or a different vote', () => {
    const story = new Story().elect('ab').commit();
    story.down(2);
    story.start(2);
    story.node(2).commits(0);
    story.look(2);
    story.down(2);
    story.start(2);
    story.node(2).vote = 0;
    expectViolation('monotonic state', () => story.look(2));
  });

  test.each([
    ['full', undefined],
    ['ok', 'monotonic state'],
  ] as const)('lets a crash lose the term only if the disk was full: disk %s', (storage, violated) => {
    const story = new Story().elect('ab').commit();
    const before = story.node(2).term;
    story.node(2).storage = storage;
    story.node(2).votes(before + 1, 0);
    story.look(2);
    story.down(2);
    story.start(2);
    story.node(2).storage = 'ok';
    story.node(2).votes(before, 1);
    if (violated === undefined) story.look(2);
    else expectViolation(violated, () => story.look(2));
  });
});

describe('assertion', () => {
  test('detects a crash caused by a bug, and accepts an injected crash', () => {
    const story = new Story();
    story.down(1);
    expectViolation('assertion', () =>
      story.judge.wentDown(2, { cause: 'bug', reason: 'Index out of range', granted: [] }, true),
    );
  });
});

describe('Invariants', () => {
  test('accepts a long valid run', () => {
    const story = new Story().elect('').commit();
    for (let round = 0; round < 400; round++) {
      const [leader, ...others] = story.nodes;
      if (leader === undefined) return;
      leader.append(1, 'abcdefghij');
      story.look(1);
      for (const node of others) node.copies(leader);
      story.look();
      for (const node of story.nodes) {
        node.commits(leader.entries.length);
        node.snapshotIndex = node.applied;
        node.first = node.applied - 4;
      }
      story.look();
    }
  });
});
