/**
 * Finds the cause of a violation, and the rules of the paper that the student should read again. A diagnosis is only a
 * hint, and never changes whether a run passes.
 */

import { at, unreachable } from '../../lib/assert.ts';
import type { Failure } from '../protocol.ts';
import type { Property, Violation } from '../search/safety.ts';
import type { LabSimulation } from '../search/simulation.ts';
import {
  type Finding,
  type Trace,
  type TracedStep,
  createFinding,
  createTrace,
  runDetectors,
} from '../search/trace.ts';
import { detectCommitByRestart, findCommitIndexFall } from './commit-index.ts';
import { OPTIONAL_RULES, RULES } from './figure2.ts';
import {
  detectWinWithoutMajority,
  detectMissedStepDown,
  detectLostState,
  detectAppendByDeposedLeader,
  detectSecondVote,
  detectStaleResponse,
  detectStaleVote,
  detectWrongArguments,
  detectWrongLeaderLog,
  detectWrongCommit,
  detectAppendFromOtherTerm,
  detectWrongMatchIndex,
  detectWrongFollowerLog,
  detectWrongVote,
} from './mistakes.ts';
import { explainStaleRead, explainUnansweredRead } from './reads.ts';
import { addSnapshotContext, correctRemedy, findSnapshotMistake } from './snapshots.ts';
import { explainUnappliedCommand, explainLostLeader, explainNoLeader, explainMessageStorm } from './stalls.ts';

/** The rules that ensure each property. A report lists them if the faulty step cannot be identified. */
const RULES_BY_PROPERTY: Readonly<Record<Property, readonly string[]>> = {
  'Election Safety': [RULES.grantVote, RULES.majority, RULES.votedFor],
  'Leader Append-Only': [RULES.staleAppendRequest, RULES.higherTerm, RULES.clientCommand],
  'Log Matching': [RULES.consistencyCheck, RULES.conflict, RULES.append],
  'Leader Completeness': [RULES.upToDate, RULES.earlierTermEntries],
  'State Machine Safety': [RULES.consistencyCheck, RULES.conflict, RULES.followerCommit],
  'Committed is stored': [RULES.conflict, RULES.leaderCommit],
  'matchIndex is true': [RULES.replicate, RULES.leaderState],
  'Apply in order': [RULES.apply],
  'Snapshot is true': [OPTIONAL_RULES.takeSnapshot, OPTIONAL_RULES.snapshotArguments],
  'Reads are fresh': [OPTIONAL_RULES.newLeaderRead, OPTIONAL_RULES.deposedLeaderRead],
  'Terms only grow': [RULES.higherTerm, RULES.staleMessage],
  'A leader is elected': [RULES.campaign, RULES.grantVote, RULES.electionTimer],
  'A leader stays': [RULES.heartbeat, RULES.electionTimer, RULES.candidateStepDown],
  'Commands arrive': [RULES.clientCommand, RULES.replicate, RULES.consistencyCheck],
  'Commands are applied': [RULES.leaderCommit, RULES.followerCommit, RULES.apply],
  'Reads are answered': [OPTIONAL_RULES.readWithoutEntry],
  'No storm': [RULES.heartbeat, RULES.replicate],
  'No exception': [],
};

// One mistake makes later steps of correct code look wrong, so each list puts causes before their consequences. A list
// contains only the detectors that are relevant to the violated property. Other detectors could report rules of later
// stages, which the student has not implemented yet.
const ELECTION_DETECTORS = [
  detectLostState,
  detectMissedStepDown,
  detectSecondVote,
  detectStaleVote,
  detectWinWithoutMajority,
];
const LOG_DETECTORS = [
  detectLostState,
  detectMissedStepDown,
  detectAppendByDeposedLeader,
  detectWrongLeaderLog,
  detectWrongArguments,
  detectAppendFromOtherTerm,
  detectWrongFollowerLog,
];
const MATCH_INDEX_DETECTORS = [...LOG_DETECTORS, detectStaleResponse, detectWrongMatchIndex];
const COMMIT_DETECTORS = [
  detectCommitByRestart,
  ...MATCH_INDEX_DETECTORS,
  detectWrongVote,
  detectWrongCommit,
  ...ELECTION_DETECTORS,
];

/** Explains a step that applies the wrong command. If it commits an index for the second time, the fall is the cause. */
function explainWrongApply(trace: Trace, step: TracedStep): Finding {
  const { node, previousState, state, applied } = step;
  const commandsText = applied.slice(0, 8).join(', ');
  const commitText = `its commitIndex goes from ${previousState.commitIndex} to ${state.commitIndex}`;

  const fall = findCommitIndexFall(trace, node, Math.min(previousState.commitIndex, state.commitIndex) + 1);
  if (fall === undefined) {
    return createFinding(step, `n${node} applies ${commandsText} in this step, in which ${commitText}.`, RULES.apply);
  }
  const text = `${fall.text} In the last step ${commitText}, and it applies ${commandsText}.`;
  return createFinding(fall.step, text, ...fall.rulesToReread, RULES.apply);
}

function findCause(trace: Trace, violation: Violation): Finding | undefined {
  const { property, nodes } = violation;
  const { simulation } = trace;
  const lastStep = at(trace.steps, trace.steps.length - 1);
  const { node, receivedMessage } = lastStep;

  switch (property) {
    case 'Election Safety':
      return runDetectors(trace, [...ELECTION_DETECTORS, detectWrongVote]);
    case 'Leader Append-Only':
    case 'Log Matching':
      return runDetectors(trace, LOG_DETECTORS);
    case 'matchIndex is true':
      return runDetectors(trace, MATCH_INDEX_DETECTORS);
    case 'Leader Completeness':
    case 'State Machine Safety':
    case 'Committed is stored':
      return runDetectors(trace, COMMIT_DETECTORS);
    case 'Apply in order':
      return runDetectors(trace, [detectCommitByRestart]) ?? explainWrongApply(trace, lastStep);
    case 'Terms only grow': {
      if (receivedMessage === undefined) return undefined;
      const { from, senderState } = receivedMessage;
      const text = `n${node} lowers its term on a message that n${from} sent in term ${senderState.currentTerm}.`;
      return createFinding(lastStep, text, ...RULES_BY_PROPERTY[property]);
    }
    case 'A leader is elected':
      return (
        runDetectors(trace, [detectAppendByDeposedLeader, detectWrongArguments]) ??
        explainNoLeader(
          trace,
          nodes.map((id) => simulation.node(id)),
        )
      );
    case 'A leader stays':
      return runDetectors(trace, [detectAppendByDeposedLeader, detectWrongArguments]) ?? explainLostLeader(trace);
    case 'Commands arrive':
    case 'Commands are applied':
      return (
        runDetectors(trace, [detectCommitByRestart, ...MATCH_INDEX_DETECTORS]) ??
        explainUnappliedCommand(trace, violation)
      );
    case 'No storm':
      if (lastStep.atMs === undefined) return undefined;
      return runDetectors(trace, [detectAppendByDeposedLeader]) ?? explainMessageStorm(trace);
    case 'Reads are fresh':
      return explainStaleRead(trace, violation);
    case 'Reads are answered':
      return simulation.node(at(nodes, 0)).state.role === 'leader'
        ? explainUnansweredRead(trace, violation)
        : explainLostLeader(trace);
    case 'No exception':
      return runDetectors(trace, [detectAppendByDeposedLeader, detectWrongArguments]);
    case 'Snapshot is true':
      return undefined;
    default:
      return unreachable(property);
  }
}

/** Diagnoses a run that has ended with a violation. `cause.step` in the result is an index into `simulation.steps`. */
export function diagnose(simulation: LabSimulation, violation: Violation): Pick<Failure, 'cause' | 'reread' | 'error'> {
  const trace = createTrace(simulation);
  const { error } = violation.details;
  return { ...(error && { error: correctRemedy(trace, error) }), ...explainViolation(trace, violation) };
}

function explainViolation(trace: Trace, violation: Violation): Pick<Failure, 'cause' | 'reread'> {
  const { simulation } = trace;
  // A mistake with a snapshot makes the steps of Figure 2 look wrong, so it is looked for first.
  const finding = simulation.hasSnapshots
    ? (findSnapshotMistake(trace, violation) ?? addSnapshotContext(findCause(trace, violation)))
    : findCause(trace, violation);
  if (finding === undefined) return { reread: RULES_BY_PROPERTY[violation.property] };
  const { step, rulesToReread } = finding;
  const hasRepeat = simulation.steps.some(({ input }) => input.kind === 'command' && input.isRepeated);
  const text = hasRepeat ? `${finding.text} In this run, two commands have the same text.` : finding.text;
  if (step === undefined) return { cause: { text }, reread: rulesToReread };
  return {
    cause: { text, node: step.node, ...(step.position === undefined ? {} : { step: step.position }) },
    reread: rulesToReread,
  };
}
