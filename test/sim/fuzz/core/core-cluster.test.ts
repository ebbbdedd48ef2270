/** Tests that the faults of the Raft core's simulator do nothing that a real node or a real network could not do. */

import { describe, expect, it } from 'vitest';
import { defined } from '../../../../src/lib/assert.ts';
import { Random } from '../../../../src/lib/random.ts';
import { makeEntry } from '../../../../src/raft/entry.ts';
import { bootstrapConfig } from '../../../../src/raft/membership.ts';
import type { Message } from '../../../../src/raft/messages.ts';
import { CoreCluster } from '../../../../src/sim/fuzz/core/core-cluster.ts';
import { CoreNetwork } from '../../../../src/sim/fuzz/core/links.ts';
import { type CorePlan, generateCorePlan } from '../../../../src/sim/fuzz/core/plan.ts';
import { Replica } from '../../../../src/sim/fuzz/core/replica.ts';
import { Timeline } from '../../../../src/sim/fuzz/core/timeline.ts';
import { mutantRegistry } from '../../../../src/sim/mutants/index.ts';

/** Creates a plan in which n1 is the only voter, and n2 waits to be added. */
function createPlan(): CorePlan {
  return { ...generateCorePlan(1), nodeCount: 2, voterCount: 1, timeoutOffsets: [0, 0] };
}

function startCluster(): { readonly cluster: CoreCluster; readonly leader: Replica } {
  const cluster = new CoreCluster(createPlan(), mutantRegistry(undefined));
  while (cluster.time.runNext(10 * cluster.plan.raft.electionMs));
  return { cluster, leader: defined(cluster.leader, 'the leader') };
}

describe('CoreCluster', () => {
  it.each([true, false])(
    'sets the next timer of a node that resumes without input (timers first: %s)',
    (timersFirst) => {
      const { cluster, leader } = startCluster();
      const { time, plan } = cluster;
      cluster.pause(leader);
      const resumeMs = time.nowMs + plan.raft.electionMs;
      while (time.runNext(resumeMs));
      expect(leader.tickAtMs).toBe(Infinity);

      cluster.resume(leader, timersFirst);
      expect(leader.tickAtMs).toBeLessThan(resumeMs + plan.raft.electionMs);
    },
  );

  it('drops the messages of a wiped node that wait at a paused node', () => {
    const { cluster, leader } = startCluster();
    cluster.pause(leader);
    const message = { kind: 'appendReply', from: 2, to: 1, term: leader.term, match: 1, round: 0 } as const;
    cluster.enqueueInput(leader, { kind: 'message', message });
    expect(leader.inbox).toHaveLength(1);

    expect(cluster.wipe(cluster.node(2))).toBe(true);
    expect(leader.inbox).toEqual([]);
  });
});

/** Sends a rejection many times over a network that lowers hints, and returns the indexes of the hints that arrive. */
function collectHints(lossFields: { readonly hasLostEntries?: true }): ReadonlySet<number> {
  const config = bootstrapConfig([1, 2]);
  const follower = new Replica(2, config);
  for (let index = 1; index <= 5; index++) {
    follower.memoryLog.push(makeEntry({ index, term: 1, kind: 'command', payload: new Uint8Array(4) }));
  }

  const hints = new Set<number>();
  const time = new Timeline(new Random(1));
  const onArrival = (message: Message): void => {
    if (message.kind === 'appendReject') hints.add(message.hint.index);
  };
  const network = new CoreNetwork(createPlan(), [new Replica(1, config), follower], time, onArrival);
  network.lowerHintChance = 1;

  const rejection = { kind: 'appendReject', from: 2, to: 1, term: 1, rejectedIndex: 6, round: 1 } as const;
  for (let i = 0; i < 20; i++) network.send({ ...rejection, hint: { index: 5, term: 1 }, ...lossFields });
  while (time.runNext(60_000));
  return hints;
}

describe('CoreNetwork', () => {
  it('lowers the hint of a rejection, unless the hint says how much of a damaged log is left', () => {
    expect(collectHints({}).size).toBeGreaterThan(1);
    expect(collectHints({ hasLostEntries: true })).toEqual(new Set([5]));
  });
});
