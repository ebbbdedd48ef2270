/** Plays a level on a cluster in virtual time. Each call starts a new run, so one cluster can be reused for many levels. */
import { hadNoEffect, OxideError } from '../../lib/errors.ts';
import { ExpectationFailure } from '../../sim/engine/selectors.ts';
import { type Action, formatAction, resolveLeader, performAction } from '../../sim/script/action.ts';
import type { Condition } from '../../sim/script/conditions.ts';
import type { Executor } from '../../sim/script/executor.ts';
import { waitForNextLine } from '../../sim/script/script.ts';
import { actIn, goalsOf, takePosition } from './lesson.ts';
import type { Level } from './level.ts';

/** Time keeps running for this long after the last action, so that the action can take effect. */
const AFTER_MS = 3000;

export interface Played {
  /** The evidence that each goal was met, or undefined if the level was not solved. */
  readonly evidence: readonly string[] | undefined;
  /** The virtual time that has passed since the end of the prelude. */
  readonly tookMs: number;
  /**
   * The outcome of each line of the prelude, followed by that of each played line. A response that arrives later still updates
   * its outcome.
   */
  readonly outcomes: readonly Outcome[];
}

interface Outcome {
  isPending: boolean;
  /** The reason why the line did not take effect. */
  failure?: string | undefined;
}

/**
 * Plays script lines until the level is solved or the lines end. A failed line does not stop the run, just as it would not stop a
 * learner.
 */
export async function playLevel(level: Level, lines: readonly string[], stage: Executor): Promise<Played> {
  // If a script waits for a rejection, or a level has one as its goal, a rejected request is intended and is not a failure.
  const mayReject = [...level.goals, ...level.before, ...lines].some((text) =>
    /^(?:run until )?refused\b/.test(text),
  );
  const outcomes: Outcome[] = [];
  const play = async (line: string, perform: (act: Action) => Promise<unknown>): Promise<void> => {
    const outcome: Outcome = { isPending: true };
    outcomes.push(outcome);
    const act = actIn(line);
    const ended = attempt(act, stage, perform, mayReject);
    await waitForNextLine(
      act,
      ended.then((failure) => Object.assign(outcome, { isPending: false, failure })),
    );
  };
  await takePosition({ ...level, before: [] }, stage);
  for (const line of level.before) await play(line, (act) => performAction(act, stage));
  const goals = goalsOf(level);
  if (stage.evidence(goals) !== undefined)
    throw new OxideError(
      'bad_request',
      `the goals (line ${level.lineNumbers.goals.join(', ')}) are met before the learner does anything`,
    );
  const startMs = stage.clock.nowMs();
  for (const line of [...lines, `run ${AFTER_MS}ms`]) {
    await play(line, (act) => (act.kind === 'runFor' ? wait(act, goals, stage) : stage.perform(act)));
    if (stage.evidence(goals) !== undefined) break;
  }
  return { evidence: stage.evidence(goals), tookMs: stage.clock.nowMs() - startMs, outcomes };
}

/** Describes the state of the cluster in which a condition does not hold. Returns undefined if it holds. */
export function explainMismatch(condition: Condition, stage: Executor): string | undefined {
  const found = stage.mismatch(condition);
  if (found === undefined) return undefined;
  const { leader, term } = stage.cluster.view();
  return found === `leader n${leader}` ? `n${leader} leads term ${term}` : `found ${found}`;
}

/** Lets time run, and stops it as soon as the goals are met. @throws ExpectationFailure if the awaited condition never held */
async function wait(
  { ms, until }: Action<'runFor'>,
  goals: readonly Condition[],
  stage: Executor,
): Promise<void> {
  const isDone = (): boolean =>
    goals.every((goal) => stage.holds(goal)) || (until !== undefined && stage.holds(until));
  if (!(await stage.time.runFor(ms, isDone)) && until !== undefined)
    throw new ExpectationFailure(`after ${ms} ms, ${explainMismatch(until, stage)}`);
}

/**
 * Executes an action and waits for its end. Returns the reason if it fails. A request whose outcome is unknown has not failed.
 */
async function attempt(
  act: Action,
  stage: Executor,
  perform: (act: Action) => Promise<unknown>,
  mayReject: boolean,
): Promise<string | undefined> {
  const { leader, nodes } = stage.cluster.view();
  // In a request, only `via` names a node, because a value may look like a node's name. A wait may name a node that is still
  // being added.
  const names = formatAction(act).match(act.kind === 'request' ? /(?<= via )n\d+$/ : /\bn\d+\b/g);
  const missing = names?.find((name) => !nodes.some(({ id }) => name === `n${id}`));
  if (missing !== undefined && act.kind !== 'runFor') return `there is no ${missing}`;
  try {
    await perform(resolveLeader(act, leader));
    return undefined;
  } catch (error) {
    if (error instanceof ExpectationFailure) return error.message;
    if (!(error instanceof OxideError)) throw error;
    return act.kind === 'request' && (mayReject || !hadNoEffect(error)) ? undefined : error.message;
  }
}
