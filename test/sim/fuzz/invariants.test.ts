/**
 * Violates each invariant by hand, and checks that the violation is reported under the right name. States that look odd
 * but are legal must pass.
 */

import { describe, expect, test } from 'vitest';
import { LONG } from '../../support/tags.ts';
import type { FakeNode } from '../engine/fake-node.ts';
import { FakeCluster, expectViolation } from './fake-cluster.ts';

const POWER_CUT = { cause: 'powerCut', reason: 'the power was cut' } as const;

/** Makes n1 believe that n2 has its whole log. */
function acknowledgeWholeLog(cluster: FakeCluster): void {
  cluster.node(1).peers = [{ id: 2, mode: 'replicate', match: cluster.node(1).entries.length, next: 9 }];
}

describe('election safety', () => {
  test('detects a second leader in a term', () => {
    const cluster = new FakeCluster().elect('a');
    // After its data directory is wiped, n2 counts as a different voter, so both leaders have a majority.
    cluster.checker.recordWipe(2);
    cluster.start(2);
    cluster.node(2).entries = [];
    cluster.node(2).voteFor(1, 3);
    cluster.observe(2);
    cluster.node(3).vote = 3;
    cluster.node(3).becomeLeader(1);
    expectViolation('election safety', () => cluster.observe(3));
  });

  test('accepts one leader in each term', () => {
    const cluster = new FakeCluster().elect('a').commit();
    cluster.node(3).voteFor(2, 2);
    cluster.observe(3);
    cluster.node(2).becomeLeader(2);
    cluster.observe();
  });

  test('detects a restarted leader that leads the same term again', () => {
    const cluster = new FakeCluster().elect('a');
    cluster.crash(1);
    cluster.start(1);
    cluster.node(1).role = 'leader';
    expectViolation('election safety', () => cluster.observe(1));
  });

  test('detects a leader without the votes of a majority', () => {
    const cluster = new FakeCluster(5);
    cluster.node(2).voteFor(1, 1);
    cluster.observe();
    cluster.node(1).becomeLeader(1);
    expectViolation('election safety', () => cluster.observe(1));
  });

  test('counts the votes that a node sent before it crashed', () => {
    const cluster = new FakeCluster();
    cluster.checker.recordDown(2, { ...POWER_CUT, sentVotes: [{ term: 1, candidate: 1 }] }, true);
    cluster.node(1).becomeLeader(1);
    cluster.observe(1);
  });
});

describe('one vote per term', () => {
  test('accepts the same vote twice, and detects a different vote, even after a restart', () => {
    const cluster = new FakeCluster();
    cluster.node(2).voteFor(3, 1);
    cluster.observe();
    cluster.node(2).voteFor(3, 1);
    cluster.observe();
    cluster.crash(2);
    cluster.start(2);
    cluster.node(2).voteFor(3, 3);
    expectViolation('one vote per term', () => cluster.observe(2));
  });

  test('counts a vote that was sent before a crash', () => {
    const cluster = new FakeCluster();
    cluster.checker.recordDown(2, { ...POWER_CUT, sentVotes: [{ term: 1, candidate: 1 }] }, true);
    cluster.start(2);
    cluster.node(2).voteFor(1, 3);
    expectViolation('one vote per term', () => cluster.observe(2));
  });

  test('counts a leader as having voted for itself', () => {
    const cluster = new FakeCluster();
    cluster.node(2).voteFor(1, 1);
    cluster.observe();
    cluster.node(2).vote = 2;
    cluster.node(2).role = 'leader';
    expectViolation('one vote per term', () => cluster.observe(2));
  });

  test('lets a candidate forget its vote for itself if its disk was full and it has sent no vote request', () => {
    const cluster = new FakeCluster();
    Object.assign(cluster.node(2), { term: 3, vote: 2, role: 'candidate', storage: 'full' });
    cluster.observe();
    cluster.crash(2);
    cluster.start(2);
    cluster.node(2).voteFor(3, 1);
    cluster.observe(2);
  });

  test('lets a wiped node vote again', () => {
    const cluster = new FakeCluster();
    cluster.node(2).voteFor(3, 1);
    cluster.observe();
    cluster.checker.recordWipe(2);
    cluster.start(2);
    cluster.node(2).voteFor(3, 3);
    cluster.observe();
  });
});

describe('durable before reply', () => {
  test('detects a granted vote that the node has not recorded', () => {
    const cluster = new FakeCluster();
    cluster.node(2).term = 1;
    cluster.node(2).sentVotes = [{ term: 1, candidate: 1 }];
    expectViolation('durable before reply', () => cluster.observe(2));
  });

  test("requires acknowledged entries to be on the follower's disk", () => {
    const cluster = new FakeCluster().elect('ab');
    acknowledgeWholeLog(cluster);
    cluster.observe();
    cluster.node(1).append(1, 'c');
    acknowledgeWholeLog(cluster);
    expectViolation('durable before reply', () => cluster.observe(1));
  });

  test("requires acknowledged entries to match the leader's log", () => {
    const cluster = new FakeCluster();
    cluster.node(3).voteFor(1, 2);
    cluster.observe();
    cluster.node(2).becomeLeader(1).append(1, 'x');
    cluster.observe(2);
    cluster.node(3).voteFor(2, 1);
    cluster.observe(3);
    cluster.node(1).becomeLeader(2).append(2, 'a');
    acknowledgeWholeLog(cluster);
    expectViolation('durable before reply', () => cluster.observe(1));
  });

  test('accepts an acknowledgement if the follower truncated the entry later, or may have stored it just before a crash', () => {
    const cluster = new FakeCluster().elect('ab');
    cluster.node(2).voteFor(2, 2);
    cluster.node(2).entries.pop();
    cluster.observe(2);
    acknowledgeWholeLog(cluster);
    cluster.observe(1);
    cluster.crash(3, true);
    cluster.node(1).append(1, 'c');
    cluster.node(1).peers = [{ id: 3, mode: 'replicate', match: 4, next: 5 }];
    cluster.observe(1);
  });

  test('detects a leader with a failed disk, and accepts a follower with one', () => {
    const cluster = new FakeCluster().elect('a');
    cluster.node(2).storage = 'failed';
    cluster.observe(2, 2);
    cluster.node(1).storage = 'failed';
    expectViolation('durable before reply', () => cluster.observe(1));
  });
});

describe('leader append-only', () => {
  test('accepts a leader that appends entries', () => {
    const cluster = new FakeCluster().elect('abc');
    cluster.node(1).append(1, 'd');
    cluster.node(2).entries.pop();
    cluster.node(2).append(1, 'c');
    cluster.observe(1);
  });

  test('detects a leader that replaces an entry', () => {
    const cluster = new FakeCluster().elect('abc');
    cluster.node(1).entries.pop();
    cluster.node(1).append(1, 'd');
    expectViolation('leader append-only', () => cluster.observe(1));
  });
});

describe('log matching', () => {
  test('detects two logs that have the same index and term, but different earlier entries', () => {
    const cluster = new FakeCluster().elect('abc');
    cluster.node(3).entries = [{ term: 1, letter: '?' }, ...cluster.node(3).entries.slice(1)];
    expectViolation('log matching', () => cluster.observe(3));
  });

  test('accepts different entries at the same index if their terms differ', () => {
    const cluster = new FakeCluster().elect('');
    cluster.node(1).append(1, 'ab');
    cluster.observe(1);
    cluster.node(3).voteFor(2, 2);
    cluster.observe(3);
    cluster.node(2).becomeLeader(2).append(2, 'xy');
    cluster.observe(2);
    cluster.node(1).copyLogFrom(cluster.node(2));
    cluster.observe();
  });

  test('detects entries that are kept after a snapshot that conflicts with them', () => {
    const cluster = new FakeCluster();
    cluster.node(2).append(1, 'w').append(2, 'b');
    cluster.node(2).term = 2;
    cluster.observe(2);
    cluster.node(3).append(1, 'wxyz');
    cluster.node(3).term = 2;
    cluster.observe(3);
    cluster.node(3).first = 3;
    cluster.node(3).snapshotIndex = 2;
    cluster.node(3).commitUpTo(2);
    cluster.node(3).baseTerm = 2;
    expectViolation('log matching', () => cluster.observe(3));
  });

  test('lets a snapshot replace conflicting entries', () => {
    const cluster = new FakeCluster();
    cluster.node(3).append(1, 'wxyz');
    cluster.node(3).term = 1;
    cluster.observe(3);
    cluster.node(2).append(1, 'w').append(2, 'b');
    cluster.node(2).term = 2;
    cluster.observe(2);
    cluster.node(3).entries = [...cluster.node(2).entries];
    cluster.node(3).term = 2;
    cluster.node(3).first = 3;
    cluster.node(3).snapshotIndex = 2;
    cluster.node(3).commitUpTo(2);
    cluster.observe(3, 3);
  });

  test('detects a snapshot whose last index and term never appeared in any log', () => {
    const cluster = new FakeCluster();
    cluster.node(3).append(1, 'wx');
    cluster.node(3).term = 1;
    cluster.node(3).first = 3;
    cluster.node(3).snapshotIndex = 2;
    cluster.node(3).commitUpTo(2);
    expectViolation('log matching', () => cluster.observe(3));
  });
});

describe('leader completeness', () => {
  test('detects a leader that lacks a committed entry', () => {
    const cluster = new FakeCluster(5).elect('ab');
    for (const id of [1, 2, 3]) cluster.node(id).commitUpTo(3);
    cluster.node(5).entries.length = 1;
    cluster.observe(5);
    cluster.observe();
    for (const id of [3, 4]) cluster.node(id).voteFor(2, 5);
    cluster.observe();
    cluster.node(5).becomeLeader(2);
    expectViolation('leader completeness', () => cluster.observe(5));
  });

  test('accepts a leader that wins an old term through delayed votes, and lacks entries committed in a later term', () => {
    const cluster = new FakeCluster(5);
    // n5 campaigns in term 1 and gets the votes of n3 and n4, which it receives much later.
    cluster.node(3).voteFor(1, 5);
    cluster.node(4).voteFor(1, 5);
    cluster.observe();
    cluster.node(2).voteFor(2, 1);
    cluster.node(3).voteFor(2, 1);
    cluster.observe();
    cluster.node(1).becomeLeader(2).append(2, 'a');
    cluster.observe(1);
    for (const id of [2, 3]) cluster.node(id).copyLogFrom(cluster.node(1));
    cluster.observe(2, 3);
    cluster.node(1).commitUpTo(2);
    cluster.observe(1);
    cluster.node(5).becomeLeader(1);
    cluster.observe(5);
  });
});

describe('equal states', () => {
  test('detects different states at the same index, also after a restart', () => {
    const cluster = new FakeCluster().elect('ab').commit();
    cluster.crash(2);
    cluster.start(2);
    cluster.node(2).commitUpTo(2);
    cluster.node(2).stateHash = 'bad';
    cluster.observe(2);
    cluster.node(2).commitUpTo(3);
    expectViolation('equal states', () => cluster.observe(2));
  });

  test('detects a state that changes although no entry was applied', () => {
    const cluster = new FakeCluster().elect('ab').commit();
    cluster.node(2).stateHash = 'bad';
    expectViolation('equal states', () => cluster.observe(2));
  });
});

describe('committed is durable', () => {
  test('detects a leader that counts a follower toward the quorum before the entry is durable there', () => {
    const cluster = new FakeCluster();
    cluster.node(2).voteFor(1, 1);
    cluster.observe();
    cluster.node(1).becomeLeader(1).append(1, 'a');
    cluster.observe(1);
    cluster.node(2).copyLogFrom(cluster.node(1));
    cluster.node(2).durable = 1;
    cluster.observe(2);
    cluster.node(1).commitUpTo(2);
    expectViolation('committed is durable', () => cluster.observe(1));
  });

  test('assumes that a node that crashed during a turn has stored the entry, until its restart shows otherwise', () => {
    const cluster = new FakeCluster();
    cluster.node(2).voteFor(1, 1);
    cluster.observe();
    cluster.node(1).becomeLeader(1).append(1, 'a');
    cluster.observe(1);
    cluster.crash(2, true);
    cluster.node(1).commitUpTo(2);
    cluster.observe(1);
    cluster.start(2);
    expectViolation('committed is durable', () => cluster.observe(2));
  });

  test('detects a node that lost a committed entry in a restart, even if others have it', () => {
    const cluster = new FakeCluster().elect('ab').commit();
    cluster.crash(2);
    cluster.start(2);
    cluster.node(2).entries.length = 2;
    cluster.node(2).commitUpTo(2);
    expectViolation('committed is durable', () => cluster.observe(2));
  });

  test('lets a node lack a committed entry only while it abstains from voting', () => {
    const cluster = new FakeCluster().elect('ab').commit();
    for (const id of [2, 3]) {
      cluster.crash(id);
      cluster.start(id);
      cluster.node(id).entries.length = 2;
      cluster.node(id).commitUpTo(2);
      cluster.node(id).isAbstaining = true;
      cluster.observe(id);
    }
    for (const id of [2, 3]) cluster.node(id).isAbstaining = false;
    expectViolation('committed is durable', () => {
      cluster.observe(2, 3);
      cluster.node(1).append(1, 'c').commitUpTo(4);
      cluster.observe(1);
    });
  });

  test('counts a node that has lost a committed entry until the restored entry is durable', () => {
    const cluster = new FakeCluster().elect('').commit();
    cluster.node(1).append(1, 'a');
    cluster.node(2).copyLogFrom(cluster.node(1));
    cluster.observe(1, 2);
    cluster.node(1).commitUpTo(2);
    cluster.observe(1);

    // Only n1 and n2 had the entry. n2 loses it, and receives it again while its disk is full.
    cluster.crash(2);
    cluster.start(2);
    cluster.node(2).entries.length = 1;
    cluster.node(2).isAbstaining = true;
    cluster.observe(2);
    Object.assign(cluster.node(2).copyLogFrom(cluster.node(1)), { isAbstaining: false, storage: 'full', durable: 1 });
    cluster.observe(2);

    // Any restart makes the checker count the copies.
    cluster.crash(3);
    cluster.start(3);
    expect(() => cluster.observe(3)).not.toThrow();
  });

  test('accepts the loss of an uncommitted entry', () => {
    const cluster = new FakeCluster().elect('ab');
    cluster.node(2).commitUpTo(1);
    cluster.observe(2);
    cluster.crash(2);
    cluster.start(2);
    cluster.node(2).entries.length = 1;
    cluster.observe(2);
  });

  test('detects a committed entry that a majority has lost', () => {
    const cluster = new FakeCluster(5).elect('ab').commit();
    for (const id of [2, 3]) {
      cluster.checker.recordWipe(id);
      cluster.start(id);
      cluster.node(id).entries = [];
      cluster.node(id).commitUpTo(0);
      cluster.observe(id);
    }
    cluster.checker.recordWipe(4);
    cluster.start(4);
    cluster.node(4).entries = [];
    cluster.node(4).commitUpTo(0);
    expectViolation('committed is durable', () => cluster.observe(4));
  });
});

describe('committed is immutable', () => {
  test('detects a node that commits a different entry', () => {
    const cluster = new FakeCluster().elect('ab');
    cluster.node(1).commitUpTo(3);
    cluster.observe(1);
    cluster.node(3).term = 2;
    cluster.node(3).entries = [...cluster.node(3).entries.slice(0, 2), { term: 2, letter: 'x' }];
    cluster.node(3).commitUpTo(3);
    expectViolation('committed is immutable', () => cluster.observe(3));
  });

  test('detects a snapshot that covers entries other than the committed ones', () => {
    const cluster = new FakeCluster().elect('ab');
    cluster.node(2).entries = [...cluster.node(2).entries.slice(0, 1), { term: 2, letter: 'x' }];
    cluster.node(2).term = 2;
    cluster.observe(2);
    cluster.node(2).copyLogFrom(cluster.node(1));
    cluster.observe(2);
    cluster.commit();
    cluster.node(3).first = 3;
    cluster.node(3).snapshotIndex = 2;
    cluster.node(3).baseTerm = 2;
    cluster.node(3).entries = cluster.node(3).entries.slice(0, 2);
    cluster.node(3).commitUpTo(2);
    cluster.crash(3);
    cluster.start(3);
    expectViolation('committed is immutable', () => cluster.observe(3));
  });
});

/**
 * Observes n3 after it has committed two of its three entries and compacted them, with the given overrides. In the
 * previous observation, n3 had `durableIndex` entries on disk.
 */
function observeCompacted(overrides: Partial<FakeNode>, durableIndex = 1): void {
  const cluster = new FakeCluster().elect('ab');
  cluster.node(3).durable = durableIndex;
  cluster.observe(3);
  cluster.node(3).commitUpTo(2);
  Object.assign(cluster.node(3), { first: 3, ...overrides });
  cluster.observe(3);
}

describe('index order', () => {
  test.each([
    ['first', { first: 3 }],
    ['snapshotIndex', { snapshotIndex: 3 }],
    ['applied', { applied: 3, commit: 2 }],
    ['commit', { commit: 9 }],
    ['durable', { durable: 9 }],
    ['term', { term: 0 }],
  ] as const)('detects a value of `%s` that is inconsistent with the rest of the state', (_, overrides) => {
    const cluster = new FakeCluster().elect('ab');
    cluster.node(3).commitUpTo(2);
    Object.assign(cluster.node(3), overrides);
    expectViolation('index order', () => cluster.observe(3));
  });

  test('accepts a log that begins after an unsaved snapshot only if the disk is full and the durable index does not advance', () => {
    expect(() => observeCompacted({ storage: 'full', durable: 2 }, 2)).not.toThrow();
    expect(() => observeCompacted({ storage: 'full', durable: 1 })).not.toThrow();
    expectViolation('index order', () => observeCompacted({ storage: 'full', durable: 2 }));
    expectViolation('index order', () => observeCompacted({ durable: 1 }));
  });
});

describe('monotonic state', () => {
  test.each([
    ['term', (node: FakeNode): void => void (node.term = 1)],
    ['vote', (node: FakeNode): void => void (node.vote = 3)],
    ['commit', (node: FakeNode): void => void node.commitUpTo(1)],
    ['applied', (node: FakeNode): void => void (node.applied = 1)],
  ] as const)('detects %s moving backwards', (_, change) => {
    const cluster = new FakeCluster().elect('ab').commit();
    cluster.node(2).voteFor(2, 2);
    cluster.observe(2);
    change(cluster.node(2));
    expectViolation('monotonic state', () => cluster.observe(2));
  });

  test('accepts lower commit and applied indexes after a restart, but not a forgotten vote', () => {
    const cluster = new FakeCluster().elect('ab').commit();
    cluster.crash(2);
    cluster.start(2);
    cluster.node(2).commitUpTo(0);
    cluster.observe(2);
    cluster.crash(2);
    cluster.start(2);
    cluster.node(2).vote = 0;
    expectViolation('monotonic state', () => cluster.observe(2));
  });

  test.each([
    ['full', undefined],
    ['ok', 'monotonic state'],
  ] as const)(
    'lets a node forget its term in a crash only if its disk was full (storage: %s)',
    (storage, violatedInvariant) => {
      const cluster = new FakeCluster().elect('ab').commit();
      const previousTerm = cluster.node(2).term;
      cluster.node(2).storage = storage;
      cluster.node(2).voteFor(previousTerm + 1, 0);
      cluster.observe(2);
      cluster.crash(2);
      cluster.start(2);
      cluster.node(2).storage = 'ok';
      cluster.node(2).voteFor(previousTerm, 1);
      if (violatedInvariant === undefined) cluster.observe(2);
      else expectViolation(violatedInvariant, () => cluster.observe(2));
    },
  );
});

describe('the invariant "assertion"', () => {
  test('detects a crash caused by a bug, and accepts an injected crash', () => {
    const cluster = new FakeCluster();
    cluster.crash(1);
    expectViolation('assertion', () =>
      cluster.checker.recordDown(2, { cause: 'bug', reason: 'Index out of range', sentVotes: [] }, true),
    );
  });
});

describe('InvariantChecker', () => {
  test('accepts a long valid run', LONG, () => {
    const cluster = new FakeCluster().elect('').commit();
    for (let round = 0; round < 400; round++) {
      const [leader, ...others] = cluster.nodes;
      if (leader === undefined) return;
      leader.append(1, 'abcdefghij');
      cluster.observe(1);
      for (const node of others) node.copyLogFrom(leader);
      cluster.observe();
      for (const node of cluster.nodes) {
        node.commitUpTo(leader.entries.length);
        node.snapshotIndex = node.applied;
        node.first = node.applied - 4;
      }
      cluster.observe();
    }
  });
});
