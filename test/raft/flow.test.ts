/** Tests of flow control: the windows of messages and bytes, probing, and how quickly two diverged logs converge. */

import { describe, expect, it } from 'vitest';
import { AssertionError } from '../../src/lib/assert.ts';
import { Progress } from '../../src/raft/progress.ts';
import { RaftNetwork } from '../support/raft-network.ts';
import type { Packet } from '../support/raft-trace.ts';
import { LONG } from '../support/tags.ts';

/** The state of a leader that has not compacted its log and is in its first heartbeat round. */
const LEADER = { compactedIndex: 0, round: 1 };

const LARGE_WINDOW = { inflightMessagesMax: 100, inflightBytesMax: 1_000_000 };

function createReplicatingProgress(window: {
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
}): Progress {
  const progress = new Progress(2, 1, 0, window);
  progress.recordAck(0, LEADER, 0);
  return progress;
}

function filterAppends(packets: readonly Packet[], to: number): readonly Packet[] {
  return packets.filter((packet) => packet.to === to && packet.kind === 'message' && packet.message.kind === 'append');
}

function createNetworkWithLeader(options: ConstructorParameters<typeof RaftNetwork>[0]): RaftNetwork {
  const network = new RaftNetwork(options);
  network.step(1, { kind: 'campaign' });
  network.deliverAll();
  expect(network.leader?.id).toBe(1);
  return network;
}

describe('Progress', () => {
  it('is full at the limit of messages in flight, until an acknowledgement frees them', () => {
    const progress = createReplicatingProgress({ inflightMessagesMax: 3, inflightBytesMax: 1_000 });
    for (const lastIndex of [2, 5, 9]) progress.recordSent(lastIndex, 1, 0);
    expect([progress.isFull, progress.next]).toEqual([true, 10]);
    progress.recordAck(4, LEADER, 0);
    expect(progress.isFull).toBe(false);
    progress.recordSent(10, 1, 0);
    expect(progress.isFull).toBe(true);
    progress.recordAck(10, LEADER, 0);
    expect(progress.hasInflight).toBe(false);
  });

  it('is full at the limit of bytes in flight, which one message may exceed', () => {
    const progress = createReplicatingProgress({ inflightMessagesMax: 100, inflightBytesMax: 50 });
    progress.recordSent(1, 49, 0);
    expect(progress.isFull).toBe(false);
    progress.recordSent(2, 500, 0);
    expect(progress.isFull).toBe(true);
    progress.recordAck(1, LEADER, 0);
    expect(progress.isFull).toBe(true);
    progress.recordAck(2, LEADER, 0);
    expect(progress.isFull).toBe(false);
  });

  it('reports whether an acknowledgement advances the match index, and continues to replicate after that index', () => {
    const progress = new Progress(2, 8, 0, LARGE_WINDOW);
    expect(progress.recordAck(3, LEADER, 0)).toBe(true);
    expect(progress.view).toEqual({ id: 2, mode: 'replicate', match: 3, next: 4 });
    expect(progress.recordAck(3, LEADER, 0)).toBe(false);
  });

  it('never probes at an acknowledged entry, and forgets the messages in flight when it enters probe mode', () => {
    const progress = createReplicatingProgress(LARGE_WINDOW);
    progress.recordAck(5, LEADER, 0);
    progress.recordSent(9, 10, 0);
    progress.probeFrom(2, 0);
    expect(progress.view).toEqual({ id: 2, mode: 'probe', match: 5, next: 6 });
    expect(progress.hasInflight).toBe(false);
  });

  it("stays in snapshot mode until the follower reaches the leader's last compacted index", () => {
    const progress = createReplicatingProgress(LARGE_WINDOW);
    progress.recordAck(2, LEADER, 0);
    progress.awaitSnapshot(0);
    expect(progress.recordAck(4, { compactedIndex: 5, round: 1 }, 0)).toBe(true);
    expect(progress.view).toMatchObject({ mode: 'snapshot', match: 4 });
    progress.recordAck(5, { compactedIndex: 5, round: 1 }, 0);
    expect(progress.view).toMatchObject({ mode: 'replicate', next: 6 });
  });

  it('recordSent() fails an assertion outside replicate mode', () => {
    expect(() => new Progress(2, 1, 0, LARGE_WINDOW).recordSent(1, 1, 0)).toThrow(AssertionError);
  });
});

describe('replication', () => {
  it('limits the number of appends in flight to the window', () => {
    const network = createNetworkWithLeader({ nodes: 3, seed: 1, settings: { inflightMessagesMax: 4 } });
    for (let i = 0; i < 20; i++) network.propose(1, `x${i}`);
    expect(filterAppends(network.messages.heldMessages, 2)).toHaveLength(4);
    network.deliverAll();
    expect(network.node(2).memoryLog.lastIndex).toBe(21);
  });

  it('limits the bytes in flight to the window', () => {
    const network = createNetworkWithLeader({ nodes: 3, seed: 1, settings: { inflightBytesMax: 115 } });
    for (let i = 10; i < 30; i++) network.propose(1, `x${i}`);
    // Each entry has 28 bytes, so the fifth exceeds the window of 115 bytes and is the last to be sent.
    expect(filterAppends(network.messages.heldMessages, 2)).toHaveLength(5);
    network.deliverAll();
    expect(network.node(2).memoryLog.lastIndex).toBe(21);
  });

  it('splits a long log into appends of bounded size', () => {
    const network = createNetworkWithLeader({ nodes: 3, seed: 1, settings: { appendBytesMax: 115 } });
    // Each entry has 28 bytes, so four entries fit into an append of 115 bytes.
    network.propose(1, ...Array.from({ length: 40 }, (_, i) => `x${i + 10}`));
    const appends = filterAppends(network.messages.heldMessages, 2);
    expect(appends).toHaveLength(10);
    for (const packet of appends) {
      if (packet.kind !== 'message' || packet.message.kind !== 'append') continue;
      expect(packet.message.entries.length).toBe(4);
    }
    network.deliverAll();
    expect(network.node(2).memoryLog.lastIndex).toBe(41);
  });

  it('probes a silent follower once per heartbeat, without resending the entries', () => {
    const network = createNetworkWithLeader({ nodes: 3, seed: 1 });
    let sentPackets: Packet[] = [];
    network.messages.startDropping((packet) => {
      if (packet.to === 3) sentPackets.push(packet);
      return packet.to === 3;
    });
    network.propose(1, 'x');
    network.step(1, { kind: 'unreachable', peer: 3 });
    sentPackets = [];
    network.advance(500, () => network.deliverAll());
    const probes = filterAppends(sentPackets, 3);
    // The leader sends a heartbeat every 50 ms.
    expect(probes).toHaveLength(10);
    expect(
      probes.every(
        (packet) =>
          packet.kind === 'message' && packet.message.kind === 'append' && packet.message.entries.length === 0,
      ),
    ).toBe(true);
  });
});

/** Returns the terms of 20,000 consecutive entries that all belong to `term`. */
function repeatTerm(term: number): readonly number[] {
  return Array.from({ length: 20_000 }, () => term);
}

describe('replication', LONG, () => {
  it('reconciles two diverged logs of 40,000 entries in a few messages if the entries belong to only a few terms', () => {
    const leaderTerms = [1, ...repeatTerm(2), ...repeatTerm(6)];
    const followerTerms = [1, ...repeatTerm(3), ...repeatTerm(5)];
    let rejectionCount = 0;
    let appendCount = 0;
    const network = new RaftNetwork({
      nodes: 2,
      seed: 1,
      disks: new Map([
        [1, { entryTerms: leaderTerms }],
        [2, { entryTerms: followerTerms }],
      ]),
      onTrace: (_, { event, packet }) => {
        if (event?.kind === 'reject') rejectionCount += 1;
        if (packet?.to === 2 && packet.kind === 'message' && packet.message.kind === 'append') appendCount++;
      },
    });
    network.step(1, { kind: 'campaign' });
    network.deliverAll();
    expect(network.leader?.id).toBe(1);
    expect(network.node(2).memoryLog.lastHash).toBe(network.node(1).memoryLog.lastHash);
    expect(rejectionCount).toBeLessThanOrEqual(4);
    // The limit allows for the probes, and for 40,001 entries of about 30 bytes in appends of 1 MiB.
    expect(appendCount).toBeLessThanOrEqual(8);
  });
});
