/** Tests the metrics of a node. */
import { describe, expect, test } from 'vitest';
import { Figures } from '../../src/node/metrics.ts';
import type { Message } from '../../src/raft/messages.ts';

const heartbeat = (round: number, term = 1): Message => ({
  kind: 'heartbeat',
  from: 1,
  to: 2,
  term,
  commit: 0,
  round,
});
const reply = (round: number, term = 1): Message => ({ kind: 'heartbeatReply', from: 2, to: 1, term, round });

/** Returns the number of round trips to node 2, and their sum in milliseconds. */
function tripsIn(figures: Figures): readonly [count: number, ms: number] {
  const trips = figures.roundTrips.get(2);
  const count = trips?.counts.reduce((sum, each) => sum + each, 0) ?? 0;
  return [count, Math.round((trips?.seconds ?? 0) * 1000)];
}

describe('round trips', () => {
  test('are measured from a heartbeat to its own response', () => {
    const figures = new Figures();
    figures.sent(heartbeat(1), 100);
    figures.sent(heartbeat(2), 150);
    figures.received(reply(1), 170);
    figures.received(reply(2), 180);
    expect(tripsIn(figures)).toEqual([1, 70]);
  });

  test('ignore the response to a later heartbeat, or to one from another term', () => {
    const figures = new Figures();
    figures.sent(heartbeat(1), 0);
    figures.received(reply(2), 500);
    expect(tripsIn(figures)).toEqual([0, 0]);
    figures.sent(heartbeat(3), 600);
    figures.sent(heartbeat(1, 2), 700);
    figures.received(reply(3), 705);
    figures.received(reply(1, 2), 710);
    expect(tripsIn(figures)).toEqual([1, 10]);
  });
});

test('a leader change is counted when a new leader is known, as in etcd', () => {
  const figures = new Figures();
  for (const leader of [0, 1, 1, 0, 0, 2, 3, 0]) figures.follow(leader);
  expect(figures.leaderChanges).toBe(3);
  figures.follow(3);
  expect(figures.leaderChanges).toBe(4);
});
