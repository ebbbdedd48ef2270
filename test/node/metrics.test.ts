/** Tests the metrics of a node. */

import { describe, expect, test } from 'vitest';
import { Metrics } from '../../src/node/metrics.ts';
import type { Message } from '../../src/raft/messages.ts';

const createHeartbeat = (round: number, term = 1): Message => ({
  kind: 'heartbeat',
  from: 1,
  to: 2,
  term,
  commit: 0,
  round,
});
const createReply = (round: number, term = 1): Message => ({
  kind: 'heartbeatReply',
  from: 2,
  to: 1,
  term,
  round,
});

/** Returns the number of round trips to node 2, and their sum in milliseconds. */
function summarizeRoundTrips(metrics: Metrics): readonly [count: number, ms: number] {
  const trips = metrics.roundTripTimes.get(2);
  const count = trips?.counts.reduce((sum, each) => sum + each, 0) ?? 0;
  return [count, Math.round((trips?.sumSeconds ?? 0) * 1000)];
}

describe('round trips', () => {
  test('are measured from a heartbeat to its own response', () => {
    const metrics = new Metrics();
    metrics.recordSent(createHeartbeat(1), 100);
    metrics.recordSent(createHeartbeat(2), 150);
    metrics.recordReceived(createReply(1), 170);
    metrics.recordReceived(createReply(2), 180);
    // Only one heartbeat per peer is timed at a time, so the second one is not measured.
    expect(summarizeRoundTrips(metrics)).toEqual([1, 70]);
  });

  test('ignore the response to a later heartbeat, or to one from another term', () => {
    const metrics = new Metrics();
    metrics.recordSent(createHeartbeat(1), 0);
    metrics.recordReceived(createReply(2), 500);
    expect(summarizeRoundTrips(metrics)).toEqual([0, 0]);
    metrics.recordSent(createHeartbeat(3), 600);
    metrics.recordSent(createHeartbeat(1, 2), 700);
    metrics.recordReceived(createReply(3), 705);
    metrics.recordReceived(createReply(1, 2), 710);
    expect(summarizeRoundTrips(metrics)).toEqual([1, 10]);
  });
});

test('a leader change is counted when a new leader is known, as in etcd', () => {
  const metrics = new Metrics();
  for (const leader of [0, 1, 1, 0, 0, 2, 3, 0]) metrics.recordLeader(leader);
  expect(metrics.leaderChangeCount).toBe(3);
  metrics.recordLeader(3);
  expect(metrics.leaderChangeCount).toBe(4);
});
