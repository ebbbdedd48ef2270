/**
 * Counts the situations that the adversary has reached, from the states of the nodes. If the adversary cannot drive a
 * node, its runs break no property whatever the node's bugs are, so a stage passes only if enough has happened in them.
 */

import { formatCount } from '../../lib/units.ts';
import type { Situations, Stage } from '../protocol.ts';
import { countCommonEntries } from './safety.ts';
import type { Step } from './simulation.ts';
import { isElectionWin } from './trace.ts';

interface Requirement {
  readonly situation: keyof Situations;
  readonly firstStage: Stage;
  /** This is set if later stages do not need the situation, because a node may attempt them without `firstStage`. */
  readonly isOwnStageOnly?: boolean;
  /** The least count with which a stage passes. It is about a tenth of what the solutions in test/lab reach. */
  readonly countMin: number;
}

const REQUIREMENTS: readonly Requirement[] = [
  { situation: 'electionsWon', firstStage: 1, countMin: 100 },
  { situation: 'contestedTerms', firstStage: 1, countMin: 5 },
  { situation: 'longestLog', firstStage: 2, countMin: 10 },
  { situation: 'logsRepaired', firstStage: 2, countMin: 20 },
  { situation: 'commitsAcrossTerms', firstStage: 3, countMin: 20 },
  { situation: 'restartsWithState', firstStage: 4, countMin: 100 },
  { situation: 'snapshotsTaken', firstStage: 5, isOwnStageOnly: true, countMin: 50 },
  { situation: 'snapshotsInstalled', firstStage: 5, isOwnStageOnly: true, countMin: 10 },
  { situation: 'readsAnswered', firstStage: 6, countMin: 50 },
  { situation: 'readsAtDeposedLeaders', firstStage: 6, countMin: 50 },
];

const FORMATTERS: Readonly<Record<keyof Situations, (count: number) => string>> = {
  electionsWon: (count) => `${formatCount(count, 'election')} won`,
  contestedTerms: (count) => formatCount(count, 'contested term'),
  longestLog: (count) => `a log of ${formatCount(count, 'entry', 'entries')}`,
  logsRepaired: (count) => `${formatCount(count, 'log')} repaired`,
  commitsAcrossTerms: (count) => `${formatCount(count, 'commit')} across terms`,
  restartsWithState: (count) => formatCount(count, 'restart'),
  snapshotsTaken: (count) => `${formatCount(count, 'snapshot')} taken`,
  snapshotsInstalled: (count) => `${formatCount(count, 'snapshot')} installed`,
  readsAnswered: (count) => `${formatCount(count, 'read')} answered`,
  readsAtDeposedLeaders: (count) => `${formatCount(count, 'read')} at deposed leaders`,
};

export const NO_SITUATIONS: Situations = {
  electionsWon: 0,
  contestedTerms: 0,
  longestLog: 0,
  logsRepaired: 0,
  commitsAcrossTerms: 0,
  restartsWithState: 0,
  snapshotsTaken: 0,
  snapshotsInstalled: 0,
  readsAnswered: 0,
  readsAtDeposedLeaders: 0,
};

function listRequirements(stage: Stage): readonly Requirement[] {
  return REQUIREMENTS.filter(({ firstStage, isOwnStageOnly }) =>
    isOwnStageOnly ? firstStage === stage : firstStage <= stage,
  );
}

/** Returns `earlier` plus the situations in the steps of one run. */
export function addSituations(earlier: Situations, steps: readonly Step[]): Situations {
  const counts = { ...earlier };
  const candidatesByTerm = new Map<number, Set<number>>();
  const restartedNodes = new Set<number>();
  let lastLeaderTerm = 0;

  for (const step of steps) {
    const { node, input, previousState, state } = step;
    const { role, currentTerm, log, commitIndex } = state;
    counts.longestLog = Math.max(counts.longestLog, log.length);

    if (input.kind === 'restart') {
      if (previousState.votedFor !== null || previousState.log.length > 0) restartedNodes.add(node);
      continue;
    }
    if (step.sent.length > 0 && restartedNodes.has(node)) {
      restartedNodes.delete(node);
      counts.restartsWithState += 1;
    }

    if (isElectionWin(step)) counts.electionsWon += 1;
    if (role === 'candidate') {
      candidatesByTerm.set(currentTerm, (candidatesByTerm.get(currentTerm) ?? new Set<number>()).add(node));
    }

    if (log !== previousState.log && countCommonEntries(previousState.log, log) < previousState.log.length) {
      counts.logsRepaired += 1;
    }
    const firstNewCommit = commitIndex > previousState.commitIndex ? log[previousState.commitIndex] : undefined;
    if (role === 'leader' && firstNewCommit !== undefined && firstNewCommit.term < currentTerm) {
      counts.commitsAcrossTerms += 1;
    }

    let hasRestored = false;
    for (const { kind } of step.effects) {
      hasRestored ||= kind === 'restore';
      if (kind === 'answer') counts.readsAnswered += 1;
    }
    if (hasRestored) counts.snapshotsInstalled += 1;
    else if (state.snapshot?.index !== previousState.snapshot?.index) counts.snapshotsTaken += 1;
    if (role === 'leader') lastLeaderTerm = Math.max(lastLeaderTerm, currentTerm);
    if (input.kind === 'read' && currentTerm < lastLeaderTerm) counts.readsAtDeposedLeaders += 1;
  }

  for (const candidates of candidatesByTerm.values()) if (candidates.size > 1) counts.contestedTerms += 1;
  return counts;
}

/** Returns the situations of two sets of runs together. */
export function mergeSituations(first: Situations, second: Situations): Situations {
  const counts = { ...first };
  for (const { situation } of REQUIREMENTS) counts[situation] += second[situation];
  return { ...counts, longestLog: Math.max(first.longestLog, second.longestLog) };
}

/** Describes the two situations that say most about a stage, such as `812 elections won and 97 contested terms`. */
export function formatSituations(stage: Stage, situations: Situations): string {
  return listRequirements(stage)
    .slice(-2)
    .map(({ situation }) => FORMATTERS[situation](situations[situation]))
    .join(' and ');
}

/** Says what the runs of a stage lack for a pass. Returns undefined if they have reached enough. */
export function explainShortfall(stage: Stage, situations: Situations): string | undefined {
  const texts = listRequirements(stage)
    .filter((each) => situations[each.situation] < each.countMin)
    .map(({ situation, countMin }) => `${FORMATTERS[situation](situations[situation])} (a pass needs ${countMin})`);
  return texts.length === 0 ? undefined : `The adversary reached ${new Intl.ListFormat('en').format(texts)}.`;
}
