/** Reports when a peer becomes unreachable or reachable again, and explains why a node cannot reach a majority. */

import type { PeerReachability } from '../net/peers/socket.ts';
import { majority } from '../raft/quorum.ts';

/** A peer is reported only after it has been unreachable for this long. */
const REPORT_AFTER_MS = 1000;
/** If a majority is reachable, an election ends within this time. */
const ELECTION_DURATION_MS_MAX = 3000;
const NO_MAJORITY_REPORT_INTERVAL_MS = 60_000;

interface ReachabilityEvent {
  readonly node: number;
  readonly text: string;
}

/** Describes each unreachable peer in one sentence. */
export function describeUnreachablePeers(peers: readonly PeerReachability[]): readonly string[] {
  return peers
    .filter(({ failureReason }) => failureReason !== undefined)
    .map(({ id, address, failureReason }) => `It cannot reach n${id} at ${address}: ${failureReason}`);
}

export class ReachabilityMonitor {
  readonly #ownId: number;
  /** The time since which each unreachable peer has been unreachable. */
  readonly #unreachableSinceMs: Map<number, number> = new Map();
  /** The unreachable peers that have been reported. */
  readonly #reportedPeers: Set<number> = new Set();
  #leaderlessSinceMs: number | undefined;
  #noMajorityReportedMs = -Infinity;

  constructor(ownId: number) {
    this.#ownId = ownId;
  }

  /** Records the current reachability of the peers, and returns the changes to report at `nowMs`. */
  update(peers: readonly PeerReachability[], hasLeader: boolean, nowMs: number): readonly ReachabilityEvent[] {
    const unreachable = peers.filter(({ failureReason }) => failureReason !== undefined);
    const reconnectEvents = this.#trackUnreachable(unreachable, nowMs).filter(({ node }) =>
      peers.some(({ id }) => id === node),
    );
    if (!hasLeader) return [...reconnectEvents, ...this.#reportNoLeader(unreachable, peers.length + 1, nowMs)];

    this.#leaderlessSinceMs = undefined;
    this.#noMajorityReportedMs = -Infinity;

    const isLost = (id: number): boolean => nowMs - (this.#unreachableSinceMs.get(id) ?? nowMs) >= REPORT_AFTER_MS;
    const lostPeers = unreachable.filter(({ id }) => !this.#reportedPeers.has(id) && isLost(id));
    for (const { id } of lostPeers) this.#reportedPeers.add(id);
    return [
      ...reconnectEvents,
      ...lostPeers.map(({ id, address, failureReason }) => ({
        node: id,
        text: `is unreachable at ${address}: ${failureReason}`,
      })),
    ];
  }

  /**
   * Updates the set of unreachable peers. Returns an event for each peer that was reported as unreachable and is
   * reachable again.
   */
  #trackUnreachable(unreachable: readonly PeerReachability[], nowMs: number): readonly ReachabilityEvent[] {
    const ids = new Set(unreachable.map(({ id }) => id));
    for (const id of ids) this.#unreachableSinceMs.getOrInsert(id, nowMs);
    for (const id of this.#unreachableSinceMs.keys()) if (!ids.has(id)) this.#unreachableSinceMs.delete(id);
    const reconnectedPeers = [...this.#reportedPeers.difference(ids)];
    for (const id of reconnectedPeers) this.#reportedPeers.delete(id);
    return reconnectedPeers.map((node) => ({ node, text: 'is reachable' }));
  }

  #reportNoLeader(
    unreachable: readonly PeerReachability[],
    nodeCount: number,
    nowMs: number,
  ): readonly ReachabilityEvent[] {
    this.#leaderlessSinceMs ??= nowMs;
    const isTooEarly =
      nowMs - this.#leaderlessSinceMs < ELECTION_DURATION_MS_MAX ||
      nowMs - this.#noMajorityReportedMs < NO_MAJORITY_REPORT_INTERVAL_MS;
    if (isTooEarly || unreachable.length === 0) return [];

    this.#noMajorityReportedMs = nowMs;
    for (const { id } of unreachable) this.#reportedPeers.add(id);
    const reasons = unreachable.map(({ id, address, failureReason }) => `n${id} at ${address}: ${failureReason}`);
    // A majority is not enough for a new store, which waits for all its initial members.
    const missing = nodeCount - unreachable.length < majority(nodeCount) ? 'a majority' : 'all members';
    return [{ node: this.#ownId, text: `cannot reach ${missing}: ${reasons.join('; ')}` }];
  }
}
