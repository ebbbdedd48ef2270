/** Queries on the view of a cluster that both the panels and the tour use. */

import { join } from 'node:path';
import { findConfigInUse } from '../cluster/cluster-view.ts';
import type { ClusterView, NodeStatus, NodeView } from '../cluster/view.ts';
import { textToLatin1 } from '../lib/bytes.ts';
import { hasStopped, isLearner } from '../net/protocol.ts';
import { shortenForDisplay } from '../node/requests/keyspace-reader.ts';
import type { Quorums } from '../raft/membership.ts';
import type { LogPosition } from '../raft/messages.ts';
import { isMajority } from '../raft/quorum.ts';
import { type UsableNode, canReachQuorum, isLinkCut } from './majorities.ts';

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

/** Whether the entry at a node's commitIndex or lastApplied is of its present term, even if a snapshot has replaced it. */
export function isOfOwnTerm({ raft, local }: Required<NodeStatus>, position: 'commit' | 'applied'): boolean {
  return (findTerm(local.terms, raft[position]) ?? local.baseTerm) === raft.term;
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

/**
 * Whether a node follows the leader, or only waits for the next messages on healthy links. That is so after an election
 * and after a forced timeout, and in a pause it lasts.
 */
export function isInContact(view: ClusterView, node: NodeView): boolean {
  if (isFollowingLeader(view, node)) return true;
  const { id, state, status } = node;
  const leader = findNode(view, view.leader)?.status;
  if (leader === undefined || state !== 'running' || status?.storage !== 'ok' || status.local.isRefused) return false;

  const hasFaultyLink = view.links.some(({ from, to }) => [id, view.leader].every((end) => end === from || end === to));
  // A new leader lists all its peers as silent until their first replies.
  const isSilent = leader.silentPeers.includes(id) && isOfOwnTerm(leader, 'commit');
  return status.raft.term >= view.term && !hasFaultyLink && !isSilent;
}

/** A node that reports `full` without a full disk is only above its quota, and still votes and appends. */
function canWriteLog({ status, hardware }: NodeView): boolean {
  return !hasStopped(status?.storage) && status?.storage !== 'exhausted' && hardware.disk !== 'full';
}

/** Returns the voters of the configuration that a node uses. Until the first status arrives, all nodes count. */
export function findQuorums(view: ClusterView, node: NodeView): Quorums {
  const { voters = view.nodes.map(({ id }) => id), outgoing = [] } = findConfigInUse(view, node) ?? {};
  return outgoing.length === 0 ? [voters] : [outgoing, voters];
}

export function listUsableNodes(view: ClusterView): readonly UsableNode[] {
  return view.nodes
    .filter((node) => node.state === 'running' && canWriteLog(node))
    .filter(({ status }) => status?.local.isRefused !== true && status?.local.isWaiting !== true)
    .map((node) => ({ id: node.id, quorums: findQuorums(view, node) }));
}

/** Whether a node votes in the committed configuration, which during joint consensus includes C-old and C-new. */
export function isVoter({ memberRole }: Pick<NodeView, 'memberRole'>): boolean {
  return memberRole !== 'none' && !isLearner(memberRole);
}

type WaitingRead = Required<NodeStatus>['local']['waitingReads'][number];

/** Returns the reads of `key` that wait at a running node. */
export function listWaitingReads({ state, status }: NodeView, key: string): readonly WaitingRead[] {
  const displayedKey = shortenForDisplay(textToLatin1(key));
  const reads = state === 'running' ? (status?.local.waitingReads ?? []) : [];
  return reads.filter((read) => read.key === displayedKey);
}

/**
 * Says what a read at this node waits for. A follower asks its leader for a read index, and only then does that leader
 * need a majority. Finally the node must apply that index, which is at least that of the leader's no-op (thesis §6.4).
 */
export function describeReadWait(view: ClusterView, { id, status }: NodeView, { readIndex }: WaitingRead): string {
  const leader = status?.raft.leader ?? 0;
  if (readIndex !== undefined) {
    const leaderStatus = findNode(view, leader)?.status;
    return leaderStatus?.raft.role === 'leader' && !isOfOwnTerm(leaderStatus, 'commit')
      ? `waits for the first entry of term ${leaderStatus.raft.term}: n${leader} must commit its no-op`
      : `waits for lastApplied: n${id} must apply its log up to the read index ${readIndex}`;
  }
  if (leader === 0) return `waits for a leader: n${id} knows none`;

  const majorityText = `waits for a majority: n${leader} must confirm that it still leads`;
  if (leader === id) return majorityText;

  const state = findNode(view, leader)?.state ?? 'stopped';
  if (state !== 'running') return `waits for the leader: n${id} asks n${leader}, which is ${state}`;
  if (isLinkCut(view.links, id, leader)) return `waits for the leader: n${id} is cut off from n${leader}`;
  const canConfirm = canReachQuorum(leader, listUsableNodes(view), view.links);
  return canConfirm ? `waits for the leader: n${id} has asked n${leader} for a read index` : majorityText;
}

/** Whether a node is isolated, or on a side of a partition that lacks a majority which the node needs. */
export function isInMinority(view: ClusterView, node: NodeView): boolean {
  const isPartitioned = view.nodes.some(({ group }) => group !== node.group);
  const isOnSameSide = (id: number): boolean => findNode(view, id)?.group === node.group;
  return node.isIsolated || (isPartitioned && !isMajority(findQuorums(view, node), isOnSameSide));
}

/** Returns the path of a node's data directory, or undefined if the cluster keeps its data in memory. */
export function findDirectory({ dataDir }: { readonly dataDir?: string | undefined }, id: number): string | undefined {
  return dataDir && join(dataDir, `node-${id}`);
}
