/**
 * Checks every level. Its solution must solve it, must need each of its actions, and must fail against a correct store. The
 * typical wrong attempts must not solve it.
 */
import { expect, onTestFinished, test } from 'vitest';
import { checkLevel } from '../../../src/demo/lessons/level-check.ts';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { findObjection } from '../../../src/demo/lessons/objection.ts';
import type { Executor } from '../../../src/sim/script/executor.ts';
import { OBJECTIONS } from './objections.ts';
import { newStage } from './new-stage.ts';

async function openStage(): Promise<Executor> {
  const stage = await newStage();
  onTestFinished(async () => {
    await stage.close();
    await stage.cluster.stop();
  });
  return stage;
}

test('every level passes its checks, and switching its rule back on prevents a step of the solution', async () => {
  const stage = await openStage();
  const bad: string[] = [];
  const objections: [string, string | undefined][] = [];
  let count = 0;
  for (const level of LEVELS)
    for await (const { isGood, text } of checkLevel(level, stage)) {
      count += 1;
      if (!isGood) bad.push(`${level.name}: ${text}`);
      // At this finding, the executor still holds the run of the solution, so the solution need not be played again.
      if (level.broken !== undefined && text.startsWith('The solution solves'))
        objections.push([level.name, (await findObjection(level, stage.time.commands(), stage))?.text]);
    }
  expect(bad).toEqual([]);
  expect(count).toBeGreaterThan(120);
  expect(objections).toEqual([...OBJECTIONS].map(([name, text]) => [name, expect.stringMatching(text)]));
}, 600_000);
