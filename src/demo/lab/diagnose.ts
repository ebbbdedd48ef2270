/**
 * Finds the cause of a violation, and the rules of Figure 2 to read again. A diagnosis is only a hint, and never changes whether
 * a run passes.
 */
import { at, unreachable } from '../../lib/assert.ts';
import { RULES } from './figure2.ts';
import {
  detectWinWithoutMajority,
  detectKeptRole,
  detectLostState,
  detectSecondVote,
  detectStaleResponse,
  detectWrongArguments,
  detectWrongCommand,
  detectWrongCommit,
  detectWrongLeader,
  detectWrongMatchIndex,
  detectWrongMerge,
  detectWrongVote,
} from './mistakes.ts';
import type { Failure } from './protocol.ts';
import type { Property, Violation } from './safety.ts';
import { explainLostCommand, explainLostLeader, explainNoLeader, explainStorm } from './stalls.ts';
import { type Finding, type Trace, createFinding, createTrace, detect } from './trace.ts';
import type { World } from './world.ts';

/** The rules that ensure each property. A report lists them if the faulty step cannot be identified. */
const RULES_BY_PROPERTY: Readonly<Record<Property, readonly string[]>> = {
  'Election Safety': [RULES.vote, RULES.majority, RULES.votedFor],
  'Leader Append-Only': [RULES.appendTerm, RULES.higherTerm, RULES.command],
  'Log Matching': [RULES.consistency, RULES.conflict, RULES.append],
  'Leader Completeness': [RULES.upToDate, RULES.earlierEntries],
  'State Machine Safety': [RULES.consistency, RULES.conflict, RULES.followerCommit],
  'Committed is stored': [RULES.conflict, RULES.leaderCommit],
  'matchIndex is true': [RULES.replicate, RULES.leaderState],
  'Apply in order': [RULES.apply],
  'Terms only grow': [RULES.higherTerm, RULES.staleMessage],
  'A leader is elected': [RULES.campaign, RULES.vote, RULES.electionTimer],
  'A leader stays': [RULES.heartbeat, RULES.electionTimer, RULES.concede],
  'Commands arrive': [RULES.command, RULES.replicate, RULES.consistency],
  'Commands are applied': [RULES.leaderCommit, RULES.followerCommit, RULES.apply],
  'No storm': [RULES.heartbeat, RULES.replicate],
  'No exception': [],
};

// One mistake makes later steps of correct code look wrong, so each list puts causes before their consequences. Only the mistakes
// that can break the violated property are searched for, because an unfinished solution still lacks the rules of later stages.
const ELECTION_MISTAKES = [detectLostState, detectKeptRole, detectSecondVote, detectWinWithoutMajority];
const LOG_MISTAKES = [
  detectLostState,
  detectKeptRole,
  detectWrongCommand,
  detectWrongArguments,
  detectWrongLeader,
  detectWrongMerge,
];
const MATCH_MISTAKES = [...LOG_MISTAKES, detectStaleResponse, detectWrongMatchIndex];
const COMMIT_MISTAKES = [...MATCH_MISTAKES, detectWrongVote, detectWrongCommit, ...ELECTION_MISTAKES];

function findCause(trace: Trace, { property, nodes }: Violation): Finding | undefined {
  const { world } = trace;
  const last = at(trace.steps, trace.steps.length - 1);
  const { node, before, state, received } = last;
  switch (property) {
    case 'Election Safety':
      return detect(trace, [...ELECTION_MISTAKES, detectWrongVote]);
    case 'Leader Append-Only':
    case 'Log Matching':
      return detect(trace, LOG_MISTAKES);
    case 'matchIndex is true':
      return detect(trace, MATCH_MISTAKES);
    case 'Leader Completeness':
    case 'State Machine Safety':
    case 'Committed is stored':
      return detect(trace, COMMIT_MISTAKES);
    case 'Apply in order': {
      const text = `n${node} applies ${last.applied.slice(0, 8).join(', ')} in this step, in which its commitIndex goes from ${before.commitIndex} to ${state.commitIndex}.`;
      return createFinding(last, text, RULES.apply);
    }
    case 'Terms only grow':
      if (received === undefined) return undefined;
      return createFinding(
        last,
        `n${node} lowers its term on a message that n${received.from} sent in term ${received.sender.currentTerm}.`,
        ...RULES_BY_PROPERTY[property],
      );
    case 'A leader is elected':
      return (
        detect(trace, [detectWrongArguments]) ??
        explainNoLeader(
          trace,
          nodes.map((id) => world.node(id)),
        )
      );
    case 'A leader stays':
      return detect(trace, [detectWrongArguments]) ?? explainLostLeader(trace);
    case 'Commands arrive':
    case 'Commands are applied':
      return detect(trace, MATCH_MISTAKES) ?? explainLostCommand(trace, world.node(at(nodes, 0)));
    case 'No storm':
      return last.atMs === undefined ? undefined : explainStorm(trace);
    case 'No exception':
      return undefined;
    default:
      return unreachable(property);
  }
}

/** Diagnoses a run that has ended with a violation. The step of the cause is a position in `world.steps`. */
export function diagnose(world: World, violation: Violation): Pick<Failure, 'cause' | 'reread'> {
  const finding = findCause(createTrace(world), violation);
  if (finding === undefined) return { reread: RULES_BY_PROPERTY[violation.property] };
  const { text, step, reread } = finding;
  if (step === undefined) return { cause: { text }, reread };
  return {
    cause: { text, node: step.node, ...(step.position === undefined ? {} : { step: step.position }) },
    reread,
  };
}
