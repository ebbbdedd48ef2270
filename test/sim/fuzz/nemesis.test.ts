/** Tests that the simulated operator replaces the machine of a node only once that node is no longer a member. */

import { expect, test } from 'vitest';
import { bootstrapConfig } from '../../../src/raft/membership.ts';
import type { NodeHost } from '../../../src/sim/engine/host.ts';
import { Scheduler } from '../../../src/sim/engine/scheduler.ts';
import { generateRunPlan } from '../../../src/sim/fuzz/generate.ts';
import { Nemesis } from '../../../src/sim/fuzz/nemesis.ts';
import { ServiceManager } from '../../../src/sim/fuzz/service-manager.ts';
import { FakeNode } from '../engine/fake-node.ts';

const ignore = (): void => undefined;

/**
 * Asks for the replacement of both members: the leader n1, and n2, which is too new to know any members. Afterwards
 * the leader removes n2. Returns the nodes whose machines were replaced.
 */
function replaceMachines(): ReadonlySet<number> {
  const faults = Array.from({ length: 20 }, (_, i) => ({ number: i + 1, atMs: 10, kind: 'replace' as const }));
  const plan = { ...generateRunPlan('membership', 1, undefined), nodes: [1, 2], faults };
  const leader = new FakeNode(1, [1, 2]).becomeLeader(1);
  const newcomer = new FakeNode(2, []);

  const host: NodeHost = {
    call: (id, call) => {
      const output = { sentFrames: [], replies: [], sentVotes: [], messageCount: 0, events: [] };
      if (call.kind === 'wipe') return { kind: 'down', reason: 'wiped', cause: 'requested', ...output };
      const deadlineMs = 'nowMs' in call ? call.nowMs + 10 : Infinity;
      const observation = (id === 1 ? leader : newcomer).takeObservation();
      return { kind: 'up', deadlineMs, diskMs: 0, observation, ...output };
    },
  };
  const observer = {
    onNodeStarted: ignore,
    onTurnFinished: ignore,
    onNodeDown: ignore,
    onRequestSubmitted: ignore,
    onReply: ignore,
    onRequestLost: ignore,
  };
  const scheduler = new Scheduler({ ...plan, quality: plan.healthyLinks, host, observer });
  for (const id of plan.nodes) scheduler.start(id);

  const replacedIds = new Set<number>();
  const serviceManager = new ServiceManager(scheduler, { seed: 'test', electionMs: plan.electionMs });
  new Nemesis({ plan, scheduler, serviceManager, onNodeReplaced: (id) => void replacedIds.add(id) }).start(undefined);
  scheduler.run(20);
  leader.config = bootstrapConfig([1]);
  scheduler.run(5 * plan.electionMs);
  return replacedIds;
}

test('replaces a removed node, but not the last voter, although no other node knows it as a member', () => {
  expect(replaceMachines()).toEqual(new Set([2]));
});
