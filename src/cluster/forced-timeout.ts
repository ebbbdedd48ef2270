/** Lets the user of the demo choose the node whose election timer runs out next. */

import { OxideError } from '../lib/errors.ts';
import { isUp } from './cluster-view.ts';
import type { SupervisedNode } from './supervised-node.ts';
import type { EventDetail } from './view.ts';

interface TimeoutContext {
  readonly nodes: readonly SupervisedNode[];
  readonly hasLeaseReads: boolean;
  /** Adds an event that gets a row among the messages. Node 0 stands for the whole cluster. */
  readonly logEvent: (node: number, text: string, detail?: EventDetail) => void;
}

/**
 * Fires the election timer of a running node that is not a leader.
 *
 * @throws OxideError `bad_request` if the node has no election timer
 */
export async function forceTimeout(node: SupervisedNode, context: TimeoutContext): Promise<void> {
  const { hasLeaseReads, logEvent } = context;
  const local = node.status?.local;
  if (local?.electionTimer === undefined || local.isRefused || local.isWaiting) {
    throw new OxideError('bad_request', `n${node.id} may not vote, so it cannot be a candidate`);
  }

  logEvent(node.id, 'is forced to time out', { kind: 'timeout' });
  await forgetOldLeaders(context);
  const isCampaigning = await node.fireElectionTimer();
  if (isCampaigning !== false) return;

  const isBoundByLease = hasLeaseReads && node.getView().hardware.disk === 'healthy';
  const reason = isBoundByLease ? "a leader's lease may still rely on it" : 'it may not be a candidate now';
  logEvent(node.id, `does not ask for votes: ${reason}`);
}

/**
 * A follower refuses votes for an election timeout after its leader's last message (§6). That time has usually passed
 * when a timer runs out by itself, but not when it is forced, and it never passes in a pause. So the followers of a
 * leader that has crashed, or no longer leads, are asked to forget it.
 */
async function forgetOldLeaders({ nodes, logEvent }: TimeoutContext): Promise<void> {
  const leaderIds = nodes.filter((node) => isUp(node) && node.status?.raft.role === 'leader').map(({ id }) => id);
  const oldLeaderIds = new Set(nodes.map(({ status }) => status?.raft.leader ?? 0));
  for (const id of [0, ...leaderIds]) oldLeaderIds.delete(id);

  for (const leader of oldLeaderIds) {
    const results = await Promise.all(nodes.map((node) => node.forgetLeader(leader)));
    const names = nodes.filter((_, i) => results[i] === true).map(({ id }) => `n${id}`);
    const subject = `${names.join(' ')} ${names.length === 1 ? 'forgets' : 'forget'}`;
    if (names.length > 0) logEvent(0, `${subject} the old leader n${leader}, as if an election timeout had passed`);
  }
}
