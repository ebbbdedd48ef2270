/**
 * Validates a level by playing it. The solution must solve the level. It must stop working if any of its actions is
 * omitted, or if the disabled rule is enabled again. The wrong attempts (`# try`) must not solve the level. Each failed
 * check names the line or the goal that caused the failure.
 */

import { at } from '../../lib/assert.ts';
import { OxideError } from '../../lib/errors.ts';
import { matchesCommand } from '../../script/commands.ts';
import type { Executor } from '../../script/executor.ts';
import { parseAction, parseGoals } from './lesson.ts';
import { type PlayResult, describeEarlyWin, explainMismatch, playLevel, playPrelude } from './level-play.ts';
import { type Level, actsOnCluster } from './level.ts';

/** The result of one check, in a sentence. */
export interface LevelCheckResult {
  readonly hasPassed: boolean;
  readonly text: string;
}

/** Longer texts do not fit beside the cluster view, and cannot be read at a glance. */
const TEXT_CHARACTERS_MAX = 320;
const HINT_CHARACTERS_MAX = 160;

/** An upper bound on how long a client keeps retrying a rejected request or membership change. */
const RETRY_MS_MAX = 40_000;

/** Checks a level. Each result is yielded as soon as it is known, because playing the level is slow. */
export async function* checkLevel(level: Level, executor: Executor): AsyncGenerator<LevelCheckResult> {
  const { lineNumbers, prelude, solution, wrongAttempts } = level;
  yield* checkLengths(level);

  try {
    yield* checkCommandsAreAllowed(level, solution, lineNumbers.solution);
    const result = await playLevel(level, solution, executor);
    const unmetGoals = solution.length > 0 ? describeUnmetGoals(level, executor) : [];
    await waitForOutcomes(result.outcomes, executor);

    const [setupFailure] = describeFailures(result.outcomes, prelude, lineNumbers.prelude);
    if (setupFailure !== undefined) throw new OxideError('bad_request', setupFailure);
    const problems = [
      ...describeFailures(result.outcomes.slice(prelude.length), solution, lineNumbers.solution),
      ...unmetGoals,
    ];
    for (const problem of problems) yield { hasPassed: false, text: `The solution fails: ${problem}` };

    // If the solution itself does not work, checking its variants would prove nothing.
    if (solution.length > 0 && problems.length === 0) {
      yield { hasPassed: true, text: `The solution ${describePlayResult(result)}` };
      yield* checkVariants(level, executor);
    }
    for (const [i, { actions }] of wrongAttempts.entries()) {
      yield* checkWrongAttempt(level, actions, at(lineNumbers.wrongAttempts, i), executor);
    }
  } catch (error) {
    if (!(error instanceof OxideError)) throw error;
    yield { hasPassed: false, text: `The level cannot be played: ${error.message}` };
  }
}

/**
 * Plays only the set-up, and describes its first line that fails, or that it leaves nothing to solve. A request that is
 * still pending has not failed, because it may wait for the student's moves.
 */
export async function findSetupFailure(level: Level, executor: Executor): Promise<string | undefined> {
  const outcomes = await playPrelude(level, level.solution, executor);
  return describeFailures(outcomes, level.prelude, level.lineNumbers.prelude)[0] ?? describeEarlyWin(level, executor);
}

/** Checks that the solution stops working if the disabled rule is enabled, or if any one of its actions is left out. */
async function* checkVariants(level: Level, executor: Executor): AsyncGenerator<LevelCheckResult> {
  const { mutantName, ...levelWithAllRules } = level;
  const { solution, lineNumbers } = level;
  if (mutantName !== undefined) {
    yield checkUnsolved(
      `With the rule on (without "${mutantName}"), the solution`,
      await playLevel(levelWithAllRules, solution, executor),
    );
  }
  for (const [i, text] of solution.entries()) {
    if (!actsOnCluster(text)) continue;
    const result = await playLevel(level, solution.toSpliced(i, 1), executor);
    yield checkUnsolved(`Without "${text}" (line ${lineNumbers.solution[i]}), the solution`, result);
  }
}

async function* checkWrongAttempt(
  level: Level,
  actions: readonly string[],
  lineNumber: number,
  executor: Executor,
): AsyncGenerator<LevelCheckResult> {
  const lineNumbers = actions.map(() => lineNumber);
  yield* checkCommandsAreAllowed(level, actions, lineNumbers);
  const result = await playLevel(level, actions, executor);
  const outcomes = result.outcomes.slice(level.prelude.length);
  // A wrong attempt may send a request that never gets a response. The outcomes are therefore awaited only if the
  // attempt contains a membership change.
  if (actions.some((text) => parseAction(text).kind === 'change')) await waitForOutcomes(outcomes, executor);
  for (const text of describeFailures(outcomes, actions, lineNumbers)) yield { hasPassed: false, text };
  yield checkUnsolved(`The wrong attempt "${actions.join('; ')}" (line ${lineNumber})`, result);
}

/**
 * Advances time until no outcome is pending. A rejection is final only when the client stops retrying, which may be
 * long after the last script line has run.
 */
async function waitForOutcomes(outcomes: PlayResult['outcomes'], { time }: Executor): Promise<void> {
  const isDone = (): boolean => !outcomes.some(({ isPending }) => isPending);
  if (!isDone()) await time.runFor(RETRY_MS_MAX, isDone);
}

function checkUnsolved(subject: string, result: PlayResult): LevelCheckResult {
  return { hasPassed: result.evidence === undefined, text: `${subject} ${describePlayResult(result)}` };
}

function describePlayResult({ evidence, elapsedMs }: PlayResult): string {
  if (evidence === undefined) return 'does not solve the level';
  return `solves the level after ${Math.round(elapsedMs)} ms: ${evidence.join('; ')}`;
}

function describeFailures(
  outcomes: PlayResult['outcomes'],
  commands: readonly string[],
  lineNumbers: readonly number[],
): readonly string[] {
  return commands.flatMap((text, i) => {
    const failure = outcomes[i]?.failure;
    return failure === undefined ? [] : `line ${lineNumbers[i]}: "${text}": ${failure}`;
  });
}

function describeUnmetGoals(level: Level, executor: Executor): readonly string[] {
  return parseGoals(level).flatMap((goal, i) => {
    const mismatch = explainMismatch(goal, executor);
    return mismatch === undefined
      ? []
      : `goal "${goal.text}" (line ${at(level.lineNumbers.goals, i)}) is not met: ${mismatch}`;
  });
}

function checkLengths({ text, explanation, hints }: Level): readonly LevelCheckResult[] {
  return [
    ...[text, explanation].filter(({ length }) => length > TEXT_CHARACTERS_MAX),
    ...hints.filter(({ length }) => length > HINT_CHARACTERS_MAX),
  ].map((each) => ({
    hasPassed: false,
    text: `Too long to be read at a glance (${each.length} characters): "${each.slice(0, 40)}…"`,
  }));
}

// Reports each action in `commands` that the level does not offer to the student.
function* checkCommandsAreAllowed(
  { allowedCommands }: Level,
  commands: readonly string[],
  lineNumbers: readonly number[],
): Generator<LevelCheckResult> {
  for (const [i, text] of commands.entries()) {
    if (actsOnCluster(text) && !allowedCommands.some((tool) => matchesCommand(tool, text))) {
      yield {
        hasPassed: false,
        text: `line ${lineNumbers[i]}: "${text}": "# tools" does not offer this command`,
      };
    }
  }
}
