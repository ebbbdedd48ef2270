/** Plays a level on a cluster in virtual time. Every play starts a new run, so one cluster can serve many. */
import { at } from '../../lib/assert.ts';
import { OxideError } from '../../lib/errors.ts';
import { ExpectationFailure } from '../../sim/engine/selectors.ts';
import { type Act, atNode, nodeIn, performAct } from '../../sim/script/action.ts';
import type { Condition } from '../../sim/script/conditions.ts';
import { actIn, goalsOf, takePosition } from './lesson.ts';
import type { Level } from './level.ts';
import { nextLineAfter } from '../../sim/script/script.ts';
import type { Stage } from '../../sim/script/executor.ts';

/** Time for the effects of the last act. */
const AFTER_MS = 3000;

/** The result of a play. */
export interface Played {
  /** The proof of each goal; undefined if the level was not solved. */
  readonly evidence: readonly string[] | undefined;
  /** Time since the start of the learner's part. */
  readonly tookMs: number;
  /** The lines that did not do what they say, in order. */
  readonly failures: readonly LineFailure[];
}

interface LineFailure {
  /** The position of the line among those that were played. */
  readonly index: number;
  /** `impossible`: the action was skipped. `timedOut`: the condition of a `run until` never held. */
  readonly kind: 'impossible' | 'timedOut';
  readonly why: string;
}

/**
 * Plays a level with these lines of a script, until it is solved or the lines end. The play goes on after a line has failed, as it
 * does for a learner.
 *
 * @throws OxideError if a line of the prelude fails, or if the goals are met before the first action
 */
export async function playLevel(level: Level, lines: readonly string[], stage: Stage): Promise<Played> {
  await takePosition({ ...level, before: [] }, stage);
  for (const [i, line] of level.before.entries()) {
    const why = await attempt(actIn(line), stage, (act) => performAct(act, stage));
    if (why !== undefined)
      throw new OxideError('bad_request', `line ${at(level.lineNumbers.before, i)}: "${line}": ${why}`);
  }
  const goals = goalsOf(level);
  if (goals.length > 0 && stage.evidence(goals) !== undefined)
    throw new OxideError(
      'bad_request',
      `the goals (line ${level.lineNumbers.goals.join(', ')}) are met before the learner does anything`,
    );
  const startMs = stage.clock.nowMs();
  const failures: LineFailure[] = [];
  let evidence: Played['evidence'];
  for (const [index, line] of [...lines, `run ${AFTER_MS}ms`].entries()) {
    const act = actIn(line);
    const isWait = act.kind === 'runFor';
    const why = isWait
      ? await wait(act, goals, stage)
      : await attempt(act, stage, (each) => stage.perform(each));
    evidence = stage.evidence(goals);
    if (why !== undefined) failures.push({ index, kind: isWait ? 'timedOut' : 'impossible', why });
    if (evidence !== undefined) break;
  }
  return { evidence, tookMs: stage.clock.nowMs() - startMs, failures };
}

/** Describes the state of the cluster in which a condition does not hold. Returns undefined if it holds. */
export function explainMismatch(condition: Condition, stage: Stage): string | undefined {
  const found = stage.mismatch(condition);
  if (found === undefined) return undefined;
  const { leader, term } = stage.cluster.view();
  return found === `leader n${leader}` ? `n${leader} leads term ${term}` : `found ${found}`;
}

/** Lets time run, and stops it as soon as the goals are met. Returns the reason if the awaited condition never held. */
async function wait(
  { ms, until }: Act<'runFor'>,
  goals: readonly Condition[],
  stage: Stage,
): Promise<string | undefined> {
  const isDone = (): boolean =>
    stage.evidence(goals) !== undefined || (until !== undefined && stage.holds(until));
  if ((await stage.time.runFor(ms, isDone)) || until === undefined) return undefined;
  return `after ${ms} ms, ${explainMismatch(until, stage)}`;
}

/** Carries out an action. Returns the reason if it is impossible. A request that the cluster rejects is a possible action. */
async function attempt(
  wanted: Act,
  stage: Stage,
  perform: (act: Act) => Promise<unknown>,
): Promise<string | undefined> {
  const { leader, nodes } = stage.cluster.view();
  try {
    const act = atNode(wanted, leader);
    const node = act.kind === 'request' && act.via !== 0 ? act.via : nodeIn(act);
    if (node !== undefined && !nodes.some(({ id }) => id === node)) return `there is no n${node}`;
    await nextLineAfter(act, perform(act));
    return undefined;
  } catch (error) {
    if (error instanceof OxideError || error instanceof ExpectationFailure) return error.message;
    throw error;
  }
}
