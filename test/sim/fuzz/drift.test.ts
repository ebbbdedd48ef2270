/**
 * Tests that a timer that is pending when a clock changes its rate fires when that clock reaches the timer's deadline.
 */

import { expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import type { NodeHost } from '../../../src/sim/engine/host.ts';
import { Scheduler } from '../../../src/sim/engine/scheduler.ts';
import { CoreCluster } from '../../../src/sim/fuzz/core/core-cluster.ts';
import { FaultContext } from '../../../src/sim/fuzz/core/fault-context.ts';
import { NODE_FAULTS } from '../../../src/sim/fuzz/core/node-faults.ts';
import { generateCorePlan } from '../../../src/sim/fuzz/core/plan.ts';
import { FaultSchedule } from '../../../src/sim/fuzz/fault-schedule.ts';
import { type RunPlan, generateRunPlan } from '../../../src/sim/fuzz/generate.ts';
import { Nemesis } from '../../../src/sim/fuzz/nemesis.ts';
import { ServiceManager } from '../../../src/sim/fuzz/service-manager.ts';
import { mutantRegistry } from '../../../src/sim/mutants/index.ts';
import { FakeNode } from '../engine/fake-node.ts';

const TIMER_MS = 1000;
const SEEDS = [1, 2, 3, 4, 5, 6, 7, 8];
const ignore = (): void => undefined;

/**
 * Starts a node that sets one timer. `firedAfterMs` gets the time of each turn since the start, on the node's clock.
 */
function startNodeWithTimer(plan: RunPlan): { readonly scheduler: Scheduler; readonly firedAfterMs: number[] } {
  const firedAfterMs: number[] = [];
  let startMs = 0;
  const host: NodeHost = {
    call: (id, call) => {
      if (call.kind === 'start') startMs = call.nowMs;
      if (call.kind === 'turn') firedAfterMs.push(call.nowMs - startMs);
      const deadlineMs = call.kind === 'start' ? startMs + TIMER_MS : Infinity;
      const output = { sentFrames: [], replies: [], sentVotes: [], messageCount: 0, events: [] };
      return { kind: 'up', deadlineMs, diskMs: 0, observation: new FakeNode(id).takeObservation(), ...output };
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
  scheduler.start(1);
  return { scheduler, firedAfterMs };
}

function createDriftPlan(seed: number): RunPlan {
  const faults = [{ number: 1, atMs: 100, kind: 'drift' } as const];
  return { ...generateRunPlan('lease', seed, undefined), nodes: [1], clockDriftMax: 0.4, faults };
}

function expectFasterAndSlowerClocks(rates: readonly number[]): void {
  expect(Math.max(...rates)).toBeGreaterThan(1.1);
  expect(Math.min(...rates)).toBeLessThan(0.9);
}

test('the fault `drift` moves the pending timer of a complete node', () => {
  const rates = SEEDS.map((seed) => {
    const plan = createDriftPlan(seed);
    const { scheduler, firedAfterMs } = startNodeWithTimer(plan);
    const serviceManager = new ServiceManager(scheduler, { seed: 'test', electionMs: plan.electionMs });
    new Nemesis({ plan, scheduler, serviceManager, onNodeReplaced: ignore }).start(undefined);
    scheduler.run(3 * TIMER_MS);
    expect(firedAfterMs, `seed ${seed}`).toEqual([expect.closeTo(TIMER_MS, 3)]);
    return scheduler.node(1).clock.rate;
  });
  expectFasterAndSlowerClocks(rates);
});

test.for([
  { rate: 4, pauseMs: 100, expectedMs: TIMER_MS },
  { rate: 0.5, pauseMs: 100, expectedMs: TIMER_MS },
  { rate: 4, pauseMs: 500, expectedMs: 2000 },
])('a timer at $rate times the speed fires after $expectedMs ms if its node pauses for $pauseMs ms', (row) => {
  const { scheduler, firedAfterMs } = startNodeWithTimer(createDriftPlan(1));
  scheduler.pause(1, row.pauseMs);
  scheduler.setClockRate(1, row.rate);
  scheduler.run(3 * TIMER_MS);
  expect(firedAfterMs).toEqual([expect.closeTo(row.expectedMs, 3)]);
});

test.for(['clock', 'uneven clocks'] as const)('the fault `%s` moves the pending timer of a core', (kind) => {
  const rates = SEEDS.flatMap((seed) => {
    const plan = { ...generateCorePlan(seed), nodeCount: 3, voterCount: 3, timeoutOffsets: [0, 0, 0] };
    const cluster = new CoreCluster({ ...plan, clockDriftMax: 0.4 }, mutantRegistry(undefined));
    const { nodes, time } = cluster;
    for (const link of cluster.network.links) link.cut(1);
    const deadlines = nodes.map(({ core }) => core.deadlineMs);
    const campaignTimesMs: number[] = [];
    cluster.watchers.add({
      onEvent: ({ id, clock }, event) => {
        if (event.kind === 'role') campaignTimesMs[id - 1] ??= clock.read(time.nowMs);
        return false;
      },
    });
    while (time.runNext(10));
    NODE_FAULTS[kind](new FaultContext(cluster, new Random(`drift/${seed}`), new FaultSchedule(time)));
    while (time.runNext(10 * plan.raft.electionMs));
    expect(campaignTimesMs, `seed ${seed}`).toEqual(deadlines.map((deadlineMs) => expect.closeTo(deadlineMs, 3)));
    return nodes.map(({ clock }) => clock.rate);
  });
  expectFasterAndSlowerClocks(rates);
});
