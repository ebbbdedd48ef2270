/** Builds the view of a cluster from the status of its nodes: members, leader and quorum. */
import { majority } from '../raft/quorum.ts';
import type { ClusterView, NodeView } from './view.ts';

/** The voters of the new configuration. */
const VOTING: ReadonlySet<NodeView['standing']> = new Set(['voter', 'joining']);

/** The view of these nodes, with their standing in the newest configuration. */
export function viewOf(
  nodes: readonly Omit<NodeView, 'standing'>[],
  { atMs, leader, links }: Pick<ClusterView, 'atMs' | 'leader' | 'links'>,
): ClusterView {
  const members = newestMembers(nodes)?.members;
  // Before the first status every node counts as a founder.
  const standingOf = (id: number): NodeView['standing'] =>
    members === undefined ? 'voter' : (members.find((member) => member.id === id)?.standing ?? 'none');
  const views = nodes.map((node): NodeView => ({ ...node, standing: standingOf(node.id) }));
  return {
    atMs,
    nodes: views,
    links,
    leader,
    term: Math.max(0, ...nodes.map(({ status }) => status?.raft.term ?? 0)),
    isJoint: views.some(({ standing }) => standing === 'joining' || standing === 'leaving'),
    quorum: majority(views.filter(({ standing }) => VOTING.has(standing)).length),
    runningCount: nodes.filter(({ state }) => state === 'running').length,
  };
}

/** The status with the newest configuration; the leader's if there are several. */
export function newestMembers(nodes: readonly Pick<NodeView, 'status'>[]): NodeView['status'] {
  let best: NodeView['status'];
  for (const { status } of nodes) {
    if (status === undefined || status.members.length === 0) continue;
    const isLater = best === undefined || status.raft.configIndex > best.raft.configIndex;
    if (isLater || (status.raft.configIndex === best?.raft.configIndex && status.raft.role === 'leader'))
      best = status;
  }
  return best;
}
