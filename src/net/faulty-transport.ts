/**
 * Applies the faults of a {@link LinkTable} to any transport, so that they have the same effect on MessagePorts and on sockets.
 * Faults act on the envelopes of one `send` together, and leave the connection below them open.
 */
import type { Random } from '../lib/random.ts';
import type { NodeId } from '../raft/entry.ts';
import { ENVELOPES } from './codec.ts';
import type { LinkTable } from './faults.ts';
import { type TrafficCounters, NO_TRAFFIC } from './peer-traffic.ts';
import type { Envelope, Transport } from './protocol.ts';

/** The limit of frames that are delayed at once. Further frames are lost, as in a full router. */
const DELAYED_FRAMES_MAX = 4096;

export interface FaultyTransportOptions {
  readonly self: NodeId;
  /** The transport that carries the frames that are not lost. */
  readonly inner: Transport;
  readonly links: LinkTable;
  readonly random: Random;
  /** The thread's timer. */
  readonly setTimer: (delayMs: number, run: () => void) => void;
}

export class FaultyTransport implements Transport {
  readonly #options: FaultyTransportOptions;
  /** For each peer that has ever connected: the number of its connections, and of the frames to it that a fault has dropped. */
  readonly #peers: Map<NodeId, { connectionCount: number; droppedCount: number }> = new Map();
  #delayedCount = 0;

  constructor(options: FaultyTransportOptions) {
    this.#options = options;
  }

  /** The traffic of the inner transport. A frame that a fault has dropped counts as a failure to send. */
  get traffic(): ReadonlyMap<NodeId, TrafficCounters> {
    const traffic = new Map(this.#options.inner.traffic);
    for (const [id, { droppedCount }] of this.#peers) {
      const counters = traffic.get(id) ?? NO_TRAFFIC;
      traffic.set(id, { ...counters, failedCount: counters.failedCount + droppedCount });
    }
    return traffic;
  }

  /** Reports a new connection to a peer. The frames that are still delayed are lost, since the peer may have restarted. */
  connected(id: NodeId): void {
    const peer = this.#peers.get(id) ?? { connectionCount: 0, droppedCount: 0 };
    peer.connectionCount += 1;
    this.#peers.set(id, peer);
  }

  /** Whether a frame that arrives now is delivered. A cut also stops the frames that are in flight. */
  canReceive(from: NodeId): boolean {
    return !this.#options.links.isBlocked(from, this.#options.self);
  }

  send(to: NodeId, envelopes: readonly Envelope[]): void {
    const { self, inner, links, random, setTimer } = this.#options;
    const peer = this.#peers.get(to);
    // A client can add a member with any id. Such a member never connects, and the table may have no link to it.
    const delayMs = peer === undefined ? 0 : links.sampleDelayMs(self, to, random);
    if (peer === undefined || delayMs === 0) return inner.send(to, envelopes);
    if (delayMs === Infinity || this.#delayedCount >= DELAYED_FRAMES_MAX) {
      peer.droppedCount += 1;
      return;
    }
    // This is a copy, because the caller may change the envelopes after the call.
    const frame = ENVELOPES.encode(envelopes);
    const { connectionCount } = peer;
    this.#delayedCount += 1;
    setTimer(delayMs, () => {
      this.#delayedCount -= 1;
      if (peer.connectionCount === connectionCount && !links.isBlocked(self, to))
        inner.send(to, ENVELOPES.decode(frame));
    });
  }
}
