/** Proves every level: its solution solves it, harms no sound store, and needs each act; what people try first does not solve it. */
import { expect, onTestFinished, test } from 'vitest';
import { checkLevel } from '../../../src/demo/lessons/level-check.ts';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { findObjection } from '../../../src/demo/lessons/objection.ts';
import type { Stage } from '../../../src/sim/script/executor.ts';
import { OBJECTIONS } from './objections.ts';
import { newStage } from './new-stage.ts';

async function openStage(): Promise<Stage> {
  const stage = await newStage();
  onTestFinished(async () => {
    await stage.close();
    await stage.cluster.stop();
  });
  return stage;
}

test('no check of any level fails, and each rule objects to the acts that have won without it', async () => {
  const stage = await openStage();
  const bad: string[] = [];
  const objections: [string, string | undefined][] = [];
  let count = 0;
  for (const level of LEVELS)
    for await (const { isGood, text } of checkLevel(level, stage)) {
      count += 1;
      if (!isGood) bad.push(`${level.name}: ${text}`);
      // At this finding the stage still has the run of the solution, so it need not be played again.
      if (level.broken !== undefined && text.startsWith('The solution solves'))
        objections.push([level.name, (await findObjection(level, stage.time.commands(), stage))?.text]);
    }
  expect(bad).toEqual([]);
  expect(count).toBeGreaterThan(120);
  expect(objections).toEqual([...OBJECTIONS].map(([name, text]) => [name, expect.stringMatching(text)]));
}, 600_000);
