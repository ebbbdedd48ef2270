/** Tests that a node with a slow disk sends no frames or replies before its sync is done. */

import { describe, expect, test } from 'vitest';
import { OPEN_SESSION } from '../../../src/net/request-kinds.ts';
import { bootstrapConfig } from '../../../src/raft/membership.ts';
import type { HostCall, HostResult, NodeHost } from '../../../src/sim/engine/host.ts';
import { FAULTLESS_LINK } from '../../../src/sim/engine/network.ts';
import { groupOutputBatches } from '../../../src/sim/engine/scheduled-node.ts';
import type { SchedulerObserver } from '../../../src/sim/engine/scheduler-observer.ts';
import { Scheduler } from '../../../src/sim/engine/scheduler.ts';
import { FakeNode } from './fake-node.ts';

const HEALTHY_LINK = {
  latencyMsMin: 1,
  jitterMs: 0,
  ...FAULTLESS_LINK,
};
const FRAME = new Uint8Array([1]);
const ignore = (): void => undefined;
const OBSERVER: SchedulerObserver = {
  onNodeStarted: ignore,
  onTurnFinished: ignore,
  onNodeDown: ignore,
  onRequestSubmitted: ignore,
  onReply: ignore,
  onRequestLost: ignore,
};

/**
 * A fake host for two nodes. When node 1 gets a request, its disk blocks it for `syncMs`. It then replies, and sends a
 * frame to node 2.
 */
class SlowHost implements NodeHost {
  /** When frames arrived at node 2, on that node's clock. */
  readonly arrivalTimesMs: number[] = [];
  readonly #syncMs: number;

  constructor(syncMs: number) {
    this.#syncMs = syncMs;
  }

  call(node: number, call: HostCall): HostResult {
    const emptyOutput = { sentFrames: [], replies: [], sentVotes: [], messageCount: 0 };
    if (call.kind === 'crash') return { kind: 'down', reason: 'crashed', cause: 'requested', ...emptyOutput };
    const afterMs = this.#syncMs;
    const observation = new FakeNode(node).takeObservation();
    const up = {
      kind: 'up',
      deadlineMs: Infinity,
      diskMs: 0,
      events: [],
      observation,
      ...emptyOutput,
    } as const;
    if (call.kind !== 'turn') return up;
    if (node === 2 && call.frames.length > 0) this.arrivalTimesMs.push(call.nowMs);
    if (node === 2 || call.requests.length === 0) return up;
    const replies = call.requests.map(({ id }) => ({
      id,
      reply: { kind: 'ok', index: 1 } as const,
      afterMs,
    }));
    return { ...up, diskMs: afterMs, sentFrames: [{ to: 2, bytes: FRAME, afterMs }], replies };
  }
}

function createCluster(syncMs: number): {
  readonly host: SlowHost;
  readonly scheduler: Scheduler;
  readonly responses: string[];
} {
  const host = new SlowHost(syncMs);
  const responses: string[] = [];
  const scheduler = new Scheduler({
    nodes: [1, 2],
    nodeSettings: {
      voters: bootstrapConfig([1, 2]).voters,
      seed: 'test',
      raft: {},
      cluster: 'simulation',
      requestTimeoutMs: 1000,
      snapshotEntries: 100,
      trailingEntries: 10,
      segmentBytesMax: 4096,
      historyRevisions: 100,
      reserveBytes: 0,
      storage: { kind: 'memory' },
      mutantName: undefined,
    },
    timing: {
      turnMs: 0.1,
      turnJitterMs: 0,
      clientMs: 0.1,
      runsTimersFirst: false,
      dropsFramesOnRestart: true,
    },
    quality: HEALTHY_LINK,
    host,
    observer: OBSERVER,
    trace: undefined,
  });
  scheduler.start(1);
  scheduler.start(2);
  scheduler.run(10);
  scheduler.submit(1, OPEN_SESSION, (response) => void responses.push(response === 'lost' ? response : response.kind));
  return { host, scheduler, responses };
}

describe('a node on a slow disk', () => {
  test('sends its output when the sync is done, and not before', () => {
    const { host, scheduler, responses } = createCluster(500);
    scheduler.run(500);
    expect([host.arrivalTimesMs.length, responses]).toEqual([0, []]);
    scheduler.run(520);
    expect([host.arrivalTimesMs.length, responses]).toEqual([1, ['ok']]);
  });

  test('loses a frame if the node crashes or its connection is reset during the sync', () => {
    const crashed = createCluster(500);
    crashed.scheduler.run(300);
    crashed.scheduler.crash(1);
    crashed.scheduler.run(1000);
    expect([crashed.host.arrivalTimesMs.length, crashed.responses]).toEqual([0, ['lost']]);
    const disconnected = createCluster(500);
    disconnected.scheduler.run(300);
    disconnected.scheduler.reconnect(1, 2);
    disconnected.scheduler.run(1000);
    expect([disconnected.host.arrivalTimesMs.length, disconnected.responses]).toEqual([0, ['ok']]);
  });

  test('finishes its sync when its disk is repaired, because it has seen the time at the end of the sync', () => {
    const { host, scheduler, responses } = createCluster(500);
    scheduler.run(300);
    scheduler.healDisk(1);
    scheduler.run(500);
    expect([host.arrivalTimesMs.length, responses]).toEqual([0, []]);
    expect(scheduler.node(1).busyUntilMs).toBeGreaterThan(510);
    scheduler.run(520);
    expect([host.arrivalTimesMs.length, responses]).toEqual([1, ['ok']]);
  });

  test('does not see its clock go back if the clock slows down during the sync', () => {
    const { scheduler } = createCluster(500);
    scheduler.run(300);
    const node = scheduler.node(1);
    const seenMs = node.clock.read(node.syncEndMs);
    scheduler.setClockRate(1, 0.1);
    expect(node.clock.read(node.syncEndMs)).toBe(seenMs);
  });
});

test('groupOutputBatches() groups output by the time it is sent, and keeps its order', () => {
  const sentFrames = [0, 0, 5, 9].map((afterMs) => ({ to: 2, bytes: FRAME, afterMs }));
  const replies = [5, 7].map((afterMs, id) => ({ id, reply: { kind: 'ok', index: 1 } as const, afterMs }));
  const batches = groupOutputBatches({ sentFrames, replies });
  expect(batches.map((batch) => [batch.afterMs, batch.sentFrames.length, batch.replies.length])).toEqual([
    [0, 2, 0],
    [5, 1, 1],
    [7, 0, 1],
    [9, 1, 0],
  ]);
});
