/** Queries on the view of a cluster that both the panels and the tour use. */
import type { ClusterView, NodeView } from '../../cluster/view.ts';
import { isLearner } from '../../net/protocol.ts';
import type { LogPosition } from '../../raft/messages.ts';

/** Returns undefined for a node that was removed, and for the id 0. */
export function findNode(view: ClusterView, id: number): NodeView | undefined {
  return view.nodes.find((node) => node.id === id);
}

/**
 * Returns the term of the entry at `index`. `terms` has the position of the first entry of each term. Returns undefined if
 * `index` precedes all of those positions.
 */
export function findTerm(terms: readonly LogPosition[], index: number): number | undefined {
  return terms.findLast((start) => start.index <= index)?.term;
}

/** Whether a node is isolated, or on a side of a partition that has no majority of the voters. */
export function isInMinority({ nodes, quorum }: ClusterView, { isIsolated, group }: NodeView): boolean {
  const voters = nodes.filter(({ memberRole }) => memberRole !== 'none' && !isLearner(memberRole));
  const isPartitioned = nodes.some((other) => other.group !== group);
  return isIsolated || (isPartitioned && voters.filter((other) => other.group === group).length < quorum);
}
