/**
 * Plays a level on a cluster in virtual time. Each call starts a new run, so one cluster can be reused for many levels.
 */

import { hadNoEffect, OxideError } from '../../lib/errors.ts';
import { type Action, formatAction, resolveLeader, performAction } from '../../script/action.ts';
import type { Condition } from '../../script/conditions.ts';
import type { Executor } from '../../script/executor.ts';
import { waitForNextLine } from '../../script/script.ts';
import { ExpectationFailure } from '../../sim/engine/selectors.ts';
import { watchForDeadEnd } from './dead-end.ts';
import { parseAction, parseGoals, startLesson } from './lesson.ts';
import { actsOnCluster, type Level } from './level.ts';

/** Time keeps running for at most this long after the last action, so that the action can take effect. */
const FINAL_RUN_MS = 3000;

export interface PlayResult {
  /** For each goal, a description of the state or event that met it. Undefined if the level was not solved. */
  readonly evidence: readonly string[] | undefined;
  /** The virtual time that has passed since the end of the prelude. */
  readonly elapsedMs: number;
  /**
   * The outcomes of the prelude's lines, followed by the outcomes of the played lines. If a response arrives after
   * `playLevel` has returned, the outcome of its line is still updated.
   */
  readonly outcomes: readonly Outcome[];
}

interface Outcome {
  isPending: boolean;
  /** The reason why the line did not take effect. */
  failure?: string | undefined;
}

/**
 * Plays script lines until the level is solved or the lines end. A failed line does not stop the run, just as it would
 * not stop a student.
 */
export async function playLevel(level: Level, lines: readonly string[], executor: Executor): Promise<PlayResult> {
  const outcomes = await playPrelude(level, lines, executor);
  const earlyWin = describeEarlyWin(level, executor);
  if (earlyWin !== undefined) throw new OxideError('bad_request', earlyWin);

  const goals = parseGoals(level);
  const startMs = executor.clock.nowMs();
  for (const [i, line] of [...lines, `run ${FINAL_RUN_MS}ms`].entries()) {
    const isLast = !lines.slice(i).some(actsOnCluster);
    const perform = (action: Action): Promise<unknown> =>
      action.kind === 'runFor' ? runUntilConditionOrGoals(action, level, executor, isLast) : executor.perform(action);
    outcomes.push(await playLine(line, executor, perform, expectsRejection(level, lines)));
    if (executor.findEvidence(goals) !== undefined) break;
  }
  return { evidence: executor.findEvidence(goals), elapsedMs: executor.clock.nowMs() - startMs, outcomes };
}

/** Starts a run, and returns the outcomes of the prelude's lines. `lines` are those that will follow it. */
export async function playPrelude(level: Level, lines: readonly string[], executor: Executor): Promise<Outcome[]> {
  await startLesson({ ...level, prelude: [] }, executor);
  const perform = (action: Action): Promise<unknown> => performAction(action, executor);
  const outcomes: Outcome[] = [];
  for (const line of level.prelude) {
    outcomes.push(await playLine(line, executor, perform, expectsRejection(level, lines)));
  }
  return outcomes;
}

/** Call this at the end of the prelude. It says so if the goals hold already. */
export function describeEarlyWin(level: Level, executor: Executor): string | undefined {
  if (executor.findEvidence(parseGoals(level)) === undefined) return undefined;
  return `the goals (line ${level.lineNumbers.goals.join(', ')}) are met before the student does anything`;
}

/** A rejected request is not a failure if the script waits for a rejection, or if a rejection is a goal of the level. */
function expectsRejection({ goals, prelude }: Level, lines: readonly string[]): boolean {
  return [...goals, ...prelude, ...lines].some((text) => /^(?:run until )?refused\b/.test(text));
}

async function playLine(
  line: string,
  executor: Executor,
  perform: (action: Action) => Promise<unknown>,
  isRejectionExpected: boolean,
): Promise<Outcome> {
  const outcome: Outcome = { isPending: true };
  const action = parseAction(line);
  const completion = tryAction(action, executor, perform, isRejectionExpected);
  await waitForNextLine(
    action,
    completion.then((failure) => Object.assign(outcome, { isPending: false, failure })),
  );
  return outcome;
}

/** Describes what the cluster does instead of meeting `condition`. Returns undefined if the condition holds. */
export function explainMismatch(condition: Condition, executor: Executor): string | undefined {
  const mismatch = executor.findMismatch(condition);
  if (mismatch === undefined) return undefined;
  const { leader, term } = executor.cluster.view();
  return mismatch === `leader n${leader}` ? `n${leader} leads term ${term}` : `found ${mismatch}`;
}

/**
 * Lets time run until the action's `until` condition holds or the goals are met, for at most `ms`. The wait ends at a
 * dead end for both, unless it is a fixed delay before another action.
 *
 * @throws ExpectationFailure if the action has an `until` condition and the time runs out
 */
async function runUntilConditionOrGoals(
  { ms, until }: Action<'runFor'>,
  level: Level,
  executor: Executor,
  isLast: boolean,
): Promise<void> {
  const targets = until === undefined ? [level] : [level, { ...level, goals: [until.text] }];
  const watchers = targets.map((target) => watchForDeadEnd(target, executor));
  const isDone = (): boolean => targets.some((each) => parseGoals(each).every((goal) => executor.isConditionMet(goal)));
  const isStuck = (): boolean => !watchers.map((findDeadEnd) => findDeadEnd()).includes(undefined);
  await executor.time.runFor(ms, () => isDone() || ((isLast || until !== undefined) && isStuck()));
  if (until !== undefined && !isDone()) throw new ExpectationFailure(`instead, ${explainMismatch(until, executor)}`);
}

/**
 * Executes an action and waits for it to finish. Returns the reason if it fails. A request whose outcome is unknown
 * does not count as failed.
 */
async function tryAction(
  action: Action,
  executor: Executor,
  perform: (action: Action) => Promise<unknown>,
  isRejectionExpected: boolean,
): Promise<string | undefined> {
  const { leader, nodes } = executor.cluster.view();
  // Check that the nodes named by the action exist. In a request, only the `via` suffix is checked, because a key or
  // value may look like a node name. A `run until` line is exempt, because it may name a node that is still being
  // added.
  const nodeNames = formatAction(action).match(action.kind === 'request' ? /(?<= via )n\d+$/ : /\bn\d+\b/g);
  const missingNode = nodeNames?.find((name) => !nodes.some(({ id }) => name === `n${id}`));
  if (missingNode !== undefined && action.kind !== 'runFor') return `there is no ${missingNode}`;

  try {
    await perform(resolveLeader(action, leader));
    return undefined;
  } catch (error) {
    if (error instanceof ExpectationFailure) return error.message;
    if (!(error instanceof OxideError)) throw error;
    return action.kind === 'request' && (isRejectionExpected || !hadNoEffect(error)) ? undefined : error.message;
  }
}
