/** Helpers for a cluster in virtual time in which one follower is so far behind that it needs a snapshot. */
import { createLogCommand } from '../support/requests.ts';
import { createPut } from '../../src/kv/operation.ts';
import { expect } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { Checkpoints } from '../../src/node/snapshot/checkpoints.ts';
import { bootstrapConfig } from '../../src/raft/membership.ts';
import { type TestHost, NodeNetwork, type NodeNetworkOptions } from '../support/node-network.ts';
import type { InFlightMessage } from '../../src/sim/engine/in-flight-message.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { SNAPSHOT_SLICE_BYTES } from '../../src/storage/snapshot-file.ts';
import { DIRECTORY, newDisk, finishCheckpoint } from '../support/checkpoints.ts';

export const SLICE_BYTES: number = SNAPSHOT_SLICE_BYTES;
const HEARTBEAT_MS = 50;
const SNAPSHOT_POSITION = { index: 1000, term: 1 };
const SNAPSHOT_NAME = `snapshot-${'1000'.padStart(20, '0')}.jsonl`;

/** Records the messages and events of the nodes that concern snapshots. */
export class SnapshotObserver {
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
export function startWithSnapshot(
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
    new Checkpoints(store).begin(SNAPSHOT_POSITION, bootstrapConfig([1, 2, 3]), machine.formatStateLines()),
  );
  return fs.peekFile(`${DIRECTORY}/${SNAPSHOT_NAME}`);
}

/** Returns whether node 3 has installed the snapshot. */
export function isInstalled(network: NodeNetwork): boolean {
  return network.host(3).isUp && network.host(3).runningNode.status().snapshotIndex >= 1000;
}

/** Returns the state of node 3's replication progress on the leader `host`, such as probe or snapshot. */
export function getNode3ReplicationMode(host: TestHost): string | undefined {
  return host.runningNode.status().raft.peers.find(({ id }) => id === 3)?.mode;
}

/** Runs until at least `bytes` of the snapshot have been sent to node 3. */
export function runUntilBytesSent(network: NodeNetwork, observer: SnapshotObserver, bytes: number): void {
  expect(network.runUntil(() => (observer.sentSnapshotBytes.get(3) ?? 0) >= bytes, 20_000)).toBe(true);
}

export function degradeLinks(network: NodeNetwork, condition: Parameters<NodeNetwork['link']>[2]): void {
  for (const from of [1, 2, 3]) for (const to of [1, 2, 3]) network.link(from, to, condition);
}

/**
 * Checks that a snapshot of `keyCount` values of 64 KiB arrives although 10 % of the frames are lost, and that the
 * transfer delays no heartbeat.
 */
export function expectTransferDespiteLosses(keyCount: number): void {
  const { network, observer, totalBytes } = startWithSnapshot({ keyCount, valueBytes: 65_536 });
  degradeLinks(network, { lossChance: 0.1 });
  expect(totalBytes).toBeGreaterThan(keyCount * 65_536);
  expect(network.runUntil(() => isInstalled(network), 120_000)).toBe(true);
  expect(observer.longestHeartbeatGapMs).toBeLessThanOrEqual(2 * HEARTBEAT_MS);
  // After a loss, the parts that were in flight are sent again. Even so, less than twice the size of the snapshot must
  // be sent.
  expect(observer.sentSnapshotBytes.get(3)).toBeLessThan(totalBytes * 2);
}
