/**
 * Tests the leader checker. It detects a leader lease that outlasts the next election, and a leader that does not step
 * down although its disk is too slow.
 */

import { describe, test } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { bootstrapConfig } from '../../../src/raft/membership.ts';
import { ScheduledNode } from '../../../src/sim/engine/scheduled-node.ts';
import { LeaderChecker } from '../../../src/sim/fuzz/leadership.ts';
import { FakeNode } from '../engine/fake-node.ts';
import { expectViolation } from './fake-cluster.ts';

const IDLE_TURN = { diskMs: 0, appendedCount: 0 };

/** Creates a node that leads a term, and holds a lease until its own clock shows `leaseUntilMs`. */
function createLeader(
  id: number,
  term: number,
  leaseUntilMs = 0,
  voters: readonly number[] = [1, 2, 3],
): ScheduledNode {
  const scheduledNode = new ScheduledNode(id, new Random(id));
  const node = new FakeNode(id, voters);
  node.becomeLeader(term);
  node.leaseUntilMs = leaseUntilMs;
  const { raft, storage } = node.takeObservation();
  const base = { index: 0, term: 0 };
  scheduledNode.observation = {
    raft,
    storage,
    base,
    isAbstaining: false,
    isCaughtUp: true,
    hasLastingDamage: false,
    truncatedAfter: undefined,
    appendedEntries: [],
    snapshotIndex: 0,
    stateHash: '',
    pausedReadCount: 0,
  };
  scheduledNode.bootId = 1;
  return scheduledNode;
}

describe('a leader lease of an earlier term', () => {
  test('must have expired when a later leader is elected', () => {
    const checker = new LeaderChecker({ storageStallMs: 100 });
    const winner = createLeader(2, 5);
    checker.checkNode(winner, IDLE_TURN, [createLeader(1, 4, 1000), winner], 1000);
    expectViolation('linearizable read', () =>
      new LeaderChecker({ storageStallMs: 100 }).checkNode(winner, IDLE_TURN, [createLeader(1, 4, 1001), winner], 1000),
    );
  });

  test('is measured by the clock of its holder', () => {
    const winner = createLeader(2, 5);
    const oldLeader = createLeader(1, 4, 1000);
    oldLeader.clock.setRate(0.5, 0);
    expectViolation('linearizable read', () =>
      new LeaderChecker({ storageStallMs: 100 }).checkNode(winner, IDLE_TURN, [oldLeader], 1999),
    );
    new LeaderChecker({ storageStallMs: 100 }).checkNode(winner, IDLE_TURN, [oldLeader], 2000);
  });

  test('is checked only once per election, and only against leaders of later terms', () => {
    const checker = new LeaderChecker({ storageStallMs: 100 });
    checker.checkNode(createLeader(2, 5), IDLE_TURN, [createLeader(1, 6, 9000)], 0);
    checker.checkNode(createLeader(2, 5), IDLE_TURN, [createLeader(1, 4, 9000)], 0);
  });
});

describe('a disk that is too slow for a leader', () => {
  const slowTurn = { diskMs: 101, appendedCount: 1 };

  // Lets the checker observe a leader's first turn. Returns a function that lets the checker observe `turn` as the
  // second one.
  function prepareSecondTurn(syncMs: number, turn: typeof slowTurn, voters?: readonly number[]): () => void {
    const checker = new LeaderChecker({ storageStallMs: 100 });
    const node = createLeader(1, 3, 0, voters);
    node.syncMs = syncMs;
    // A slow write is allowed in the turn in which the node wins the election, because the node cannot know before that
    // write that its disk is slow.
    checker.checkNode(node, slowTurn, [node], 0);
    return () => checker.checkNode(node, turn, [node], 10);
  }

  test('is a violation if the leader does not step down', () => {
    expectViolation('availability', prepareSecondTurn(101, slowTurn));
  });

  test('is not a violation if the slow syncs were housekeeping, after which the leader appended an entry', () => {
    const checker = new LeaderChecker({ storageStallMs: 100 });
    const node = createLeader(1, 3);
    node.syncMs = 101;
    checker.checkNode(node, IDLE_TURN, [node], 0);

    const observation = defined(node.observation, 'observation of a leader');
    node.observation = { ...observation, raft: { ...observation.raft, last: { index: 8, term: 3 }, durable: 7 } };
    checker.checkNode(node, slowTurn, [node], 10);
    expectViolation('availability', () => checker.checkNode(node, { ...slowTurn, appendedCount: 2 }, [node], 20));
  });

  test('is not a violation if the sync is within the limit, nothing was written, or no other node can lead', () => {
    prepareSecondTurn(100, slowTurn)();
    prepareSecondTurn(101, { diskMs: 101, appendedCount: 0 })();
    prepareSecondTurn(101, slowTurn, bootstrapConfig([1]).voters)();
  });
});
