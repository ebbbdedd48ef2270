/** Derives the members, the leader and the quorum of a cluster from the statuses of its nodes. */
import { majority } from '../raft/quorum.ts';
import type { ClusterView, NodeView } from './view.ts';

/** The roles that vote. During a joint configuration, these are the voters of the new configuration. */
const VOTING_ROLES: ReadonlySet<NodeView['memberRole']> = new Set(['voter', 'joining']);

/** Builds the view of a cluster. Each node gets the member role that it has in the newest configuration. */
export function buildClusterView(
  nodes: readonly Omit<NodeView, 'memberRole'>[],
  { atMs, leader, links }: Pick<ClusterView, 'atMs' | 'leader' | 'links'>,
): ClusterView {
  const members = findStatusWithNewestConfig(nodes)?.members;
  // Until the first status arrives, every node counts as a voter.
  const getMemberRole = (id: number): NodeView['memberRole'] =>
    members === undefined ? 'voter' : (members.find((member) => member.id === id)?.role ?? 'none');
  const views = nodes.map((node): NodeView => ({ ...node, memberRole: getMemberRole(node.id) }));
  return {
    atMs,
    nodes: views,
    links,
    leader,
    term: Math.max(0, ...nodes.map(({ status }) => status?.raft.term ?? 0)),
    isJoint: views.some(({ memberRole }) => memberRole === 'joining' || memberRole === 'leaving'),
    quorum: majority(views.filter(({ memberRole }) => VOTING_ROLES.has(memberRole)).length),
    runningCount: nodes.filter(({ state }) => state === 'running').length,
  };
}

/** Returns the node status that has the newest configuration. If several statuses have it, the leader's status is preferred. */
export function findStatusWithNewestConfig(nodes: readonly Pick<NodeView, 'status'>[]): NodeView['status'] {
  let newestStatus: NodeView['status'];
  for (const { status } of nodes) {
    if (status === undefined || status.members.length === 0) continue;
    const isNewer = newestStatus === undefined || status.raft.configIndex > newestStatus.raft.configIndex;
    if (isNewer || (status.raft.configIndex === newestStatus?.raft.configIndex && status.raft.role === 'leader'))
      newestStatus = status;
  }
  return newestStatus;
}
