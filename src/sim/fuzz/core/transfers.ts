/** Transfers snapshots between simulated nodes, and stores the received snapshots until a write installs them. */

import { defined } from '../../../lib/assert.ts';
import type { LogIndex } from '../../../raft/entry.ts';
import type { Input, Write } from '../../../raft/messages.ts';
import type { CoreNetwork } from './links.ts';
import type { ModelSnapshot } from './model-log.ts';
import type { CorePlan } from './plan.ts';
import type { Replica } from './replica.ts';
import type { Timeline } from './timeline.ts';

/**
 * Passes an input to a node's core after a delay, or in the next turn if the delay is 0. The input is lost if the node
 * crashes first.
 */
type EnqueueInput = (node: Replica, input: Input, delayMs: number) => void;

export class SnapshotTransfers {
  readonly #plan: CorePlan;
  readonly #network: CoreNetwork;
  readonly #time: Timeline;
  readonly #enqueueInput: EnqueueInput;
  /** The received snapshots, by last index. One per index is enough, because snapshots contain only committed state. */
  readonly #receivedSnapshots: Map<LogIndex, ModelSnapshot> = new Map();

  constructor(plan: CorePlan, network: CoreNetwork, time: Timeline, enqueueInput: EnqueueInput) {
    this.#plan = plan;
    this.#network = network;
    this.#time = time;
    this.#enqueueInput = enqueueInput;
  }

  storeReceived(snapshot: ModelSnapshot): void {
    this.#receivedSnapshots.set(snapshot.position.index, snapshot);
  }

  /** Returns the snapshot that a write installs, if any. */
  findInstalledSnapshot(write: Write): ModelSnapshot | undefined {
    if (write.snapshot === undefined) return undefined;
    const { position } = write.snapshot;
    return defined(this.#receivedSnapshots.get(position.index), 'a snapshot that arrived');
  }

  /** Sends the newest snapshot of `node` to `peer`, and reports the result to the sender's core. */
  send(node: Replica, peer: Replica): void {
    const { snapshotTransferMsMax, snapshotTransferFailureChance } = this.#plan;
    const link = this.#network.link(node.id, peer.id);
    const { term, bootId } = node;
    const { snapshot } = node.disk;
    const { position, config } = snapshot;
    const { disk } = peer;

    const delayMs = link.pickLatencyMs() + snapshotTransferMsMax * link.random.fraction();
    const isLost = link.cutCount > 0 || link.random.chance(Math.max(snapshotTransferFailureChance, link.lossChance));
    const deliver = (): boolean => {
      if (peer.raft === undefined || peer.disk !== disk) return false;
      this.storeReceived(snapshot);
      this.#enqueueInput(peer, { kind: 'snapshotArrived', snapshot: { from: node.id, term, position, config } }, 0);
      return true;
    };

    this.#time.schedule(delayMs, () => {
      const ok = !isLost && deliver();
      if (node.bootId === bootId) {
        this.#enqueueInput(node, { kind: 'snapshotSent', peer: peer.id, ok }, link.pickLatencyMs());
      }
    });
    if (!isLost && link.random.chance(link.duplicationChance)) {
      this.#time.schedule(delayMs * (1 + 10 * link.random.fraction()), deliver);
    }
  }
}
