/** Compares the learner's acts with the first tries and the solution of a level. Pure. */
import type { TimedCommand } from '../../sim/time-travel/api.ts';
import { type Act, actText } from '../../sim/script/action.ts';
import type { Condition } from '../../sim/script/conditions.ts';
import type { Stage } from '../../sim/script/executor.ts';
import { actIn, goalsOf } from './lesson.ts';
import type { Level } from './level.ts';

/** The run at a moment. */
export interface Moment {
  readonly atMs: number;
  readonly holds: (condition: Condition) => boolean;
}

/** Acts with less time between them count as simultaneous. */
const TOGETHER_MS = 100;

/**
 * The level's feedback on these acts, if they match one of its first tries. Time must have run between the same acts as in that
 * try: otherwise the effects may differ.
 */
export function answerTo({ tries }: Pick<Level, 'tries'>, acts: readonly TimedCommand[]): string | undefined {
  return tries.find((each) => isTry(each.acts, acts))?.answer;
}

/** Returns the text of the level's first near miss whose conditions all hold now, or undefined if there is none. */
export function findNearMiss(
  { nearMisses }: Pick<Level, 'nearMisses'>,
  stage: Pick<Stage, 'holds'>,
): string | undefined {
  return nearMisses.find(({ conditions }) =>
    goalsOf({ goals: conditions }).every((condition) => stage.holds(condition)),
  )?.text;
}

function isTry(lines: readonly string[], acts: readonly TimedCommand[]): boolean {
  let index = 0;
  let isApart = false;
  for (const line of lines) {
    if (actIn(line).kind === 'runFor') {
      isApart = true;
      continue;
    }
    const act = acts[index];
    if (act === undefined || !isSame(acts, index, line)) return false;
    const passedMs = act.atMs - (acts[index - 1]?.atMs ?? act.atMs);
    if (isApart ? passedMs === 0 : passedMs > TOGETHER_MS) return false;
    isApart = false;
    index += 1;
  }
  return index === acts.length;
}

/**
 * The next line of the solution after these acts.
 *
 * @returns undefined if the acts differ from the solution, or complete it
 */
export function nextStep(
  { solution }: Pick<Level, 'solution'>,
  acts: readonly TimedCommand[],
  now: Moment,
): Act | undefined {
  let index = 0;
  for (const line of solution) {
    const step = actIn(line);
    const act = acts[index];
    if (step.kind !== 'runFor') {
      if (act === undefined) return step;
      if (!isSame(acts, index, line)) return undefined;
      index += 1;
    } else if (act === undefined && !hasRun(step, acts.at(-1)?.atMs ?? 0, now)) return step;
  }
  return undefined;
}

function hasRun({ ms, until }: Act<'runFor'>, sinceMs: number, { atMs, holds }: Moment): boolean {
  return until === undefined ? atMs - sinceMs >= ms : holds(until);
}

/**
 * Whether an act matches a line. If the line names no node, the request may have gone to any node without earlier acts. `next` may be
 * missing on either side.
 */
function isSame(acts: readonly TimedCommand[], index: number, line: string): boolean {
  const { text = '' } = acts[index] ?? {};
  const [via, node = ''] = / via (n\d)$/.exec(text) ?? [];
  const isAnyNode = via !== undefined && !acts.slice(0, index).some((act) => act.text.includes(node));
  const sent = isAnyNode && !line.includes(' via ') ? text.slice(0, -via.length) : text;
  return sent.replace(/ next\b/, '') === actText(actIn(line)).replace(/ next\b/, '');
}
