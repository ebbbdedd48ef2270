/**
 * Tests a level by playing it. The solution must solve it, must need each of its actions, and must fail if all rules are on. The
 * common first tries must not solve it. A finding names the line or the goal that has failed.
 */
import { at } from '../../lib/assert.ts';
import { OxideError } from '../../lib/errors.ts';
import { isUseOf } from '../../sim/script/commands.ts';
import { goalsOf } from './lesson.ts';
import { type Level, isAct } from './level.ts';
import { type Played, explainMismatch, playLevel } from './level-play.ts';
import type { Stage } from '../../sim/script/executor.ts';

/** The result of one check, in a sentence. */
export interface LevelFinding {
  readonly isGood: boolean;
  readonly text: string;
}

/** Longer texts do not fit beside a picture, and cannot be read at a glance. */
const TEXT_CHARACTERS_MAX = 320;
const HINT_CHARACTERS_MAX = 160;

/** Commands, each with its line in the level's text. */
type Script = readonly { readonly text: string; readonly line: number }[];

/** Checks a level. Yields each finding at once, since every play takes a moment. */
export async function* checkLevel(level: Level, stage: Stage): AsyncGenerator<LevelFinding> {
  const { lineNumbers } = level;
  const solution = level.solution.map((text, i) => ({ text, line: at(lineNumbers.solution, i) }));
  const tries = level.tries.map(({ acts }, i) =>
    acts.map((text) => ({ text, line: at(lineNumbers.tries, i) })),
  );
  yield* checkTexts(level, [solution, ...tries].flat());
  try {
    if (solution.length > 0) yield* checkSolution(level, solution, stage);
    for (const script of tries) {
      const played = await play(level, script, stage);
      const subject = `The try "${script.map(({ text }) => text).join('; ')}" (line ${at(script, 0).line})`;
      const [impossible] = describeFailures(played, script, 'impossible');
      yield impossible === undefined ? expectUnsolved(subject, played) : { isGood: false, text: impossible };
    }
  } catch (error) {
    if (!(error instanceof OxideError)) throw error;
    yield { isGood: false, text: `The level cannot be played: ${error.message}` };
  }
}

async function* checkSolution(level: Level, solution: Script, stage: Stage): AsyncGenerator<LevelFinding> {
  const played = await play(level, solution, stage);
  const problems = [...describeFailures(played, solution, 'impossible')];
  if (played.evidence === undefined)
    problems.push(...describeFailures(played, solution, 'timedOut'), ...describeUnmetGoals(level, stage));
  for (const problem of problems) yield { isGood: false, text: `The solution fails: ${problem}` };
  // The variants of a solution that does not work would prove nothing.
  if (problems.length > 0) return;
  yield { isGood: true, text: `The solution ${describeOutcome(played)}` };
  const { broken, ...withAllRules } = level;
  if (broken !== undefined)
    yield expectUnsolved(
      `With the rule on (without "${broken}"), the solution`,
      await play(withAllRules, solution, stage),
    );
  for (const omitted of solution.filter(({ text }) => isAct(text))) {
    const others = solution.filter((each) => each !== omitted);
    yield expectUnsolved(
      `Without "${omitted.text}" (line ${omitted.line}), the solution`,
      await play(level, others, stage),
    );
  }
}

function play(level: Level, script: Script, stage: Stage): Promise<Played> {
  return playLevel(
    level,
    script.map(({ text }) => text),
    stage,
  );
}

function expectUnsolved(subject: string, played: Played): LevelFinding {
  return { isGood: played.evidence === undefined, text: `${subject} ${describeOutcome(played)}` };
}

function describeOutcome({ evidence, tookMs }: Played): string {
  if (evidence === undefined) return 'does not solve the level';
  return `solves the level after ${Math.round(tookMs)} ms: ${evidence.join('; ')}`;
}

function describeFailures(
  { failures }: Played,
  script: Script,
  kind: Played['failures'][number]['kind'],
): readonly string[] {
  return failures
    .filter((failure) => failure.kind === kind)
    .map(({ index, why }) => `line ${at(script, index).line}: "${at(script, index).text}": ${why}`);
}

function describeUnmetGoals(level: Level, stage: Stage): readonly string[] {
  return goalsOf(level).flatMap((goal, i) => {
    const why = explainMismatch(goal, stage);
    return why === undefined
      ? []
      : `goal "${goal.text}" (line ${at(level.lineNumbers.goals, i)}) is not met: ${why}`;
  });
}

function checkTexts({ text, why, hints, tools }: Level, commands: Script): readonly LevelFinding[] {
  const long = [
    ...[text, why].filter(({ length }) => length > TEXT_CHARACTERS_MAX),
    ...hints.filter(({ length }) => length > HINT_CHARACTERS_MAX),
  ].map((each) => `Too long to be read at a glance, with ${each.length} characters: "${each.slice(0, 40)}…"`);
  const missing = commands
    .filter((command) => isAct(command.text) && !tools.some((tool) => isUseOf(tool, command.text)))
    .map((command) => `line ${command.line}: "${command.text}": "# tools" does not offer this command`);
  return [...long, ...missing].map((problem) => ({ isGood: false, text: problem }));
}
