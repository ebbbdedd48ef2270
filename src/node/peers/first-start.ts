/**
 * Decides who asks for votes first when a cluster starts for the first time.
 *
 * The nodes of a new cluster start and dial each other at the same time. On a busy machine, all their election timers
 * run out before any connection exists. The randomized timeouts (§5.2) then separate nobody: if all nodes asked as soon
 * as they were connected, they would split the vote. So they take turns, in the order of their ids. This only delays a
 * node's own candidacy, and therefore cannot affect safety.
 */

import type { NodeId } from '../../raft/entry.ts';

/**
 * A node that is connected to nobody waits this long. If it asked at once, its request could be on its way just when
 * the connections come up, and would be out of turn. Later it asks anyway, so that its log shows the lack of a
 * majority.
 */
const DIALLING_WAIT_MS = 3000;
/** After a new connection, a node waits this long for the first member, which may still be starting. */
const ABSENT_FIRST_MEMBER_WAIT_MS = 250;
/** It waits longer once the first member is connected, because that member then asks as soon as it gets a processor. */
const CONNECTED_FIRST_MEMBER_WAIT_MS = 1000;
/** Each member waits this much longer than the one with the next lower id, which is time enough for an election. */
const TURN_MS = 200;

export class FirstElectionOrder {
  /** The ids of the initial members, in ascending order. */
  readonly #members: readonly NodeId[];
  /** The number of initial members that come before this node, or -1 if it is none of them. */
  readonly #rank: number;
  /** The members that have been connected. Each counts once, so that a flapping connection delays no election. */
  readonly #seenMembers: Set<NodeId> = new Set();
  #waitUntilMs: number;

  constructor(id: NodeId, initialMembers: readonly NodeId[], nowMs: number) {
    this.#members = initialMembers.toSorted((a, b) => a - b);
    this.#rank = this.#members.indexOf(id);
    this.#waitUntilMs = this.#rank > 0 ? nowMs + DIALLING_WAIT_MS : -Infinity;
  }

  /** Whether this node is the one that starts the first election, without waiting for a timeout. */
  get isFirst(): boolean {
    return this.#rank === 0;
  }

  /** Until this time, the node leaves the first election to the members with lower ids. */
  get waitUntilMs(): number {
    return this.#waitUntilMs;
  }

  /** Handles a completed handshake with a peer. */
  onConnected(peer: NodeId, nowMs: number): void {
    const isNewMember = this.#members.includes(peer) && !this.#seenMembers.has(peer);
    if (this.#rank <= 0 || !isNewMember) return;
    this.#seenMembers.add(peer);

    const hasSeenFirstMember = this.#seenMembers.has(Math.min(...this.#members));
    const firstMemberWaitMs = hasSeenFirstMember ? CONNECTED_FIRST_MEMBER_WAIT_MS : ABSENT_FIRST_MEMBER_WAIT_MS;
    this.#waitUntilMs = nowMs + firstMemberWaitMs + (this.#rank - 1) * TURN_MS;
  }
}
