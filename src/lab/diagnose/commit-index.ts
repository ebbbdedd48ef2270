/** Finds the step at which a node's commitIndex moved against "State" in Figure 2: up in a restart, or down. */

import {
  type Detector,
  type Finding,
  type Trace,
  createFinding,
  formatLog,
  listEarlierSteps,
} from '../search/trace.ts';
import { RULES } from './figure2.ts';

/** A node comes back from a restart with a commitIndex that it never had. Restoring a persisted one is correct. */
export const detectCommitByRestart: Detector = (step, trace) => {
  const { node, input, previousState, state } = step;
  if (input.kind !== 'restart' || step.position === undefined) return undefined;
  const ownSteps = listEarlierSteps(trace, step).filter((earlier) => earlier.node === node);
  if (ownSteps.some((earlier) => earlier.state.commitIndex >= state.commitIndex)) return undefined;

  const crashText = `n${node} crashes with commitIndex ${previousState.commitIndex}`;
  const restartText = `restarts with commitIndex ${state.commitIndex} and the log ${formatLog(state)}`;
  const text = `${crashText}, and ${restartText}, before any message has reached it.`;
  return createFinding(step, text, RULES.commitIndex);
};

/**
 * Finds the last step since a node's start in which its commitIndex fell from `index` or above to below it. A fall is
 * no mistake by itself, because a literal implementation of Figure 2 has some, so the caller names the index at which
 * harm was done.
 */
export function findCommitIndexFall({ steps }: Trace, node: number, index: number): Finding | undefined {
  const ownSteps = steps.filter((step) => step.node === node);
  const startPosition = ownSteps.findLastIndex(({ input }) => input.kind === 'restart');
  const step = ownSteps
    .slice(startPosition + 1)
    .findLast(({ previousState, state }) => previousState.commitIndex >= index && state.commitIndex < index);
  if (step === undefined) return undefined;

  const { previousState, state, receivedMessage } = step;
  const text = `The commitIndex of n${node} falls from ${previousState.commitIndex} to ${state.commitIndex} in this step.`;
  if (receivedMessage?.purpose === 'append request') {
    return createFinding(step, text, RULES.commitIndex, RULES.followerCommit);
  }
  if (previousState.role === 'leader' && state.role === 'leader') {
    return createFinding(step, text, RULES.commitIndex, RULES.leaderCommit);
  }
  return createFinding(step, text, RULES.commitIndex);
}
