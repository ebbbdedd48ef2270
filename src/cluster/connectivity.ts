/** Reports when a peer becomes unreachable or reachable again, and why a node reaches no majority. */
import type { PeerReachability } from '../net/socket.ts';

/** A shorter disconnection is not reported. */
const REPORT_AFTER_MS = 1000;
/** If a majority is reachable, an election ends within this time. */
const ELECTION_MS = 3000;
const REPEAT_MS = 60_000;

interface ReachabilityEvent {
  readonly node: number;
  readonly text: string;
}

/** Describes each unreachable peer in one sentence. */
export function describeUnreachablePeers(peers: readonly PeerReachability[]): readonly string[] {
  return peers
    .filter(({ why }) => why !== '')
    .map(({ id, address, why }) => `It cannot reach n${id} at ${address}: ${why}`);
}

export class ReachabilityMonitor {
  readonly #self: number;
  /** The time since which each unreachable peer has been unreachable. */
  readonly #unreachableSinceMs: Map<number, number> = new Map();
  /** The unreachable peers that have been reported. */
  readonly #reported: Set<number> = new Set();
  #leaderlessSinceMs: number | undefined;
  #reportedMs = -Infinity;

  constructor(self: number) {
    this.#self = self;
  }

  /** Records the current reachability of the peers, and returns the changes to report at `nowMs`. */
  update(
    peers: readonly PeerReachability[],
    hasLeader: boolean,
    nowMs: number,
  ): readonly ReachabilityEvent[] {
    const unreachable = peers.filter(({ why }) => why !== '');
    const reconnectedPeers = this.#trackUnreachable(unreachable, nowMs).filter(({ node }) =>
      peers.some(({ id }) => id === node),
    );
    if (!hasLeader) return [...reconnectedPeers, ...this.#reportNoMajority(unreachable, nowMs)];
    this.#leaderlessSinceMs = undefined;
    this.#reportedMs = -Infinity;
    const lostPeers = unreachable.filter(
      ({ id }) =>
        !this.#reported.has(id) && nowMs - (this.#unreachableSinceMs.get(id) ?? nowMs) >= REPORT_AFTER_MS,
    );
    for (const { id } of lostPeers) this.#reported.add(id);
    return [
      ...reconnectedPeers,
      ...lostPeers.map(({ id, address, why }) => ({ node: id, text: `is gone: ${address}: ${why}` })),
    ];
  }

  /** Updates the set of unreachable peers, and returns the reported peers that are reachable again. */
  #trackUnreachable(unreachable: readonly PeerReachability[], nowMs: number): readonly ReachabilityEvent[] {
    const ids = new Set(unreachable.map(({ id }) => id));
    for (const id of ids) if (!this.#unreachableSinceMs.has(id)) this.#unreachableSinceMs.set(id, nowMs);
    for (const id of this.#unreachableSinceMs.keys()) if (!ids.has(id)) this.#unreachableSinceMs.delete(id);
    const reconnectedPeers = [...this.#reported].filter((id) => !ids.has(id));
    for (const id of reconnectedPeers) this.#reported.delete(id);
    return reconnectedPeers.map((node) => ({ node, text: 'is back' }));
  }

  #reportNoMajority(unreachable: readonly PeerReachability[], nowMs: number): readonly ReachabilityEvent[] {
    this.#leaderlessSinceMs ??= nowMs;
    const isEarly = nowMs - this.#leaderlessSinceMs < ELECTION_MS || nowMs - this.#reportedMs < REPEAT_MS;
    if (isEarly || unreachable.length === 0) return [];
    this.#reportedMs = nowMs;
    for (const { id } of unreachable) this.#reported.add(id);
    const reasons = unreachable.map(({ id, address, why }) => `n${id} at ${address}: ${why}`);
    return [{ node: this.#self, text: `reaches no majority: ${reasons.join('; ')}` }];
  }
}
