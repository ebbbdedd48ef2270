/** Proves every level: its solution solves it, harms no sound store, and needs each act; what people try first does not solve it. */
import { expect, onTestFinished, test } from 'vitest';
import { checkLevel } from '../../../src/demo/lessons/level-check.ts';
import { LEVELS } from '../../../src/demo/lessons/levels.ts';
import { playLevel } from '../../../src/demo/lessons/level-play.ts';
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

test('each rule objects to the acts that have won without it', async () => {
  const stage = await openStage();
  const broken = LEVELS.filter((level) => level.broken !== undefined);
  expect(broken.map(({ name }) => name)).toEqual([...OBJECTIONS.keys()]);
  for (const level of broken) {
    await playLevel(level, level.solution, stage);
    const objection = await findObjection(level, stage.time.commands(), stage);
    expect(objection?.text, level.name).toMatch(OBJECTIONS.get(level.name) ?? /^$/);
  }
}, 600_000);

test('no check of any level fails', async () => {
  const stage = await openStage();
  const bad: string[] = [];
  let count = 0;
  for (const level of LEVELS)
    for await (const { isGood, text } of checkLevel(level, stage)) {
      count += 1;
      if (!isGood) bad.push(`${level.name}: ${text}`);
    }
  expect(bad).toEqual([]);
  expect(count).toBeGreaterThan(120);
}, 600_000);
