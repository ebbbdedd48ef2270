/** Time stops wherever a learner has to act. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { actIn, goalsOf, takePosition } from '../../../src/demo/lessons/lesson.ts';
import type { Level } from '../../../src/demo/lessons/level.ts';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { findObjection } from '../../../src/demo/lessons/objection.ts';
import { watchForPause } from '../../../src/demo/lessons/pauses.ts';
import { at } from '../../../src/lib/assert.ts';
import type { Executor } from '../../../src/sim/script/executor.ts';
import { waitForNextLine } from '../../../src/sim/script/script.ts';
import { newStage } from './new-stage.ts';
import { OBJECTIONS } from './objections.ts';

const BROKEN = LEVELS.filter(({ broken }) => broken !== undefined);

let stage: Executor;

beforeAll(async () => {
  stage = await newStage();
});

afterAll(async () => {
  await stage.close();
  await stage.cluster.stop();
});

async function move(line: string): Promise<void> {
  const act = actIn(line);
  await waitForNextLine(act, stage.perform(act));
}

function isSolved(level: Level): boolean {
  return stage.evidence(goalsOf(level)) !== undefined;
}

/** Lets time run until it stops by itself, and returns the reason. */
async function pressPlay(level: Level): Promise<string | undefined> {
  const findReason = watchForPause(level, stage, stage.time.commands());
  let reason: string | undefined;
  await stage.time.runFor(20_000, () => (reason ??= findReason()) !== undefined || isSolved(level));
  return reason;
}

test.each(BROKEN)('$name can be solved by acting only when time has stopped by itself', async (level) => {
  await takePosition(level, stage);
  for (const line of level.solution) {
    const act = actIn(line);
    if (act.kind !== 'runFor') {
      await move(line);
      continue;
    }
    const endMs = stage.clock.nowMs() + act.ms;
    const isOver = (): boolean =>
      stage.clock.nowMs() >= endMs || (act.until !== undefined && stage.holds(act.until));
    while (!isSolved(level) && !isOver()) await pressPlay(level);
  }
  expect(isSolved(level)).toBe(true);
  // These moves happen at other times than those of the solution, but the step that the rule prevents must still be found.
  const objection = await findObjection(level, stage.time.commands(), stage);
  expect(objection?.text).toMatch(OBJECTIONS.get(level.name) ?? /^$/);
});

test('time stops when elections repeat for ever', async () => {
  const level = at(BROKEN, 0);
  await takePosition(level, stage);
  await move('partition n1 | n2 | n3 | n4');
  expect(await pressPlay(level)).toContain('cannot get votes from a majority');
  expect(stage.clock.nowMs()).toBeLessThan(2000);
});
