/** The picture of every position of the tour, as files that a browser shows. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { actText, performAct } from '../../../src/sim/script/action.ts';
import { type Position, takePosition } from '../../../src/demo/lessons/lesson.ts';
import { LESSONS } from '../../../src/demo/lessons/lessons.ts';
import type { Stage } from '../../../src/sim/script/executor.ts';
import { movesOf, pictureOf } from '../../../src/demo/old-web/picture.ts';
import { PAPERS, PICTURE_STYLE } from '../../../src/demo/old-web/picture-style.ts';
import { type ClientResult, screenView } from '../../../src/demo/old-tui/model.ts';
import { newStage, resultOf } from './random-run.ts';

const [{ name: TOUR, positions }] = LESSONS;
const POSITIONS = positions.map((position, i) => ({ name: `${TOUR}-${i + 1}`, position }));
let stage: Stage;

beforeAll(async () => {
  stage = await newStage();
});

afterAll(async () => {
  await stage.close();
  await stage.cluster.stop();
});

/** Both layers of a position, with what clients have asked and heard by then. */
async function drawn(position: Position): Promise<string> {
  const results: ClientResult[] = [];
  await takePosition(position, stage, async (act) => {
    const answered = performAct(act, stage);
    if (act.kind !== 'request') return answered;
    const asked = { request: actText(act), node: act.via, askedAtMs: stage.cluster.view().atMs };
    const waiting = { ...resultOf(undefined, 0), ...asked, verdict: 'waiting' } as const;
    results.unshift(waiting);
    const { written } = await answered;
    return results.splice(results.indexOf(waiting), 1, { ...resultOf(written, 0), ...asked });
  });
  const view = screenView(stage.cluster.view(), false);
  const options = { form: 'wide' as const, results, selected: 0, sketch: position.sketch ?? [] };
  const layers = [pictureOf(view, options), movesOf(view, view.atMs, options)];
  return layers.join('').replaceAll('<g ', '\n<g ');
}

test('the style is as agreed', async () => {
  await expect(`${PAPERS}\n${PICTURE_STYLE}\n`).toMatchFileSnapshot('golden/picture.css');
});

test.each(POSITIONS)('$name is as drawn', async ({ name, position }) => {
  await expect(
    `<?xml-stylesheet type="text/css" href="picture.css"?>\n<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 1280 450">${await drawn(position)}</svg>\n`,
  ).toMatchFileSnapshot(`golden/${name}.svg`);
});

test('README.md shows a position of the tour, in a file that needs no other', async () => {
  const { position } = at(POSITIONS, 9);
  const paper = '<rect width="1280" height="450" rx="14" style="fill:var(--paper)"/>';
  await expect(
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 1280 450" width="1280" height="450"><style>${PAPERS}\n${PICTURE_STYLE}</style>${paper}${await drawn(position)}</svg>\n`,
  ).toMatchFileSnapshot('golden/readme.svg');
});
