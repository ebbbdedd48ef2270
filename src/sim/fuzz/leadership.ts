/**
 * Checks two properties of leaders. A leader must not hold a lease while another node leads a later term (Raft thesis
 * §6.4.1). A leader must step down if its disk is too slow (hashicorp/raft #503).
 */

import type { NodeId, Term } from '../../raft/entry.ts';
import type { RaftStatus } from '../../raft/messages.ts';
import type { ScheduledNode } from '../engine/scheduled-node.ts';
import { fail } from './violation.ts';

export class LeaderChecker {
  readonly #storageStallMs: number;
  /** The last term that each node led, with the node's boot id at that time. */
  readonly #lastLedTerms: Map<NodeId, { readonly term: Term; readonly bootId: number }> = new Map();

  constructor(options: { readonly storageStallMs: number }) {
    this.#storageStallMs = options.storageStallMs;
  }

  /**
   * Checks a node after a turn.
   *
   * @param turn how long the node waited for its disk in this turn, and how many entries it appended
   * @param others the nodes whose leases are checked. Nodes whose data directory was deleted are left out.
   */
  checkNode(
    node: ScheduledNode,
    turn: { readonly diskMs: number; readonly appendedCount: number },
    others: readonly ScheduledNode[],
    nowMs: number,
  ): void {
    const raft = node.observation?.raft;
    if (raft === undefined || raft.role !== 'leader') return;
    const lastLed = this.#lastLedTerms.get(node.id);
    if (lastLed?.term === raft.term && lastLed.bootId === node.bootId) return this.#checkSlowDisk(node, turn);
    this.#lastLedTerms.set(node.id, { term: raft.term, bootId: node.bootId });
    for (const { id, observation, clock } of others) {
      if (id !== node.id) checkLease({ winner: node.id, term: raft.term }, observation?.raft, clock.read(nowMs));
    }
  }

  /**
   * Checks that a leader steps down after a disk write that took too long, unless it is the only voter. Called for a
   * node that was leader before this turn and still is.
   */
  #checkSlowDisk(
    { id, syncMs, clock, observation }: ScheduledNode,
    turn: { readonly diskMs: number; readonly appendedCount: number },
  ): void {
    // An entry that the leader appends at the end of a turn is written only in the next one. The syncs of this turn
    // may then all belong to housekeeping, such as a snapshot, which the core does not measure.
    const unwrittenCount = observation === undefined ? 0 : observation.raft.last.index - observation.raft.durable;
    if (turn.appendedCount <= unwrittenCount) return;

    // The node can measure the sync only with its own clock, which may drift.
    if (syncMs * clock.rate <= this.#storageStallMs || turn.diskMs < syncMs) return;
    if (observation?.raft.config.voters.every((voter) => voter === id) === true) return;
    const diskText = `its disk took ${Math.round(turn.diskMs)} ms for a write`;
    const limitText = `the limit is ${Math.round(this.#storageStallMs)} ms`;
    fail('availability', `n${id} is still the leader, although ${diskText}, and ${limitText}`);
  }
}

/**
 * Checks that `other` holds no lease from an earlier term once `winner` leads `term`.
 *
 * @param nowMs the time on the clock of `other`
 */
export function checkLease(
  { winner, term }: { readonly winner: NodeId; readonly term: Term },
  other: RaftStatus | undefined,
  nowMs: number,
): void {
  if (other?.role !== 'leader' || other.term >= term || other.leaseUntilMs <= nowMs) return;
  const leaseText = `lease reads in term ${other.term} for another ${Math.round(other.leaseUntilMs - nowMs)} ms`;
  fail('linearizable read', `n${winner} leads term ${term}, but n${other.id} can still serve ${leaseText}`);
}
