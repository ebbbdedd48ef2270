/** Helpers for a cluster in virtual time in which one follower is so far behind that it needs a snapshot. */
import { createLogCommand } from '../support/requests.ts';
import { createPut } from '../../src/kv/operation.ts';
import { expect } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { Checkpoints } from '../../src/node/snapshot/checkpoints.ts';
import { bootstrapConfig } from '../../src/raft/membership.ts';
import { type TestNode, NodeNetwork, type NodeNetworkOptions } from '../support/node-network.ts';
import type { InFlightMessage } from '../../src/sim/engine/in-flight-message.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { SNAPSHOT_SLICE_BYTES } from '../../src/storage/snapshot-file.ts';
import { DIRECTORY, newDisk, finishCheckpoint } from '../support/checkpoints.ts';

export const SLICE: number = SNAPSHOT_SLICE_BYTES;
const HEARTBEAT_MS = 50;
const POSITION = { index: 1000, term: 1 };
const SNAPSHOT_NAME = `snapshot-${'1000'.padStart(20, '0')}.jsonl`;

/** Records the messages and events of the nodes that concern snapshots. */
export class SnapshotObserver {
  /** The bytes of snapshot parts that were sent to each node. */
  readonly partBytes: Map<number, number> = new Map();
  readonly ends: string[] = [];
  /** The longest time between two heartbeats from a leader to the same node. */
  longestGapMs = 0;
  readonly events: string[] = [];
  readonly #heartbeats: Map<string, number> = new Map();
  /** Is called with the offset of each snapshot acknowledgement. */
  onAck: (offset: number) => void = () => undefined;

  constructor(network: NodeNetwork) {
    network.messages.watch((message) => this.#see(network, message));
    network.afterTurn = (host) => {
      for (const { kind, text } of host.takeEvents()) this.events.push(`n${host.id} ${kind}: ${text}`);
    };
  }

  eventsWith(text: string): readonly string[] {
    return this.events.filter((event) => event.includes(text));
  }

  #see(network: NodeNetwork, { from, to, envelope }: InFlightMessage): void {
    if (envelope.kind === 'snapshotPart') {
      this.partBytes.set(to, (this.partBytes.get(to) ?? 0) + envelope.bytes.length);
    } else if (envelope.kind === 'snapshotAck') this.onAck(envelope.offset);
    else if (envelope.kind === 'snapshotEnd') this.ends.push(envelope.outcome);
    else if (envelope.kind === 'raft' && envelope.message.kind === 'heartbeat') {
      const link = `${from}-${to}-${envelope.message.term}`;
      const { nowMs } = network;
      this.longestGapMs = Math.max(this.longestGapMs, nowMs - (this.#heartbeats.get(link) ?? nowMs));
      this.#heartbeats.set(link, nowMs);
    }
  }
}

/** Nodes 1 and 2 start with the same snapshot of `rows` keys of `rowBytes` each. Node 3 is new, and starts empty. */
export function startWithSnapshot(
  options: Partial<NodeNetworkOptions> & { readonly rows: number; readonly rowBytes: number },
): { readonly network: NodeNetwork; readonly watch: SnapshotObserver; readonly totalBytes: number } {
  const { rows, rowBytes, ...rest } = options;
  const network = new NodeNetwork({ nodes: 3, seed: 8, raft: { heartbeatMs: HEARTBEAT_MS }, ...rest });
  const bytes = buildSnapshot(rows, rowBytes);
  network.restored(POSITION);
  for (const id of [1, 2]) {
    network.crash(id);
    network.host(id).fs.overwriteFile(`data/snapshots/${SNAPSHOT_NAME}`, bytes);
    network.start(id);
  }
  return { network, watch: new SnapshotObserver(network), totalBytes: bytes.length };
}

function buildSnapshot(rows: number, rowBytes: number): Uint8Array {
  const fs = newDisk();
  const store = new MemoryStore({ fs, directory: DIRECTORY });
  const machine = new StateMachine(store.engine);
  for (let i = 0; i < rows; i++) {
    const [key, value] = [`k${String(i).padStart(6, '0')}`, `${i} `.padEnd(rowBytes, 'x')];
    machine.apply(i + 1, encodeCommand(createLogCommand(createPut(key, value))));
  }
  finishCheckpoint(
    new Checkpoints(store).begin(POSITION, bootstrapConfig([1, 2, 3]), machine.formatStateLines()),
  );
  return fs.peekFile(`${DIRECTORY}/${SNAPSHOT_NAME}`);
}

export function isInstalled(network: NodeNetwork): boolean {
  return network.host(3).isUp && network.host(3).running.status().snapshotIndex >= 1000;
}

export function getThirdNodeMode(host: TestNode): string | undefined {
  return host.running.status().raft.peers.find(({ id }) => id === 3)?.mode;
}

/** Runs until part of the snapshot has been sent. */
export function runUntilParts(network: NodeNetwork, watch: SnapshotObserver, bytes: number): void {
  expect(network.runUntil(() => (watch.partBytes.get(3) ?? 0) >= bytes, 20_000)).toBe(true);
}

export function degradeLinks(network: NodeNetwork, condition: Parameters<NodeNetwork['link']>[2]): void {
  for (const from of [1, 2, 3]) for (const to of [1, 2, 3]) network.link(from, to, condition);
}

/** Checks that a snapshot of `rows` values of 64 KiB arrives although every tenth frame is lost, and delays no heartbeat. */
export function expectTransferDespiteLosses(rows: number): void {
  const { network, watch, totalBytes } = startWithSnapshot({ rows, rowBytes: 65_536 });
  degradeLinks(network, { lossChance: 0.1 });
  expect(totalBytes).toBeGreaterThan(rows * 65_536);
  expect(network.runUntil(() => isInstalled(network), 120_000)).toBe(true);
  expect(watch.longestGapMs).toBeLessThanOrEqual(2 * HEARTBEAT_MS);
  // The parts that were in flight after a lost part are sent again.
  expect(watch.partBytes.get(3)).toBeLessThan(totalBytes * 2);
}
