/** Plays a level on a cluster in virtual time. Every play starts a new run, so one cluster can serve many. */
import { OxideError } from '../../lib/errors.ts';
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
}

/**
 * Plays a level with these lines of a script, until it is solved or the lines end. Impossible acts are skipped, as for a learner.
 *
 * @throws OxideError if the goals are met before the first act
 */
export async function playLevel(level: Level, lines: readonly string[], stage: Stage): Promise<Played> {
  await takePosition(level, stage);
  const goals = goalsOf(level);
  if (goals.length > 0 && stage.evidence(goals) !== undefined)
    throw new OxideError('bad_request', 'its goals are met before the learner does anything');
  const startMs = stage.clock.nowMs();
  let evidence: Played['evidence'];
  for (const line of [...lines, `run ${AFTER_MS}ms`]) {
    evidence = await playLine(line, goals, stage);
    if (evidence !== undefined) break;
  }
  return { evidence, tookMs: stage.clock.nowMs() - startMs };
}

/** Carries out one line. Time stops as soon as the goals are met. */
async function playLine(
  line: string,
  goals: readonly Condition[],
  stage: Stage,
): Promise<Played['evidence']> {
  const act = actIn(line);
  if (act.kind !== 'runFor') {
    await nextLineAfter(act, stage.perform(act)).catch(ignoreImpossible);
    return stage.evidence(goals);
  }
  let evidence: Played['evidence'];
  await stage.time.runFor(act.ms, () => {
    evidence = stage.evidence(goals);
    return evidence !== undefined || (act.until !== undefined && stage.holds(act.until));
  });
  return evidence;
}

function ignoreImpossible(error: unknown): void {
  if (!(error instanceof OxideError)) throw error;
}
