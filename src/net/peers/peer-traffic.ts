/** Counts what a transport exchanges with each peer. */

import type { NodeId } from '../../raft/entry.ts';

/** The traffic with one peer since the node was started. */
export interface TrafficCounters {
  readonly sentBytes: number;
  readonly receivedBytes: number;
  /** The number of sends that failed because the peer was not connected or its send queue was full. */
  readonly failedSendCount: number;
}

export const NO_TRAFFIC: TrafficCounters = { sentBytes: 0, receivedBytes: 0, failedSendCount: 0 };

export class PeerTraffic {
  readonly #peers: Map<NodeId, { -readonly [K in keyof TrafficCounters]: number }> = new Map();

  /** The counters of each peer that has had any traffic. */
  get peers(): ReadonlyMap<NodeId, TrafficCounters> {
    return this.#peers;
  }

  /** @param bytes the size of the message, or 0 if it could not be sent */
  recordSent(to: NodeId, bytes: number): void {
    const peer = this.#getCounters(to);
    peer.sentBytes += bytes;
    if (bytes === 0) peer.failedSendCount += 1;
  }

  recordReceived(from: NodeId, bytes: number): void {
    this.#getCounters(from).receivedBytes += bytes;
  }

  #getCounters(id: NodeId): { -readonly [K in keyof TrafficCounters]: number } {
    const existing = this.#peers.get(id);
    if (existing !== undefined) return existing;
    const peer = { ...NO_TRAFFIC };
    this.#peers.set(id, peer);
    return peer;
  }
}
