/** Helpers for hand-written runs of a few fake nodes, which the invariant checker observes. */

import { expect } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { InvariantChecker } from '../../../src/sim/fuzz/invariants.ts';
import { type InvariantName, InvariantViolation } from '../../../src/sim/fuzz/violation.ts';
import { FakeNode } from '../engine/fake-node.ts';

export class FakeCluster {
  readonly checker: InvariantChecker;
  readonly nodes: readonly FakeNode[];
  readonly #bootIds: Map<number, number> = new Map();

  /** Creates `nodeCount` nodes, of which the first `voterCount` are voters. */
  constructor(voterCount = 3, nodeCount: number = voterCount) {
    const ids = Array.from({ length: nodeCount }, (_, i) => i + 1);
    const voters = ids.slice(0, voterCount);
    this.checker = new InvariantChecker({ voters });
    this.nodes = ids.map((id) => new FakeNode(id, voters));
    for (const id of ids) this.start(id);
  }

  node(id: number): FakeNode {
    return at(this.nodes, id - 1);
  }

  start(id: number): void {
    const bootId = (this.#bootIds.get(id) ?? 0) + 1;
    this.#bootIds.set(id, bootId);
    this.checker.recordStart(id, bootId);
    this.node(id).restart();
  }

  /** Lets the checker observe these nodes in order, or all nodes if none are given. */
  observe(...ids: number[]): void {
    for (const id of ids.length === 0 ? this.nodes.map((node) => node.id) : ids) {
      this.checker.checkNode(id, {
        observation: this.node(id).takeObservation(),
        sentVotes: this.node(id).sentVotes.splice(0),
      });
    }
  }

  crash(id: number, isDuringTurn = false): void {
    this.checker.recordDown(id, { cause: 'requested', reason: 'crashed', sentVotes: [] }, isDuringTurn);
  }

  /**
   * Elects n1 in term 1 with the vote of n2, and also of n3 if there are more than three nodes. Every log then holds
   * the leader's no-op, followed by one entry for each of the `letters`. Nothing is committed.
   */
  elect(letters: string): this {
    for (const id of this.nodes.length > 3 ? [2, 3] : [2]) this.node(id).voteFor(1, 1);
    this.observe();
    this.node(1).becomeLeader(1).append(1, letters);
    this.observe(1);
    for (const node of this.nodes) if (node.id !== 1) node.copyLogFrom(this.node(1));
    this.observe();
    return this;
  }

  /** Commits all entries of n1 on all nodes. */
  commit(): this {
    for (const node of this.nodes) node.commitUpTo(this.node(1).entries.length);
    this.observe();
    return this;
  }
}

function catchViolation(run: () => void): string {
  try {
    run();
  } catch (error) {
    if (error instanceof InvariantViolation) return error.invariant;
    throw error;
  }
  return 'none';
}

/** Expects `run` to violate the invariant with this name. */
export function expectViolation(name: InvariantName, run: () => void): void {
  expect(catchViolation(run)).toBe(name);
}
