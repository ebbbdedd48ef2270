/**
 * Explains why a damaged cluster has no leader although all other faults have ended. A reason counts only if the
 * observed logs prove that no node can be elected. The proof uses no code of the Raft core.
 */
import type { NodeId } from '../../raft/entry.ts';
import { isVoter } from '../../raft/membership.ts';
import type { HostResult, Observation } from '../engine/host.ts';
import { isQuorum } from './config-checker.ts';
import type { RunState } from './run-state.ts';

/** The prefixes of the code paths (see `PathCoverage`) under which a run reports its losses and its outage. */
export const LOSS_PATH = 'has lost entries: ';
export const OUTAGE_PATH = 'ends without a leader: ';

/** README.md describes these kinds. */
export type Outage = 'too many voters cannot start' | 'a loss of unknown extent' | 'no voter has the lost entries';

/** Returns why no node can be elected, or undefined if one can be, or if damage is not the reason. */
export function findOutage({ scheduler, serviceManager, nemesis }: RunState): Outage | undefined {
  const running = scheduler.nodes.flatMap(({ observation }) => observation ?? []);
  // A node is abandoned only after it has reported corruption on a disk that really was damaged.
  const { abandonedNodes } = serviceManager;
  if (running.length + abandonedNodes.size < scheduler.nodes.length) return undefined;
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
