/** Plays a level on a cluster in virtual time. Every play starts a new run, so one cluster can serve many. */
import { hadNoEffect, OxideError } from '../../lib/errors.ts';
import { ExpectationFailure } from '../../sim/engine/selectors.ts';
import { type Act, actText, atNode, performAct } from '../../sim/script/action.ts';
import type { Condition } from '../../sim/script/conditions.ts';
import type { Stage } from '../../sim/script/executor.ts';
import { nextLineAfter } from '../../sim/script/script.ts';
import { actIn, goalsOf, takePosition } from './lesson.ts';
import type { Level } from './level.ts';

/** The time that is left for the effects of the last act. */
const AFTER_MS = 3000;

/** The result of a play. */
export interface Played {
  /** The proof of each goal, or undefined if the level was not solved. */
  readonly evidence: readonly string[] | undefined;
  /** The time since the start of the learner's part. */
  readonly tookMs: number;
  /** What has become of each line of the prelude, and then of each line that was played. Later responses still change it. */
  readonly outcomes: readonly Outcome[];
}

interface Outcome {
  isPending: boolean;
  /** Why the line did not take effect. */
  failure?: string | undefined;
}

/** Plays these lines of a script until the level is solved or they end. The play goes on after a failed line, as it does for a learner. */
export async function playLevel(level: Level, lines: readonly string[], stage: Stage): Promise<Played> {
  // A script that waits for a rejection, or a level that has one as its goal, sends such a request on purpose.
  const mayReject = [...level.goals, ...level.before, ...lines].some((text) =>
    /^(?:run until )?refused\b/.test(text),
  );
  const outcomes: Outcome[] = [];
  const play = async (line: string, perform: (act: Act) => Promise<unknown>): Promise<void> => {
    const outcome: Outcome = { isPending: true };
    outcomes.push(outcome);
    const act = actIn(line);
    const ended = attempt(act, stage, perform, mayReject);
    await nextLineAfter(
      act,
      ended.then((failure) => Object.assign(outcome, { isPending: false, failure })),
    );
  };
  await takePosition({ ...level, before: [] }, stage);
  for (const line of level.before) await play(line, (act) => performAct(act, stage));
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
export function explainMismatch(condition: Condition, stage: Stage): string | undefined {
  const found = stage.mismatch(condition);
  if (found === undefined) return undefined;
  const { leader, term } = stage.cluster.view();
  return found === `leader n${leader}` ? `n${leader} leads term ${term}` : `found ${found}`;
}

/** Lets time run, and stops it as soon as the goals are met. @throws ExpectationFailure if the awaited condition never held */
async function wait({ ms, until }: Act<'runFor'>, goals: readonly Condition[], stage: Stage): Promise<void> {
  const isDone = (): boolean =>
    goals.every((goal) => stage.holds(goal)) || (until !== undefined && stage.holds(until));
  if (!(await stage.time.runFor(ms, isDone)) && until !== undefined)
    throw new ExpectationFailure(`after ${ms} ms, ${explainMismatch(until, stage)}`);
}

/** Carries out an act to its end. Returns the reason if it fails. A request whose outcome is unknown has not failed. */
async function attempt(
  act: Act,
  stage: Stage,
  perform: (act: Act) => Promise<unknown>,
  mayReject: boolean,
): Promise<string | undefined> {
  const { leader, nodes } = stage.cluster.view();
  // A value may look like the name of a node, and a wait may be for a node that is still being added.
  const names = actText(act).match(act.kind === 'request' ? /(?<= via )n\d+$/ : /\bn\d+\b/g);
  const missing = names?.find((name) => !nodes.some(({ id }) => name === `n${id}`));
  if (missing !== undefined && act.kind !== 'runFor') return `there is no ${missing}`;
  try {
    await perform(atNode(act, leader));
    return undefined;
  } catch (error) {
    if (error instanceof ExpectationFailure) return error.message;
    if (!(error instanceof OxideError)) throw error;
    return act.kind === 'request' && (mayReject || !hadNoEffect(error)) ? undefined : error.message;
  }
}
