/**
 * Tests a level by playing it. The solution must solve it, must need each of its acts, and must fail if all rules are on. The
 * common first tries must not solve it.
 */
import { messageOf, OxideError } from '../../lib/errors.ts';
import { isUseOf } from '../../sim/script/commands.ts';
import { type Level, isAct } from './level.ts';
import { playLevel } from './level-play.ts';
import type { Stage } from '../../sim/script/executor.ts';

/** The result of one check, in a sentence. */
export interface LevelFinding {
  readonly isGood: boolean;
  readonly text: string;
}

/** Longer texts do not fit beside a picture, and cannot be read at a glance. */
const TEXT_CHARACTERS_MAX = 320;
const HINT_CHARACTERS_MAX = 160;

/** Checks a level. Yields each finding at once, since every play takes a moment. */
export async function* checkLevel(level: Level, stage: Stage): AsyncGenerator<LevelFinding> {
  yield* checkTexts(level);
  const { broken, solution, tries } = level;
  if (solution.length > 0) {
    yield await expectPlay(level, solution, stage, { isSolved: true, text: 'The solution' });
    const { broken: _, ...sound } = level;
    if (broken !== undefined)
      yield await expectPlay(sound, solution, stage, {
        isSolved: false,
        text: `Without "${broken}", the solution`,
      });
    for (const [i, line] of solution.entries()) {
      if (!isAct(line)) continue;
      const others = solution.filter((_line, k) => k !== i);
      yield await expectPlay(level, others, stage, {
        isSolved: false,
        text: `Without "${line}", the solution`,
      });
    }
  }
  for (const { acts } of tries)
    yield await expectPlay(level, acts, stage, { isSolved: false, text: `First try "${acts.join('; ')}"` });
}

async function expectPlay(
  level: Level,
  lines: readonly string[],
  stage: Stage,
  expected: { readonly isSolved: boolean; readonly text: string },
): Promise<LevelFinding> {
  try {
    const { evidence, tookMs } = await playLevel(level, lines, stage);
    const isSolved = evidence !== undefined;
    const outcome = isSolved
      ? `solves the level after ${Math.round(tookMs)} ms: ${evidence.join('; ')}`
      : 'does not solve the level';
    return { isGood: isSolved === expected.isSolved, text: `${expected.text} ${outcome}` };
  } catch (error) {
    if (!(error instanceof OxideError)) throw error;
    return { isGood: false, text: `The level cannot be played: ${messageOf(error)}` };
  }
}

function checkTexts({ text, why, hints, tools, solution, tries }: Level): readonly LevelFinding[] {
  const long = [
    ...[text, why].filter(({ length }) => length > TEXT_CHARACTERS_MAX),
    ...hints.filter(({ length }) => length > HINT_CHARACTERS_MAX),
  ].map((each) => `Too long to be read at a glance, with ${each.length} characters: "${each.slice(0, 40)}…"`);
  const acts = new Set([...solution, ...tries.flatMap((each) => each.acts)].filter(isAct));
  const missing = [...acts]
    .filter((act) => !tools.some((tool) => isUseOf(tool, act)))
    .map((act) => `The tools of the level do not offer "${act}"`);
  return [...long, ...missing].map((problem) => ({ isGood: false, text: problem }));
}
