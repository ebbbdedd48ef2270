/**
 * Explains why a command would change nothing. Scripts and the API repeat such commands silently, but a person wants to
 * know.
 */

import type { ClusterView } from '../../cluster/view.ts';
import { formatCount } from '../../lib/units.ts';
import type { Action } from '../../script/action.ts';
import { findNode } from '../queries.ts';
import { summarizeNodes } from '../state/dashboard-state.ts';

/** Returns undefined if the action has an effect, or if the cluster rejects it with a reason of its own. */
export function explainNoEffect(action: Action, view: ClusterView, loadRate: number): string | undefined {
  const node = 'node' in action ? findNode(view, action.node) : undefined;
  const { nodes, links } = view;

  if (action.kind === 'crash' && node?.state === 'crashed') {
    return `n${node.id} is already down. Restart it, or choose another node`;
  }
  if (action.kind === 'restart' && node?.state === 'starting') return `n${node.id} is already starting`;
  if (action.kind === 'wipe' && node?.state === 'crashed' && node.status === undefined) {
    return `n${node.id} has no data`;
  }

  if (action.kind === 'isolate' && node?.isIsolated === true) return `n${node.id} is already isolated`;
  if (action.kind === 'rejoin' && node?.isIsolated === false) {
    return `n${node.id} is not isolated. "heal" ends other link faults`;
  }

  if (action.kind === 'disk' && node?.hardware.disk === action.disk) {
    return node.status?.storage === 'failed'
      ? `n${node.id} has stopped after a failed write. Restart it`
      : `the disk of n${node.id} is already ${action.disk}`;
  }
  if (action.kind === 'clock' && node?.hardware.clock === action.clock) {
    return `the clock of n${node.id} is already ${action.clock}`;
  }

  if (action.kind === 'change' && action.change.kind === 'transfer' && action.change.node === view.leader) {
    return `n${view.leader} is already the leader`;
  }
  if (action.kind === 'restartAll' && nodes.every(({ state }) => state !== 'crashed')) return 'no node is down';
  const stopsAllNodes = action.kind === 'cutPower' || action.kind === 'crashAll';
  if (stopsAllNodes && nodes.every(({ state }) => state === 'crashed')) return 'every node is down';

  if (action.kind === 'heal' && links.length === 0 && !nodes.some(({ isIsolated }) => isIsolated)) {
    return 'no link has a fault';
  }
  if (action.kind === 'partition' && isPartitionInPlace(action, view)) return 'the nodes are already grouped like this';

  if (action.kind === 'workload' && (action.isOn ? action.rate : 0) === loadRate) {
    return `the load is already ${formatCount(loadRate, 'write')}/s`;
  }
  return action.kind === 'link' ? explainLinkFault(action, view) : undefined;
}

/**
 * Returns whether the view shows no keys and no faults. A reset must run all the same, because a view may lag behind.
 */
export function isPristine(view: ClusterView): boolean {
  const hasFaults = view.links.length > 0 || summarizeNodes(view).some(({ faults }) => faults.length > 0);
  return !hasFaults && view.nodes.every(({ status }) => status?.keys === 0);
}

function isPartitionInPlace({ groups }: Action<'partition'>, view: ClusterView): boolean {
  const findGroup = (id: number): number => groups.findIndex((group) => group.includes(id));
  if (groups.flat().some((id) => findNode(view, id) === undefined)) return false;
  return view.nodes.every((a) =>
    view.nodes.every((b) => (a.group === b.group) === (findGroup(a.id) === findGroup(b.id))),
  );
}

function explainLinkFault({ from, to, faults }: Action<'link'>, view: ClusterView): string | undefined {
  const sender = findNode(view, from);
  const receiver = findNode(view, to);
  if (sender === undefined || receiver === undefined || from === to) return undefined;
  const link = view.links.find((each) => each.from === from && each.to === to);
  const subject = `the link from n${from} to n${to}`;
  if (sender.isIsolated || receiver.isIsolated || sender.group !== receiver.group) return `${subject} is cut anyway`;
  const isSame = (name: keyof typeof faults): boolean => Number(link?.[name] ?? 0) === Number(faults[name] ?? 0);
  return isSame('blocked') && isSame('loss') && isSame('delayMs') ? `${subject} is already in this state` : undefined;
}
