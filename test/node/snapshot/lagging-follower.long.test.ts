/**
 * Checks that a follower that is far behind receives its snapshot despite faults on either side, without needless
 * resends. The tests run complete nodes in virtual time.
 */

import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import { createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { Checkpoints } from '../../../src/node/snapshot/checkpoints.ts';
import { bootstrapConfig } from '../../../src/raft/membership.ts';
import type { InFlightMessage } from '../../../src/sim/engine/in-flight-message.ts';
import { MemoryStore } from '../../../src/storage/memory-store.ts';
import { SNAPSHOT_SLICE_BYTES } from '../../../src/storage/snapshot-file.ts';
import { DIRECTORY, finishCheckpoint, newDisk } from '../../support/checkpoints.ts';
import { NodeNetwork, type NodeNetworkOptions, type TestHost } from '../../support/node-network.ts';
import { createLogCommand } from '../../support/requests.ts';
import { buildSnapshotBytes } from '../../support/snapshots.ts';

const SLICE_BYTES: number = SNAPSHOT_SLICE_BYTES;
const HEARTBEAT_MS = 50;
const SNAPSHOT_POSITION = { index: 1000, term: 1 };
const SNAPSHOT_NAME = `snapshot-${'1000'.padStart(20, '0')}.jsonl`;

/** Records the messages and events of the nodes that concern snapshots. */
class SnapshotObserver {
  /** The total size of the snapshot parts that were sent to each node, by node id. */
  readonly sentSnapshotBytes: Map<number, number> = new Map();
  readonly transferOutcomes: string[] = [];
  /** The longest time between two heartbeats from a leader to the same node. */
  longestHeartbeatGapMs = 0;
  readonly events: string[] = [];
  readonly #lastHeartbeatMsByLink: Map<string, number> = new Map();
  /** This function is called with the offset of each snapshot acknowledgement. */
  onAck: (offset: number) => void = () => undefined;

  constructor(network: NodeNetwork) {
    network.messages.addListener((message) => this.#recordMessage(network, message));
    network.afterTurn = (host) => {
      for (const { kind, text } of host.takeEvents()) this.events.push(`n${host.id} ${kind}: ${text}`);
    };
  }

  findEvents(text: string): readonly string[] {
    return this.events.filter((event) => event.includes(text));
  }

  #recordMessage(network: NodeNetwork, { from, to, envelope }: InFlightMessage): void {
    if (envelope.kind === 'snapshotPart') {
      this.sentSnapshotBytes.set(to, (this.sentSnapshotBytes.get(to) ?? 0) + envelope.bytes.length);
    } else if (envelope.kind === 'snapshotAck') {
      this.onAck(envelope.offset);
    } else if (envelope.kind === 'snapshotEnd') {
      this.transferOutcomes.push(envelope.outcome);
    } else if (envelope.kind === 'raft' && envelope.message.kind === 'heartbeat') {
      const link = `${from}-${to}-${envelope.message.term}`;
      const { nowMs } = network;
      this.longestHeartbeatGapMs = Math.max(
        this.longestHeartbeatGapMs,
        nowMs - (this.#lastHeartbeatMsByLink.get(link) ?? nowMs),
      );
      this.#lastHeartbeatMsByLink.set(link, nowMs);
    }
  }
}

/**
 * Starts a cluster in which nodes 1 and 2 have the same snapshot, and node 3 is empty. The snapshot has `keyCount`
 * keys, each with a value of `valueBytes` bytes.
 */
function startWithSnapshot(
  options: Partial<NodeNetworkOptions> & { readonly keyCount: number; readonly valueBytes: number },
): { readonly network: NodeNetwork; readonly observer: SnapshotObserver; readonly totalBytes: number } {
  const { keyCount, valueBytes, ...networkOptions } = options;
  const network = new NodeNetwork({
    nodes: 3,
    seed: 8,
    raft: { heartbeatMs: HEARTBEAT_MS },
    ...networkOptions,
  });
  const bytes = buildSnapshot(keyCount, valueBytes);
  network.recordRestore(SNAPSHOT_POSITION);
  for (const id of [1, 2]) {
    network.crash(id);
    network.host(id).fs.overwriteFile(`data/snapshots/${SNAPSHOT_NAME}`, bytes);
    network.start(id);
  }
  return { network, observer: new SnapshotObserver(network), totalBytes: bytes.length };
}

function buildSnapshot(keyCount: number, valueBytes: number): Uint8Array {
  const fs = newDisk();
  const store = new MemoryStore({ fs, directory: DIRECTORY });
  const machine = new StateMachine(store.engine);
  for (let i = 0; i < keyCount; i++) {
    const [key, value] = [`k${String(i).padStart(6, '0')}`, `${i} `.padEnd(valueBytes, 'x')];
    machine.apply(i + 1, encodeCommand(createLogCommand(createPut(key, value))));
  }
  finishCheckpoint(
    new Checkpoints(store).begin(SNAPSHOT_POSITION, bootstrapConfig([1, 2, 3]), [...machine.captureStateLines()]),
  );
  return fs.peekFile(`${DIRECTORY}/${SNAPSHOT_NAME}`);
}

/** Returns whether node 3 has installed the snapshot. */
function isInstalled(network: NodeNetwork): boolean {
  return network.host(3).isUp && network.host(3).runningNode.status().snapshotIndex >= 1000;
}

/** Returns the state of node 3's replication progress on the leader `host`, such as probe or snapshot. */
function getNode3ReplicationMode(host: TestHost): string | undefined {
  return host.runningNode.status().raft.peers.find(({ id }) => id === 3)?.mode;
}

/** Runs until at least `bytes` of the snapshot have been sent to node 3. */
function runUntilBytesSent(network: NodeNetwork, observer: SnapshotObserver, bytes: number): void {
  expect(network.runUntil(() => (observer.sentSnapshotBytes.get(3) ?? 0) >= bytes, 20_000)).toBe(true);
}

function degradeLinks(network: NodeNetwork, condition: Parameters<NodeNetwork['link']>[2]): void {
  for (const from of [1, 2, 3]) for (const to of [1, 2, 3]) network.link(from, to, condition);
}

/**
 * Checks that a snapshot of `keyCount` values of 64 KiB arrives although 10 % of the frames are lost, and that the
 * transfer delays no heartbeat.
 */
function expectTransferDespiteLosses(keyCount: number): void {
  const { network, observer, totalBytes } = startWithSnapshot({ keyCount, valueBytes: 65_536 });
  degradeLinks(network, { lossChance: 0.1 });
  expect(totalBytes).toBeGreaterThan(keyCount * 65_536);
  expect(network.runUntil(() => isInstalled(network), 120_000)).toBe(true);
  expect(observer.longestHeartbeatGapMs).toBeLessThanOrEqual(2 * HEARTBEAT_MS);
  // After a loss, the parts that were in flight are sent again. Even so, less than twice the size of the snapshot must
  // be sent.
  expect(observer.sentSnapshotBytes.get(3)).toBeLessThan(totalBytes * 2);
}

describe('a follower that is far behind', () => {
  test('receives its snapshot only once over a reliable link, and then continues with log replication', () => {
    const { network, observer, totalBytes } = startWithSnapshot({ keyCount: 300, valueBytes: 10_000 });
    const leader = network.runUntilElected();
    expect(network.runUntil(() => isInstalled(network), 20_000)).toBe(true);
    expect(network.submitAndWait(leader.id, createWriteRequest(createPut('new', '1'))).kind).toBe('done');
    network.run(network.nowMs + 3000);
    expect(observer.sentSnapshotBytes.get(3)).toBe(totalBytes);
    expect(observer.transferOutcomes).toEqual(['installed']);
    expect(getNode3ReplicationMode(leader)).toBe('replicate');
    expect(network.host(3).runningNode.inspector.stateHash === leader.runningNode.inspector.stateHash).toBe(true);
    expect(observer.findEvents('sends n3 its snapshot')).toHaveLength(1);
  });

  test('rejects a snapshot with an invalid configuration, keeps running, and accepts a valid one', () => {
    const { network, observer } = startWithSnapshot({ keyCount: 3, valueBytes: 10 });
    const leader = network.runUntilElected();
    const path = `data/snapshots/snapshot-${'1000'.padStart(20, '0')}.jsonl`;
    const config = { voters: [3, 3], outgoing: [], learners: [], promoting: [], addresses: [], addedAtIndex: [] };
    const invalidSnapshot = buildSnapshotBytes({ index: 1000, term: 1, config }, ['{"key":"k","value":"v"}']);
    for (const id of [1, 2]) network.host(id).fs.overwriteFile(path, invalidSnapshot);
    expect(network.runUntil(() => observer.transferOutcomes.includes('damaged'), 20_000)).toBe(true);
    network.run(network.nowMs + 2000);
    expect(network.host(3).runningNode.status().storage).toBe('ok');
    const rejectionText = 'n3 snapshot: rejects the snapshot from n';
    expect(observer.findEvents(rejectionText)[0]).toContain(
      ': Cannot read snapshot 1000: its configuration is invalid',
    );
    // The leader writes its next snapshot from its in-memory state, so that snapshot is valid.
    expect(network.submitAndWait(leader.id, createWriteRequest(createPut('new', '1'))).kind).toBe('done');
    expect(network.submitAndWait(leader.id, { kind: 'compact' }).kind).toBe('ok');
    expect(network.runUntil(() => isInstalled(network), 120_000)).toBe(true);
    expect(observer.transferOutcomes.at(-1)).toBe('installed');
  });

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
  test('that cannot read its snapshot sends a new one, and does not call the old one damaged', () => {
    const { network, observer } = startWithSnapshot({ keyCount: 300, valueBytes: 10_000 });
    network.isolate(3);
    const { fs } = network.runUntilElected();
    fs.intercept = ({ kind, path }) => {
      if (kind !== 'read' || !path.startsWith('data/snapshots/')) return undefined;
      fs.intercept = undefined;
      return { kind: 'error', errno: 'EIO' };
    };
    network.heal();
    expect(network.runUntil(() => isInstalled(network), 30_000)).toBe(true);
    expect(observer.findEvents('to replace an unreadable one')).toHaveLength(1);
    expect(observer.findEvents('damaged')).toEqual([]);
  });

  test('whose snapshot is damaged on disk sends none of it, reports the damage, and sends a new one', () => {
    const { network, observer } = startWithSnapshot({ keyCount: 300, valueBytes: 10_000 });
    network.isolate(3);
    const leader = network.runUntilElected();
    const path = `data/snapshots/${leader.fs.list('data/snapshots')[0] ?? ''}`;
    const file = leader.fs.open(path, 'readWrite');
    file.write(encodeUtf8('y'), 2_000_000);
    file.close();
    network.heal();
    const findReports = (): readonly string[] => observer.findEvents('to replace a damaged one: Cannot open snapshot');
    expect(network.runUntil(() => findReports().length > 0, 20_000)).toBe(true);
    expect(observer.sentSnapshotBytes.get(3)).toBeUndefined();
    expect(observer.events.join('\n')).toMatch(/checksum is [0-9a-f]{8}, expected [0-9a-f]{8}/);
    expect(network.runUntil(() => isInstalled(network), 30_000)).toBe(true);
    expect([findReports().length, network.leader?.id]).toEqual([1, leader.id]);
  });

  test('closes the file of a sent snapshot once a newer snapshot exists, so that its disk space is freed', () => {
    const { network } = startWithSnapshot({ keyCount: 3, valueBytes: 10 });
    const leader = network.runUntilElected();
    expect(network.runUntil(() => isInstalled(network), 20_000)).toBe(true);
    const { openFileCount } = leader.fs;
    expect(network.submitAndWait(leader.id, createWriteRequest(createPut('new', '1'))).kind).toBe('done');
    expect(network.submitAndWait(leader.id, { kind: 'compact' }).kind).toBe('ok');
    expect(leader.fs.openFileCount).toBe(openFileCount - 1);
  });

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
