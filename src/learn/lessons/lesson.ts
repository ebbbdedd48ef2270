/**
 * The data types of lessons. A lesson is one section of the essay, or one level. Each lesson starts its own
 * deterministic run, so its text may name specific nodes, and tests can check what the text says.
 */

import { defined } from '../../lib/assert.ts';
import { type Action, resolveLeader, performAction } from '../../script/action.ts';
import { parseCommand } from '../../script/commands.ts';
import { type Condition, parseCondition } from '../../script/conditions.ts';
import type { Executor } from '../../script/executor.ts';
import { waitForNextLine } from '../../script/script.ts';
import type { RunSetup } from '../../sim/virtual/api.ts';

/** A question that asks the student for a prediction. The run then shows which answer is right. */
export interface Question {
  readonly text: string;
  /** Maps the key of each possible answer to its text. */
  readonly choices: ReadonlyMap<string, string>;
  readonly correctKey: string;
}

/**
 * A section of the essay or a level. It describes an initial state of a cluster, and the goals to reach from that
 * state.
 */
export interface LessonSetup extends RunSetup {
  /** The name of the lesson in links, such as `committing` or `figure-8`. */
  readonly name: string;
  readonly title: string;
  /** The script lines that set up the cluster before the student can act. */
  readonly prelude: readonly string[];
  /**
   * The text that is shown beside the cluster view, at most 320 characters long. It may contain `code` and **bold**
   * terms.
   */
  readonly text: string;
  readonly question?: Question;
  /** The goals are conditions in script syntax. The lesson is solved as soon as all of them hold. */
  readonly goals: readonly string[];
  /**
   * The keys of `STOP_EVENTS` that the lesson is about. Playback stops at each of them, at most once between two moves.
   */
  readonly stopEvents?: readonly string[];
  /** Each hint reveals more than the previous one. */
  readonly hints: readonly string[];
  /** The explanation that is shown once the lesson is solved. */
  readonly explanation: string;
  /** The script lines that reach the goals. */
  readonly solution: readonly string[];
}

/** Matches the suffix that marks the correct answer to a question. */
export const CORRECT_ANSWER_SUFFIX: RegExp = / \(right\)$/;

/** Creates a question whose choices have the keys 1, 2, and so on. The correct choice must end with `(right)`. */
export function createQuestion(text: string, ...choices: readonly string[]): Question {
  return {
    text,
    choices: new Map(choices.map((choice, i) => [`${i + 1}`, choice.replace(CORRECT_ANSWER_SUFFIX, '')])),
    correctKey: `${choices.findIndex((choice) => CORRECT_ANSWER_SUFFIX.test(choice)) + 1}`,
  };
}

/**
 * Starts the run of a lesson, and executes the lines of its prelude with `perform`. The student cannot undo these
 * lines.
 */
export async function startLesson(
  lesson: LessonSetup,
  executor: Executor,
  perform: (action: Action, executor: Executor) => Promise<unknown> = performAction,
): Promise<void> {
  await executor.restartRun({ ...lesson, isTraced: true });
  for (const line of lesson.prelude) {
    const action = resolveLeader(parseAction(line), executor.cluster.view().leader);
    await waitForNextLine(action, perform(action, executor));
  }
}

/** Goals are evaluated after every slice of playback, so each list of them is parsed only once. */
const parsedGoals = new WeakMap<readonly string[], readonly Condition[]>();

export function parseGoals({ goals }: Pick<LessonSetup, 'goals'>): readonly Condition[] {
  const conditions =
    parsedGoals.get(goals) ?? goals.map((goal) => defined(parseCondition(goal), `condition "${goal}"`));
  parsedGoals.set(goals, conditions);
  return conditions;
}

/** Parses a line that is known to be a valid command. */
export function parseAction(line: string): Action {
  const parsed = parseCommand(line);
  return defined(parsed.kind === 'ok' ? parsed.action : undefined, `command "${line}"`);
}
