/**
 * Checks that each watch receives exactly the changes in its range, in order, even if its client is slow or nodes fail.
 */
import { createLogCommand } from '../../support/requests.ts';
import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import { type HistoryPosition, type Operation, createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import type { Watch, WatchEvent } from '../../../src/net/protocol.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { createWatches, putMany, startCluster, watchAt } from './watch-fixture.ts';

test('a watch resumes in the middle of a revision that is too large for one event, and then receives all later changes', () => {
  const machine = new StateMachine(new MemoryEngine());
  const apply = (operation: Operation): void =>
    void machine.apply(machine.appliedIndex + 1, encodeCommand(createLogCommand(operation)));
  const watches = createWatches(machine);
  const keys = Array.from({ length: 100 }, (_, i) => `k${String(i).padStart(2, '0')}`);
  const success = keys.map((key) => createPut(key, 'v'.repeat(100_000)));
  apply({ kind: 'txn', compares: [], success, failure: [] });
  const received: string[] = [];
  let position: HistoryPosition = { after: 0 };
  const openWatch = (): Watch => {
    const request = { range: { start: '', end: undefined }, ...position, prevKv: false };
    const onEvent = (event: WatchEvent): void => {
      if (event.kind !== 'changes') return;
      received.push(...event.changes.map(({ key }) => key));
      position = { after: event.revision, skip: event.skip ?? 0 };
    };
    return watches.open(request, onEvent, () =>
      expect.fail('The start revision is already applied, so the watch needs no read'),
    );
  };
  openWatch();
  while (received.length === 0) watches.advance(0);
  expect(received.length).toBeLessThan(100);
  const resumedWatch = openWatch();
  for (let turn = 0; turn < 100; turn++) {
    watches.advance(0);
    resumedWatch.requestMore();
  }
  for (const key of ['x', 'y', 'z']) apply(createPut(key, 'v'));
  watches.advance(0);
  expect(received).toEqual([...keys, 'x', 'y', 'z']);
});

describe('a watch at a node', () => {
  test('receives every change when the node falls behind and catches up from a snapshot', () => {
    const { network, leader } = startCluster({ snapshotEntries: 50, trailingEntries: 5 });
    const follower = (leader % 3) + 1;
    const client = watchAt(network, follower);
    const expected = [...putMany(network, leader, 'w/a', 10)];
    expect(network.runUntil(() => client.values.length === 10, 1000)).toBe(true);
    network.isolate(follower);
    expected.push(...putMany(network, leader, 'w/b', 100));
    network.heal();
    expected.push(...putMany(network, leader, 'w/c', 10));
    expect(network.runUntil(() => client.values.length >= expected.length, 1000)).toBe(true);
    expect(client).toMatchObject({ values: expected, visitedNodes: [follower] });
    expect(network.host(follower).runningNode.status().snapshotIndex).toBeGreaterThan(50);
  });

  test.each(['is cut off', 'has a full disk'])('ends promptly if the node %s, and resumes on another node', (fault) => {
    const { network, leader } = startCluster();
    const follower = (leader % 3) + 1;
    const client = watchAt(network, follower);
    const { fs } = network.host(follower);
    if (fault === 'is cut off') network.isolate(follower);
    else fs.capacityBytes = fs.usedBytes;
    const expected = [...putMany(network, leader, 'w/a', 10)];
    expect(network.runUntil(() => client.visitedNodes.length > 1, 3000)).toBe(true);
    expected.push(...putMany(network, leader, 'w/b', 10));
    expect(network.runUntil(() => client.values.length >= expected.length, 1000)).toBe(true);
    expect(client).toMatchObject({ values: expected, visitedNodes: [follower, (follower % 3) + 1] });
  });
});
