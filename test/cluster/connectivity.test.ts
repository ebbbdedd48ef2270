/** Tests the messages that a node logs about unreachable peers. */

import { expect, test } from 'vitest';
import { ReachabilityMonitor } from '../../src/cluster/connectivity.ts';
import type { PeerReachability } from '../../src/net/peers/socket.ts';

function peer(id: number, failureReason?: string): PeerReachability {
  return { id, address: `h${id}:1`, failureReason };
}

/**
 * Feeds the monitor one update per second, starting at 0. Returns the monitor's reports, each prefixed with its time in
 * seconds.
 */
function collectReports(
  updates: readonly (readonly [peers: readonly PeerReachability[], hasLeader: boolean])[],
): readonly string[] {
  const monitor = new ReachabilityMonitor(1);
  return updates.flatMap(([peers, hasLeader], second) =>
    monitor.update(peers, hasLeader, second * 1000).map(({ node, text }) => `${second} n${node} ${text}`),
  );
}

test('ReachabilityMonitor reports when a peer becomes unreachable or reachable again, but ignores a quick restart and a removed node', () => {
  const healthyPeers = [peer(2), peer(3)];
  const peersWithOneDown = [peer(2), peer(3, 'connection refused')];
  expect(
    collectReports([
      [healthyPeers, true],
      [peersWithOneDown, true],
      [healthyPeers, true],
      [peersWithOneDown, true],
      [peersWithOneDown, true],
      [peersWithOneDown, true],
      [healthyPeers, true],
      [peersWithOneDown, true],
      [peersWithOneDown, true],
      [[peer(2)], true],
    ]),
  ).toEqual([
    '4 n3 is unreachable at h3:1: connection refused',
    '6 n3 is reachable',
    '8 n3 is unreachable at h3:1: connection refused',
  ]);
});

test('ReachabilityMonitor reports why no majority is reachable, and repeats the report every minute', () => {
  const unreachablePeers = [peer(2, 'no such host'), peer(3, 'no answer')];
  const reports = collectReports([
    ...Array.from({ length: 70 }, () => [unreachablePeers, false] as const),
    [[peer(2), peer(3)], false],
    [[peer(2), peer(3)], true],
  ]);
  const text = 'n1 cannot reach a majority: n2 at h2:1: no such host; n3 at h3:1: no answer';
  expect(reports).toEqual([`3 ${text}`, `63 ${text}`, '70 n2 is reachable', '70 n3 is reachable']);
});

test('ReachabilityMonitor does not mistake an election for a lost majority', () => {
  const peers = [peer(2, 'connection refused'), peer(3)];
  expect(
    collectReports([
      [[peer(2), peer(3)], true],
      [peers, false],
      [peers, false],
      [peers, true],
    ]),
  ).toEqual(['3 n2 is unreachable at h2:1: connection refused']);
});

test('ReachabilityMonitor does not blame a missing majority if a new store waits for its last member', () => {
  const update = [[peer(2), peer(3, 'no answer')], false] as const;
  expect(collectReports([update, update, update, update])).toEqual([
    '3 n1 cannot reach all members: n3 at h3:1: no answer',
  ]);
});
