import { expect, test } from 'vitest';
import { expectNoFalseAlarm, newStage } from './random-run.ts';

test('no hundred random runs of a sound store show a confirmed write as lost', async () => {
  const stage = await newStage();
  const toldCount = await expectNoFalseAlarm(stage, 100);
  expect(toldCount).toBeGreaterThan(100);
  await stage.close();
  await stage.cluster.stop();
}, 1_200_000);
