/** The tape: a run on one line, at every width. */
import { afterEach, expect, test } from 'vitest';
import { tapeLine } from '../../../src/demo/old-tui/panels/tape.ts';
import { wordsPage } from '../../../src/demo/old-tui/panels/pages.ts';
import { textsOf } from './harness.ts';
import { Typist } from './typist.ts';

/** Behind that one people look back later. */
const STOP = 'run 1800ms';

const STORY = [
  'run until leader',
  'write color red',
  'run 900ms',
  'crash n3',
  STOP,
  'write color blue',
  'run 600ms',
  'partition n1 n2 | n3 n4 n5',
  'run 1500ms',
  'heal',
  'load on',
  'run 1s',
  'load off',
  'run 700ms',
];

let typists: Typist[] = [];

afterEach(async () => {
  await Promise.all(typists.map((typist) => typist.leave()));
  typists = [];
});

/** Somebody who has typed the commands, and when time stood behind `STOP`. */
async function sitDown(): Promise<{ readonly typist: Typist; readonly stopMs: number }> {
  const typist = await Typist.sitDown({ nodes: 5, seed: 27 });
  typists.push(typist);
  const stop = STORY.indexOf(STOP) + 1;
  await typist.say(...STORY.slice(0, stop));
  const stopMs = typist.cluster.view().atMs;
  await typist.say(...STORY.slice(stop));
  return { typist, stopMs };
}

function tapeOf({ state }: Typist, cells: number, ascii = false): string {
  if (state.view === undefined) throw new Error('Nothing is shown yet');
  return textsOf([tapeLine({ state, view: state.view, cells })], cells, ascii).join('');
}

function tapesOf(typist: Typist): string {
  const tapes = [tapeOf(typist, 120), tapeOf(typist, 80), tapeOf(typist, 60), tapeOf(typist, 80, true)];
  return tapes.map((tape) => tape.trimEnd()).join('\n');
}

test('is as drawn: now, in the past, and after the partition was undone', async () => {
  const { typist, stopMs } = await sitDown();
  const tapes = [tapesOf(typist)];
  // A picture is there for certain where time was stopped.
  while ((typist.state.view?.atMs ?? 0) > stopMs) await typist.say('step back');
  tapes.push(tapesOf(typist));
  while (typist.state.view?.time?.isPast === true) await typist.say('stop');
  // Of the load, of the healing and of the partition.
  await typist.say('undo', 'undo', 'undo', 'undo');
  tapes.push(tapesOf(typist));
  await expect(`${tapes.join('\n\n')}\n`).toMatchFileSnapshot('golden/tape.txt');
});

test.each([false, true])('every sign on it is among the words, in ASCII: %s', async (ascii) => {
  const { typist } = await sitDown();
  const words = textsOf(wordsPage({ ascii }, 80).lines, 80, ascii).join('\n');
  const signs = new Set(
    tapeOf(typist, 120, ascii)
      .replace(/ [\d.]+s *$/, '')
      .replace(/[\d ]/g, ''),
  );
  signs.delete(ascii ? '=' : '━');
  expect(signs.size).toBe(4);
  for (const sign of signs) expect(words).toMatch(new RegExp(`^\\S*  \\${sign} {10}`, 'm'));
});
