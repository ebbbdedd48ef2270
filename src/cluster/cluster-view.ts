/** Derives the members, the leader and the quorum of a cluster from the statuses of its nodes. */
import { majority } from '../raft/quorum.ts';
import type { ClusterView, NodeView } from './view.ts';

/** The roles that vote. During a joint configuration, these are the voters of the new configuration. */
const VOTING_ROLES: ReadonlySet<NodeView['memberRole']> = new Set(['voter', 'joining']);

/** Builds the view of a cluster. Each node gets the member role that it has in the newest configuration. */
export function buildClusterView(
  nodes: readonly Omit<NodeView, 'memberRole'>[],
  { atMs, links }: Pick<ClusterView, 'atMs' | 'links'>,
): ClusterView {
  const leader = findLeader(nodes);
  const members = findStatusWithNewestConfig(nodes)?.members;
  // Until the first status arrives, every node counts as a voter.
  const getMemberRole = (id: number): NodeView['memberRole'] =>
    members === undefined ? 'voter' : (members.find((member) => member.id === id)?.role ?? 'none');
  const views = nodes.map((node): NodeView => ({
    ...node,
    status: dropLostState(node),
    memberRole: getMemberRole(node.id),
  }));
  return {
    atMs,
    nodes: views,
    links,
    leader,
    term:
      nodes.find(({ id }) => id === leader)?.status?.raft.term ??
      Math.max(0, ...nodes.map(({ status }) => status?.raft.term ?? 0)),
    isJoint: views.some(({ memberRole }) => memberRole === 'joining' || memberRole === 'leaving'),
    quorum: majority(views.filter(({ memberRole }) => VOTING_ROLES.has(memberRole)).length),
    runningCount: nodes.filter(({ state }) => state === 'running').length,
  };
}

/** Returns the running node that reports itself as leader in the highest term, or 0 if there is none. */
export function findLeader(nodes: readonly Pick<NodeView, 'state' | 'status'>[]): number {
  const states = nodes.flatMap(({ state, status }) => (state === 'running' && status ? [status.raft] : []));
  return states.filter(({ role }) => role === 'leader').toSorted((a, b) => b.term - a.term)[0]?.id ?? 0;
}

/** Whether a node has a live thread, and therefore a role and the other volatile state of Figure 2. */
export function isUp({ state }: Pick<NodeView, 'state'>): boolean {
  return state === 'running' || state === 'frozen';
}

/** Returns a node's status without the leadership and the problems that ended with its thread. */
function dropLostState({ state, status }: Pick<NodeView, 'state' | 'status'>): NodeView['status'] {
  if (status === undefined || isUp({ state })) return status;
  const raft = { ...status.raft, role: 'follower', leader: 0, peers: [], votes: [] } as const;
  return { ...status, raft, leader: undefined, problems: [], local: { ...status.local, isRefused: false } };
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
