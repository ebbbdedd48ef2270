/** Queries on the view of a cluster that both the panels and the tour use. */

import { join } from 'node:path';
import type { ClusterView, NodeView } from '../cluster/view.ts';
import { textToLatin1 } from '../lib/bytes.ts';
import { hasStopped, isLearner } from '../net/protocol.ts';
import { shortenForDisplay } from '../node/requests/keyspace-reader.ts';
import type { LogPosition } from '../raft/messages.ts';

/** Returns undefined for a node that was removed, and for the id 0. */
export function findNode(view: ClusterView, id: number): NodeView | undefined {
  return view.nodes.find((node) => node.id === id);
}

/**
 * Returns the term of the entry at `index`. `terms` has the position of the first entry of each term. Returns undefined
 * if `index` precedes all of those positions.
 */
export function findTerm(terms: readonly LogPosition[], index: number): number | undefined {
  return terms.findLast((start) => start.index <= index)?.term;
}

/**
 * Whether a node can store entries and follows the leader, which in turn gets its replies. This includes the leader
 * itself.
 */
export function isFollowingLeader(view: ClusterView, { id, state, status }: NodeView): boolean {
  const leader = findNode(view, view.leader)?.status;
  if (leader === undefined || state !== 'running' || status?.storage !== 'ok' || status.local.isRefused) return false;
  return status.raft.leader === view.leader && status.raft.term === view.term && !leader.silentPeers.includes(id);
}

/** A node that reports `full` without a full disk is only above its quota, and still votes and appends. */
export function canWriteLog({ status, hardware }: NodeView): boolean {
  return !hasStopped(status?.storage) && status?.storage !== 'exhausted' && hardware.disk !== 'full';
}

/** Whether a node is a voter, which during joint consensus includes the voters of both configurations. */
export function isVoter({ memberRole }: Pick<NodeView, 'memberRole'>): boolean {
  return memberRole !== 'none' && !isLearner(memberRole);
}

/** Returns the request ids of the reads of `key` that wait at a running node for their confirmation. */
export function listWaitingReads({ state, status }: NodeView, key: string): readonly number[] {
  const displayedKey = shortenForDisplay(textToLatin1(key));
  const reads = state === 'running' ? (status?.local.waitingReads ?? []) : [];
  return reads.filter((read) => read.key === displayedKey).map(({ id }) => id);
}

/** Says what an unconfirmed read at this node waits for, as in `waits for a majority: n1 knows no leader`. */
export function describeReadWait({ id, status }: NodeView): string {
  const leader = status?.raft.leader ?? 0;
  return `waits for a majority: ${leader === 0 ? `n${id} knows no leader` : `n${leader} must confirm that it still leads`}`;
}

/** Whether a node is isolated, or on a side of a partition that has no majority of the voters. */
export function isInMinority({ nodes, quorum }: ClusterView, { isIsolated, group }: NodeView): boolean {
  const voters = nodes.filter(isVoter);
  const isPartitioned = nodes.some((other) => other.group !== group);
  return isIsolated || (isPartitioned && voters.filter((other) => other.group === group).length < quorum);
}

/** Returns the path of a node's data directory, or undefined if the cluster keeps its data in memory. */
export function findDirectory({ dataDir }: { readonly dataDir?: string | undefined }, id: number): string | undefined {
  return dataDir && join(dataDir, `node-${id}`);
}
