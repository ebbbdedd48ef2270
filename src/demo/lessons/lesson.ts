/**
 * The data types of lessons: the tour and the levels. A position is one page of the tour, or one level. Each starts a run of
 * its own, so its text may name nodes, and tests can check what it says.
 */
import type { Beginning } from '../../sim/time-travel/api.ts';
import { defined } from '../../lib/assert.ts';
import { type Act, atNode, performAct } from '../../sim/script/action.ts';
import { parseCommand } from '../../sim/script/commands.ts';
import { type Condition, parseCondition } from '../../sim/script/conditions.ts';
import { nextLineAfter } from '../../sim/script/script.ts';
import type { Stage } from '../../sim/script/executor.ts';

/** Asks for a prediction. The run then shows which answer is right. */
export interface Question {
  readonly text: string;
  /** The answers, by their keys. */
  readonly choices: ReadonlyMap<string, string>;
  /** The key of the right one. */
  readonly right: string;
}

/** A task or a page: a state of a cluster, with goals to reach from there. */
export interface Position extends Beginning {
  /** Its name in links, such as `tour-7` or `figure-8`. */
  readonly name: string;
  /** The heading, which names the topic. */
  readonly title: string;
  /** Time runs at the start. Default: it is stopped. */
  readonly isRunning?: true;
  /** The prelude: lines of a script that run before the learner can act. */
  readonly before: readonly string[];
  /** The text beside the picture, of at most 320 characters. It may contain `code` and **bold** terms. */
  readonly text: string;
  readonly question?: Question;
  /** Conditions, in script syntax. The position is solved as soon as all of them hold. */
  readonly goals: readonly string[];
  /** Each says more than the one before. */
  readonly hints: readonly string[];
  /** The explanation, shown once it is solved. */
  readonly why: string;
  /** Lines of a script that reach the goals. In the tour at most one of them is an act; the others let time run. */
  readonly solution: readonly string[];
}

/** Ends the right answer to a question. */
export const RIGHT_MARK: RegExp = / \(right\)$/;

/** Creates a question whose choices have the keys 1, 2, and so on. One of them ends with `(right)`. */
export function createQuestion(text: string, ...choices: readonly string[]): Question {
  return {
    text,
    choices: new Map(choices.map((choice, i) => [`${i + 1}`, choice.replace(RIGHT_MARK, '')])),
    right: `${choices.findIndex((choice) => RIGHT_MARK.test(choice)) + 1}`,
  };
}

/** Starts the run of a position, and plays its prelude. `perform` carries out those acts, which cannot be undone. */
export async function takePosition(
  position: Position,
  stage: Stage,
  perform: (act: Act, stage: Stage) => Promise<unknown> = performAct,
): Promise<void> {
  await stage.time.restart({ ...position, isTraced: true });
  stage.resume();
  for (const line of position.before) {
    const act = atNode(actIn(line), stage.cluster.view().leader);
    await nextLineAfter(act, perform(act, stage));
  }
}

/** The goals of a position, parsed. */
export function goalsOf({ goals }: Pick<Position, 'goals'>): readonly Condition[] {
  return goals.map((goal) => defined(parseCondition(goal), `condition "${goal}"`));
}

/** Parses a line that is known to be a valid command. */
export function actIn(line: string): Act {
  const parsed = parseCommand(line);
  return defined(parsed.kind === 'ok' ? parsed.act : undefined, `command "${line}"`);
}
