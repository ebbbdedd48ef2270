/** The demo in sentences, for screen readers: changes as they happen, and the present state on request. Pure. */
import type { NodeView } from '../../cluster/view.ts';
import type { ScreenView } from './model.ts';
import { marksOf, namesOf, roleOf } from './panels/format.ts';

/** The messages in flight, grouped by kind. */
export function messageSentences({ time }: Pick<ScreenView, 'time'>): readonly string[] {
  return (time?.messageGroups ?? []).map(
    ({ from, what, to }) => `In flight from ${namesOf(from)} to ${namesOf(to)}: ${sentence(what)}`,
  );
}

/** The leader and its term. */
export function leaderSentence({ leader, term }: Pick<ScreenView, 'leader' | 'term'>): string {
  return leader === 0 ? 'No node leads.' : `n${leader} leads term ${term}.`;
}

/** {@link nodeText}, and the time until the node's election timeout. */
export function nodeSentence(node: NodeView): string {
  const { state, standing, status } = node;
  const isWaiting = state === 'running' && standing === 'voter' && status?.raft.role === 'follower';
  const soon = isWaiting ? `, asks for votes in ${Math.round(status.local.timerMs)} milliseconds` : '';
  return `${nodeText(node)}${soon}.`;
}

/** The role, term and log of a node: all that changes only with an event. */
export function nodeText(node: NodeView): string {
  const { status, id } = node;
  const role = roleOf(node)[0].slice(2).toLowerCase();
  if (status === undefined) return `n${id}: ${role}`;
  const { term, last, commit, votes } = status.raft;
  const faults = marksOf(node, undefined).map(([mark]) =>
    mark === 'lease' ? '' : `, ${mark.toLowerCase()}`,
  );
  const isAsking = status.raft.role === 'candidate' || status.raft.role === 'preCandidate';
  const asks = node.state === 'running' && isAsking ? `, has the votes of ${namesOf(votes)}` : '';
  return `n${id}: ${role}${faults.join('')}, term ${term}${asks}, log up to ${last.index}, committed up to ${commit}`;
}

function sentence(text: string): string {
  return /[.?!]$/.test(text) ? text : `${text}.`;
}
