/**
 * Explains why a damaged cluster does not recover although all other faults have ended. A reason counts only if the
 * observed logs prove that no node can be elected, or if a member needs a snapshot and the tables of all possible
 * senders were damaged. The comparison of the logs uses no code of the Raft core.
 */

import type { NodeId } from '../../raft/entry.ts';
import { isVoter, listMembers } from '../../raft/membership.ts';
import type { HostResult, Observation } from '../engine/host.ts';
import { isQuorum } from './config-checker.ts';
import type { RunState } from './run-state.ts';

/** The prefixes of the code paths (see `PathCoverage`) under which a run reports its losses and its outage. */
export const LOSS_PATH = 'has lost entries: ';
export const OUTAGE_PATH = 'ends in an outage: ';

/** README.md describes these kinds. */
export type Outage =
  | 'too many voters cannot start'
  | 'a loss of unknown extent'
  | 'no voter has the lost entries'
  | 'no voter has an intact copy';

/** Returns why the cluster cannot recover, or undefined if it can, or if damage is not the reason. */
export function findOutage({ scheduler, serviceManager, nemesis }: RunState): Outage | undefined {
  const running = scheduler.nodes.flatMap(({ observation }) => observation ?? []);
  // A node is abandoned only after it has reported corruption on a disk that really was damaged.
  const { abandonedNodes } = serviceManager;
  if (running.length + abandonedNodes.size < scheduler.nodes.length) return undefined;
  if (lacksIntactCopy(running, nemesis.diskFaults.damagedNodes)) return 'no voter has an intact copy';
  if (running.some((candidate) => canWin(candidate, running))) return undefined;

  const { config } = scheduler;
  const canStart = (id: NodeId): boolean => !abandonedNodes.has(id);
  if (abandonedNodes.size > 0 && (config === undefined || !isQuorum(config, canStart))) {
    return 'too many voters cannot start';
  }

  const abstainers = running.filter(
    ({ raft, isAbstaining }) => isAbstaining && nemesis.diskFaults.damagedNodes.has(raft.id),
  );
  if (config === undefined || abstainers.length === 0) return undefined;
  const isExtentUnknown = abstainers.some(
    ({ raft, lostLog }) => lostLog?.index === Infinity && isVoter(config, raft.id),
  );
  return isExtentUnknown ? 'a loss of unknown extent' : 'no voter has the lost entries';
}

/**
 * Whether a member needs a snapshot that no voter can send, because each voter needs one itself or has a damaged table.
 * The damage counts only if it was injected, and the node tells its operator that it cannot be repaired.
 */
function lacksIntactCopy(running: readonly Observation[], damagedNodes: ReadonlySet<NodeId>): boolean {
  const leader = running.find(({ raft }) => raft.role === 'leader');
  if (leader === undefined) return false;

  const { config } = leader.raft;
  const members = running.filter(({ raft }) => listMembers(config).includes(raft.id));
  const voters = members.filter(({ raft }) => isVoter(config, raft.id));
  const { base } = leader;
  const needsSnapshot = ({ raft: { last } }: Observation): boolean => last.index < base.index || last.term < base.term;
  const isDamaged = ({ raft, hasLastingDamage }: Observation): boolean => hasLastingDamage && damagedNodes.has(raft.id);
  const votersWithData = voters.filter((voter) => !needsSnapshot(voter));
  if (!members.some(needsSnapshot) || !votersWithData.every(isDamaged)) return false;

  // Damaged voters go on serving, so a majority of them has no excuse for leaving entries unapplied.
  const canCommit = isQuorum(config, (id) => votersWithData.some(({ raft }) => raft.id === id));
  return !canCommit || votersWithData.every(({ raft }) => raft.applied === leader.raft.last.index);
}

/** Whether the node may campaign, and its log is as up to date as both the present and the lost logs of a majority. */
function canWin({ raft, isAbstaining, previousConfig }: Observation, running: readonly Observation[]): boolean {
  const { id, last, config } = raft;
  const covers = (term: number, index: number): boolean =>
    last.term > term || (last.term === term && last.index >= index);
  const wouldVote = ({ raft: { last: own }, lostLog: lost }: Observation): boolean =>
    covers(own.term, own.index) && (lost === undefined || covers(lost.lastTerm ?? lost.term, lost.index));
  const voters = running.filter(wouldVote).map((voter) => voter.raft.id);
  // A voter may campaign until its removal is committed (thesis §4.2.2).
  const mayCampaign = !isAbstaining && (isVoter(config, id) || isVoter(previousConfig ?? config, id));
  return mayCampaign && isQuorum(config, (voter) => voters.includes(voter));
}

/**
 * Lists the situations in which a damaged node lacks entries after a turn, so that a report shows that they occurred.
 */
export function listLossSituations(
  { plan, scheduler, nemesis }: RunState,
  id: NodeId,
  { observation, sentVotes }: Extract<HostResult, { readonly kind: 'up' }>,
): readonly string[] {
  const { damagedNodes } = nemesis.diskFaults;
  if (!observation.isAbstaining || !damagedNodes.has(id)) return [];
  const isAbstaining = (other: NodeId): boolean => scheduler.node(other).observation?.isAbstaining === true;
  const voters = scheduler.config?.voters;
  const situations = {
    'on several nodes at once': [...damagedNodes].some((other) => other !== id && isAbstaining(other)),
    'with two voters': voters?.length === 2,
    'after the voters have changed': voters !== undefined && String(voters) !== String(plan.nodeSettings.voters),
    'and the node voted': sentVotes.length > 0,
  };
  return Object.entries(situations).flatMap(([situation, isTrue]) => (isTrue ? [situation] : []));
}
