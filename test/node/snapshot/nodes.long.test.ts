/**
 * Tests snapshot transfers under faults, and with snapshots that are several times larger than the flow-control
 * windows.
 */
import { describe, expect, test } from 'vitest';
import {
  expectTransferDespiteLosses,
  degradeLinks,
  isInstalled,
  runUntilBytesSent,
  startWithSnapshot,
  SLICE_BYTES,
  getNode3ReplicationMode,
} from '../lagging-follower.ts';
import { createPut } from '../../../src/kv/operation.ts';
import { Random } from '../../../src/lib/random.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';

describe('a follower that is far behind', () => {
  test('receives 64 MiB over links that lose a tenth of the frames, without delaying a heartbeat', () => {
    expectTransferDespiteLosses(1024);
  });

  test('resumes the transfer after a crash, and after a power cut', () => {
    for (const isPowerCut of [false, true]) {
      const { network, observer, totalBytes } = startWithSnapshot({ keyCount: 4400, valueBytes: 10_000 });
      degradeLinks(network, { jitterMs: 20 });
      runUntilBytesSent(network, observer, 36_000_000);
      if (isPowerCut) network.cutPower(3);
      else network.crash(3);
      network.run(network.nowMs + 200);
      network.start(3);
      expect(network.runUntil(() => isInstalled(network), 60_000)).toBe(true);
      // Up to 24 MiB may not have been durable, and 16 MiB were in flight. A power cut may also lose the file's
      // directory entry.
      const resentBytesMax = isPowerCut ? totalBytes : 40.5 * 1024 * 1024;
      expect(observer.sentSnapshotBytes.get(3)).toBeLessThan(totalBytes + resentBytesMax);
    }
  });

  test('receives 8 MiB over links that lose a tenth of the frames, without delaying a heartbeat', () => {
    expectTransferDespiteLosses(128);
  });

  test.each([1, 2, 3, 4])(
    'receives its snapshot over links that lose, duplicate and reorder frames: seed %i',
    (seed) => {
      const { network } = startWithSnapshot({ keyCount: 60, valueBytes: 30_000, seed });
      degradeLinks(network, { lossChance: 0.1, duplicateChance: 0.2, reorderChance: 1, jitterMs: 5 });
      expect(network.runUntil(() => isInstalled(network), 60_000)).toBe(true);
      network.heal();
      network.run(network.nowMs + 3000);
      expect(network.host(3).runningNode.inspector.stateHash === network.host(1).runningNode.inspector.stateHash).toBe(
        true,
      );
    },
  );

  test('starts no election while snapshot parts arrive, even if no heartbeat gets through', () => {
    const { network, observer } = startWithSnapshot({ keyCount: 900, valueBytes: 10_000 });
    const leader = network.runUntilElected();
    network.messages.startDropping(({ to, envelope }) => to === 3 && envelope.kind === 'raft');
    network.link(leader.id, 3, { jitterMs: 150 });
    network.link(3, leader.id, { jitterMs: 150 });
    const startMs = network.nowMs;
    expect(network.runUntil(() => observer.transferOutcomes.includes('installed'), 20_000)).toBe(true);
    expect(network.nowMs - startMs).toBeGreaterThan(1000);
    expect(observer.findEvents('n3 role: ')).toEqual([]);
    expect(network.leader?.id).toBe(leader.id);
  });

  test('has its transfer aborted while it is down, and restarted when it returns', () => {
    const { network, observer } = startWithSnapshot({ keyCount: 300, valueBytes: 10_000 });
    const leader = network.runUntilElected();
    runUntilBytesSent(network, observer, 1_000_000);
    network.crash(3);
    network.run(network.nowMs + 25_000);
    const abortCount = observer.findEvents('gives up sending n3').length;
    expect(abortCount).toBeGreaterThanOrEqual(1);
    expect(abortCount).toBeLessThanOrEqual(3);
    expect(leader.runningNode.status().raft.role).toBe('leader');
    network.start(3);
    expect(network.runUntil(() => isInstalled(network), 5000)).toBe(true);
    network.run(network.nowMs + 1000);
    expect(getNode3ReplicationMode(leader)).toBe('replicate');
  });

  test('is not sent the whole snapshot again if the transfer is so slow that the core times out and probes again', () => {
    const { network, observer, totalBytes } = startWithSnapshot({
      keyCount: 400,
      valueBytes: 10_000,
      raft: { electionMs: 100, heartbeatMs: 20 },
    });
    network.runUntilElected();
    degradeLinks(network, { lossChance: 0.4 });
    expect(network.runUntil(() => isInstalled(network), 300_000)).toBe(true);
    // The core gives up on a snapshot after 40 election timeouts of 100 ms. The transfer has taken more than twice as
    // long.
    expect(network.nowMs).toBeGreaterThan(2 * 40 * 100);
    expect(observer.sentSnapshotBytes.get(3)).toBeLessThan(totalBytes * 4);
  });

  test('is not sent any part again while it installs the snapshot, however long that takes', () => {
    const { network, observer, totalBytes } = startWithSnapshot({ keyCount: 300, valueBytes: 10_000 });
    const leader = network.runUntilElected();
    observer.onAck = (offset) => {
      if (offset === totalBytes && network.nowMs < 5000) network.freeze(3, 8000);
    };
    expect(network.runUntil(() => isInstalled(network), 20_000)).toBe(true);
    network.run(network.nowMs + 2000);
    expect(observer.sentSnapshotBytes.get(3)).toBe(totalBytes);
    expect(getNode3ReplicationMode(leader)).toBe('replicate');
  });

  test('resumes the transfer with the next leader, whose snapshot has the same bytes', () => {
    const { network, observer, totalBytes } = startWithSnapshot({ keyCount: 800, valueBytes: 10_000 });
    degradeLinks(network, { jitterMs: 20 });
    const oldLeader = network.runUntilElected();
    runUntilBytesSent(network, observer, 6_000_000);
    network.crash(oldLeader.id);
    const bytesBeforeCrash = observer.sentSnapshotBytes.get(3) ?? 0;
    expect(network.runUntil(() => isInstalled(network), 60_000)).toBe(true);
    expect(network.leader?.id).not.toBe(oldLeader.id);
    // The new leader resends at most the 16 parts that were in flight.
    expect((observer.sentSnapshotBytes.get(3) ?? 0) - bytesBeforeCrash).toBeLessThan(
      totalBytes - bytesBeforeCrash + 16 * SLICE_BYTES,
    );
  });

  test('receives its snapshot even if the leader loses and regains leadership meanwhile', () => {
    const { network, observer } = startWithSnapshot({ keyCount: 800, valueBytes: 10_000 });
    const random = new Random('leaders');
    network.runUntilElected();
    runUntilBytesSent(network, observer, 500_000);
    for (let i = 0; i < 6; i++) {
      const id = network.leader?.id ?? 1;
      network.isolate(id);
      network.run(network.nowMs + random.int(100, 900));
      network.heal();
      network.run(network.nowMs + random.int(1, 400));
    }
    expect(network.runUntil(() => isInstalled(network), 60_000)).toBe(true);
    const hasCaughtUp = (): boolean => {
      const { leader } = network;
      return leader?.id === 3 || (leader !== undefined && getNode3ReplicationMode(leader) === 'replicate');
    };
    expect(network.runUntil(hasCaughtUp, 20_000)).toBe(true);
  });
});

/** These options save a snapshot every hundred entries, and keep hardly any log. */
const MANY_SNAPSHOTS = {
  keyCount: 40,
  valueBytes: 30_000,
  snapshotEntries: 100,
  trailingEntries: 5,
  historyRevisions: 100,
};

describe('a leader', () => {
  test('keeps the log that a follower needs after its snapshot, although many more snapshots are saved', () => {
    const { network, observer } = startWithSnapshot(MANY_SNAPSHOTS);
    const leader = network.runUntilElected();
    network.link(leader.id, 3, { jitterMs: 50 });
    network.link(3, leader.id, { jitterMs: 50 });
    for (let i = 0; i < 500 && leader.runningNode.status().raft.role === 'leader'; i++) {
      network.submit(leader.id, createWriteRequest(createPut(`w${i % 7}`, `${i}`)));
      network.run(network.nowMs + 4);
    }
    network.run(network.nowMs + 5000);
    expect(observer.findEvents(`n${leader.id} snapshot: saves a snapshot`).length).toBeGreaterThan(3);
    expect(observer.findEvents('sends n3 its snapshot')).toHaveLength(1);
    expect(network.host(3).runningNode.inspector.stateHash === leader.runningNode.inspector.stateHash).toBe(true);
    // Once the follower has caught up, the log is compacted again.
    network.link(leader.id, 3, { jitterMs: 1 });
    network.link(3, leader.id, { jitterMs: 1 });
    for (let i = 0; i < 250; i++) network.submitAndWait(leader.id, createWriteRequest(createPut(`z${i % 7}`, `z${i}`)));
    const { first, last } = leader.runningNode.status().raft;
    // The log has at most one snapshot interval of 100 entries, the 5 trailing entries, and a few more.
    expect(last.index - first).toBeLessThan(115);
  });

  test('keeps the log for a follower that has installed a snapshot, even if its confirmation is lost', () => {
    const { network, observer } = startWithSnapshot(MANY_SNAPSHOTS);
    const leader = network.runUntilElected();
    const confirmationTimesMs: number[] = [];
    network.messages.startDropping(({ envelope }) => {
      if (envelope.kind === 'snapshotEnd') confirmationTimesMs.push(network.nowMs);
      return envelope.kind === 'snapshotEnd';
    });
    let writeCount = 0;
    const write = (count: number): void => {
      for (const end = writeCount + count; writeCount < end; writeCount++) {
        const key = `w${writeCount % 7}`;
        network.submit(leader.id, createWriteRequest(createPut(key, `${writeCount}`)));
        network.run(network.nowMs + 4);
      }
    };
    while (confirmationTimesMs.length === 0) write(1);
    for (const [from, to] of [
      [leader.id, 3],
      [3, leader.id],
    ] as const) {
      network.link(from, to, { jitterMs: 200, lossChance: 0.2 });
    }
    write(400);
    network.run(network.nowMs + 5000);
    expect(observer.findEvents(`n${leader.id} snapshot: saves a snapshot`).length).toBeGreaterThan(3);
    expect(observer.findEvents('sends n3 its snapshot')).toHaveLength(1);
    expect(network.host(3).runningNode.inspector.stateHash === leader.runningNode.inspector.stateHash).toBe(true);
  });
});
