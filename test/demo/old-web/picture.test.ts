import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Stage } from '../../../src/sim/script/executor.ts';
import { FORMS } from '../../../src/demo/old-web/picture-shape.ts';
import { movesOf, pictureOf } from '../../../src/demo/old-web/picture.ts';
import { PICTURE_STYLE } from '../../../src/demo/old-web/picture-style.ts';
import { type ScreenView, screenView } from '../../../src/demo/old-tui/model.ts';
import { leastWorkMs } from '../../support/work.ts';
import { isSvg, newStage, resultOf, say } from './random-run.ts';

const STRANGE = '<img src="x">&amp;\u{1f9d0}'.repeat(9);
let stage: Stage;

beforeAll(async () => {
  stage = await newStage();
});

afterAll(async () => {
  await stage.close();
  await stage.cluster.stop();
});

/** Five nodes, of which n3 leads, and what came of these commands. */
async function viewAfter(...commands: readonly string[]): Promise<ScreenView> {
  await stage.time.restart({ nodes: 5, seed: 27, eager: [3] });
  for (const command of ['run until leader n3', 'run 100ms', ...commands]) {
    const answered = say(stage, command);
    if (!command.startsWith('write')) await answered;
    answered.catch(() => undefined);
  }
  return screenView(stage.cluster.view(), false);
}

test('pictureOf and movesOf draw layers of the same size', async () => {
  const view = await viewAfter();
  for (const form of FORMS) {
    const options = { form, results: [], selected: 1 };
    const layers = [pictureOf(view, options), movesOf(view, view.atMs, options)];
    const boxes = layers.map((layer) => /viewBox="([^"]+)"/.exec(layer)?.[1]);
    expect(boxes).toEqual(Array(2).fill(boxes[0]));
  }
});

test('what clients wrote is escaped, and cut between two characters', async () => {
  const view = await viewAfter(`write k ${STRANGE} via n3`, 'run until copies 1');
  const written = { what: `k = ${STRANGE}`, index: 2, term: 1, sinceTerm: 1 };
  const results = [{ ...resultOf(written, 1), request: `write k ${STRANGE}`, node: 3 }];
  const options = { form: 'wide' as const, results, selected: 0 };
  const [still, moves] = [pictureOf(view, options), movesOf(view, view.atMs, options)];
  for (const layer of [still, moves]) expect(isSvg(layer), layer).toBe(true);
  expect(still).toContain('&#60;img');
  expect(moves).toContain('&#60;img');
});

/** What the elements of a layer carry under this name, in their order. */
function valuesOf(layer: string, name: string): readonly (string | undefined)[] {
  return [...layer.matchAll(new RegExp(`data-${name}="([^"]+)"`, 'g'))].map(([, value]) => value);
}

test('nodes, logs and messages can be told apart by their data, and what is lost cannot be reached', async () => {
  const view = await viewAfter('cut n1', 'write color red via n3', 'run until copies 1');
  const still = pictureOf(view, { form: 'wide', results: [], selected: 0 });
  const moves = movesOf(view, view.atMs, { form: 'wide' });
  // On the ring, and beside the log.
  expect(valuesOf(still, 'node')).toEqual(['1', '2', '3', '4', '5', '1', '2', '3', '4', '5']);
  const appends = valuesOf(moves, 'message').filter((name) => name?.includes('append'));
  expect(new Set(appends)).toEqual(new Set([2, 4, 5].map((id) => `next append n3&#62;n${id}`)));
  // Four look like the entry that they bring.
  expect(moves.split('>red<')).toHaveLength(5);
});

test('a write that is lost keeps its place, with what stands there instead', async () => {
  const view = await viewAfter('write color red', 'run 100ms');
  const fate = { text: 'lost', lostIndex: 1 };
  const request = 'write color blue via n3';
  const results = [{ ...resultOf(undefined, 1), request, verdict: 'unknown' as const, fate }];
  const still = pictureOf(view, { form: 'wide', results, selected: 0 });
  expect(still).toContain('>blue ✕<');
  expect(still.split('>no-op ✓<')).toHaveLength(6);
});

test('the votes of a candidate are in the picture, below its group, too', async () => {
  const view = await viewAfter('partition n1 n4 | n2 n3 n5', 'run 900ms');
  for (const [form, floor] of [
    ['wide', 450],
    ['square', 272],
    ['tall', 322],
  ] as const) {
    const nodes = pictureOf(view, { form, results: [], selected: 0 }).split('data-node=');
    const lowest = nodes.flatMap((node) => {
      const y = Number(/translate\(\S+ (\S+)\)/.exec(node)?.[1]);
      return Array.from(
        node.matchAll(/class="vote[^>]* cy="(\S+)" r="(\S+)"/g),
        ([, cy, r]) => y + Number(cy) + Number(r),
      );
    });
    expect(lowest).toHaveLength(10);
    expect(Math.max(...lowest)).toBeLessThan(floor);
  }
});

test('with seven nodes the votes of each candidate fit: they cover no node, and stay in the picture', async () => {
  for (const eager of [1, 2, 3, 4, 5, 6, 7]) {
    await stage.time.restart({ nodes: 7, seed: 27, eager: [eager] });
    await say(stage, 'run until candidate');
    const view = screenView(stage.cluster.view(), false);
    for (const [form, edge, floor] of [
      ['wide', 654, 450],
      ['square', 580, 272],
      ['tall', 400, 322],
    ] as const) {
      const nodes = pictureOf(view, { form, results: [], selected: 0 }).split('class="node').slice(1);
      const places = nodes.map((node) => {
        const [, x, y, r] = /translate\((\S+) (\S+)\)[^]*?class="body[^>]* r="(\S+)"/.exec(node) ?? [];
        return { x: Number(x), y: Number(y), r: Number(r), node };
      });
      const votes = places.flatMap(({ x, y, node }) =>
        Array.from(node.matchAll(/class="vote[^>]* cx="(\S+)" cy="(\S+)" r="(\S+)"/g), ([, cx, cy, r]) => ({
          x: x + Number(cx),
          y: y + Number(cy),
          r: Number(r),
        })),
      );
      expect(votes).toHaveLength(7);
      const bad = votes.filter(
        (vote) =>
          vote.x - vote.r < 0 ||
          vote.x + vote.r > edge ||
          vote.y - vote.r < 0 ||
          vote.y + vote.r > floor ||
          places.some(({ x, y, r }) => Math.hypot(x - vote.x, y - vote.y) < r + vote.r),
      );
      expect(bad, `n${eager}, ${form}`).toEqual([]);
    }
  }
});

test.each([
  ['of an election', ['crash n3', 'run until candidate']],
  [
    'of a node that stood still',
    ['clock n1 fast', 'freeze n3', 'run until two leaders', 'run 20ms', 'thaw n3', 'run 1ms'],
  ],
])('no message covers another: %s', async (_, commands) => {
  const view = await viewAfter(...commands);
  for (const form of FORMS) {
    const found = movesOf(view, view.atMs, { form }).matchAll(
      /translate\((\S+) (\S+)\)">(?:<g[^>]*>)?<rect[^>]* width="(\S+)" height="(\S+)"/g,
    );
    const boxes = Array.from(found, ([, x, y, width, height]) => ({
      x: Number(x),
      y: Number(y),
      width: Number(width),
      height: Number(height),
    }));
    expect(boxes.length).toBeGreaterThan(2);
    const covered = boxes.filter((one, i) =>
      boxes
        .slice(i + 1)
        .some(
          (other) =>
            Math.abs(one.x - other.x) < (one.width + other.width) / 2 &&
            Math.abs(one.y - other.y) < (one.height + other.height) / 2,
        ),
    );
    expect(covered).toEqual([]);
  }
});

test('what a client has asked covers no message, at the edge of the picture, too', async () => {
  await stage.time.restart({ nodes: 3, seed: 27, eager: [3] });
  await say(stage, 'run until leader n3');
  await say(stage, 'run 100ms');
  say(stage, 'write color red via n3').catch(() => undefined);
  await say(stage, 'run until copies 1');
  const view = screenView(stage.cluster.view(), false);
  const asked = { request: 'write color red via n3', verdict: 'waiting', node: 3 } as const;
  const results = [{ ...resultOf(undefined, 1), ...asked }];
  const still = pictureOf(view, { form: 'wide', results, selected: 0 });
  const [, x, width] = /class="asked">.*?<rect[^>]* x="(\S+)" [^>]*width="(\S+)"/.exec(still) ?? [];
  const moves = movesOf(view, view.atMs, { form: 'wide' });
  const message =
    /append n3&#62;n1" transform="translate\((\S+) \S+\)">(?:<g[^>]*>)?<rect[^>]* x="(\S+)"/.exec(moves) ??
    [];
  expect(Number(x) + Number(width)).toBeLessThan(Number(message[1]) + Number(message[2]));
});

test('while time goes fast, nodes that hear from their leader are calm until the next view', async () => {
  const view = await viewAfter('run 1s');
  const { time } = view;
  if (time === undefined) throw new Error('Time is virtual');
  const fast = { ...view, time: { ...time, isRunning: true, speed: 1 } };
  const moves = movesOf(fast, view.atMs + 150, { form: 'wide' });
  expect(moves.match(/class="wait[^"]*"/g)).toEqual(Array(4).fill('class="wait calm"'));
  expect(moves.match(/class="beat"/g)).toHaveLength(4);
});

test('PICTURE_STYLE gives each of seven terms a colour, and nothing else', () => {
  const colours = PICTURE_STYLE.match(/rgb\([^)]*\)/g) ?? [];
  expect(new Set(colours).size).toBe(7);
  // The ink on them is black on dark paper, too.
  expect(PICTURE_STYLE.replaceAll(/rgb\([^)]*\)|#111/g, '')).not.toMatch(/#[0-9a-f]{3}|rgb|hsl/);
});

test('a frame with messages on their way takes less than five milliseconds of work', async () => {
  const view = await viewAfter('write color red via n3', 'run until copies 1');
  const frames = 200;
  const draw = (): void => {
    for (let i = 0; i < frames; i++) {
      pictureOf(view, { form: 'wide', results: [], selected: 0 });
      movesOf(view, view.atMs + i / 100, { form: 'wide' });
    }
  };
  expect(leastWorkMs(5 * frames, () => draw)).toBeLessThan(5 * frames);
});
