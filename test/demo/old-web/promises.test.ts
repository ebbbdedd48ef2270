/** What the picture says of writes that clients were told are safe: they are lost only where a broken rule has lost them. */
import { afterEach, expect, test } from 'vitest';
import type { Stage } from '../../../src/sim/script/executor.ts';
import { pictureOf } from '../../../src/demo/old-web/picture.ts';
import { screenView } from '../../../src/demo/old-tui/model.ts';
import { expectNoFalseAlarm, newStage, resultOf, say } from './random-run.ts';

let stages: readonly Stage[] = [];

afterEach(async () => {
  for (const stage of stages) {
    await stage.close();
    await stage.cluster.stop();
  }
  stages = [];
});

async function begin(broken?: string): Promise<Stage> {
  const stage = await newStage(broken);
  stages = [...stages, stage];
  return stage;
}

test('no random run of a sound store shows a confirmed write as lost', async () => {
  await expectNoFalseAlarm(await begin(), 3);
});

/** `eager`: who stands for election, one after the other. */
const LOSSES = [
  {
    broken: 'commits-one-short',
    eager: [3, 1],
    acts: ['partition n3 n4 | n1 n2 n5', '=write color red via n3', 'run until leader n1'],
  },
  {
    broken: 'any-log-wins',
    eager: [3, 5],
    acts: ['cut n5', '=write color red via n3', 'crash n3', 'rejoin n5', 'run until leader n5'],
  },
];

test.each(LOSSES)('a write that is lost by $broken is shown as lost', async ({ broken, eager, acts }) => {
  const stage = await begin(broken);
  await stage.time.restart({ nodes: 5, seed: 27, eager, broken });
  await say(stage, 'run until leader n3');
  await say(stage, 'run 100ms');
  const pictures: string[] = [];
  let results: Parameters<typeof pictureOf>[1]['results'] = [];
  for (const act of acts) {
    const answered = say(stage, act.replace('=', ''));
    if (act.startsWith('=')) {
      await say(stage, 'run until ok');
      results = [resultOf((await answered).written, 1)];
    } else await answered;
    const view = screenView(stage.cluster.view(), false);
    pictures.push(pictureOf(view, { form: 'wide', results, selected: 0 }));
  }
  expect(pictures.slice(0, -1).join('')).toContain('>ok<');
  expect(pictures.slice(0, -1).join('')).not.toContain('red lost');
  expect(pictures.at(-1)).toContain('red lost');
});
