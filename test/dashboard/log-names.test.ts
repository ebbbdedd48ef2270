/** Tests that the cells of the logs name the user's writes, and what gives way to the names. */

import { expect, test } from 'vitest';
import { LONG } from '../support/tags.ts';
import { expectWellFormed, SIZES } from './frames.ts';
import { drawScreen, LARGE_TERMINAL, openSession, SMALL_TERMINAL } from './support.ts';

function readLogs(frame: string): readonly string[] {
  return frame.match(/^│ [ ▸]n\d .*/gm) ?? [];
}

function listLogsWith(text: string, frame: string): readonly number[] {
  return readLogs(frame).flatMap((log, i) => (log.includes(text) ? [i + 1] : []));
}

test('a cell names a write of the user, and the oldest names go first', async () => {
  const { type, draw } = await openSession(3);
  for (const command of ['put x 1', 'set load/a 7', 'cas x 1 2', 'set color green', 'del x']) {
    await type(`:${command}\r`, 200);
  }
  expect(readLogs(await draw(LARGE_TERMINAL))[0]).toMatch(/1 x=1 +1 +1 cas x 1→2 +1 color=green +1 del x ▌/);
  expect(readLogs(await draw(SMALL_TERMINAL))[0]).toMatch(/⋯[1 ]+ color=green +1 del x ▌/);
});

test('every repeat keeps its mark, also where its name does not fit', async () => {
  const { type, session } = await openSession(3);
  await type(':snapshot n1\r');
  for (let i = 0; i < 4; i++) await type(':cas x 1 2\r', 200);
  const state = session.getState();
  const nodes = state.nodes.map((node) => {
    const names = [...(node.entryNames ?? [])].map(([index, name], i) => [index, i === 0 ? name : `↻${name}`] as const);
    return { ...node, entryNames: new Map(names) };
  });

  for (const size of [...SIZES, { width: 120, height: 30 }]) {
    const frame = drawScreen({ ...state, nodes, summary: { ...state.summary, pause: 'paused' } }, size);
    expectWellFormed(frame, size);
    expect(readLogs(frame)[0]?.match(/↻/g), frame).toHaveLength(3);
    expect(frame).toMatch(/↻ repeat +░ snapshot .*commit not known/);
  }
});

test('a name is shortened and sanitized', LONG, async () => {
  const { cluster, type, draw } = await openSession(3);
  for (const key of ['色'.repeat(40), '🙂', '\u001b[2J\n']) void cluster.client().set(key, 'v'.repeat(100));
  await type('');
  for (const size of SIZES) expectWellFormed(await draw(size), size);
  expect(readLogs(await draw(LARGE_TERMINAL))[0]).toMatch(/色色…=v…/);
  expect(readLogs(await draw(LARGE_TERMINAL))[0]).toContain('␛[2J');
});

test(
  'a name stands only on its own entry, also in a small paused table, and goes when that is overwritten',
  LONG,
  async () => {
    const { type, draw, session } = await openSession(5);
    await type(':load 20\r');
    await type(':load off\r');
    await type('p:set x 1 via n1\r', 3000);
    await type('1ci');
    await draw(SMALL_TERMINAL);

    const state = session.getState();
    const frame = drawScreen({ ...state, summary: { ...state.summary, pause: 'paused' } }, SMALL_TERMINAL);
    expectWellFormed(frame, SMALL_TERMINAL);
    expect(listLogsWith('▌(1 x=1)', frame), frame).toEqual([1, 2]);
    expect(listLogsWith('▌', frame)).toEqual([1, 2, 3, 4, 5]);
    expect(frame).toMatch(/commit vote state[^]* n2 .* n1 minority/);

    await type('hi');
    expect(listLogsWith('x=1', await draw(SMALL_TERMINAL))).toEqual([1]);
    expect(await draw(SMALL_TERMINAL)).toContain('commit thr state');
  },
);

test('no log names a write that has become too old in another', LONG, async () => {
  const { type, draw } = await openSession(3);
  await type(':set x 1\r');
  await type('3c');
  expect(listLogsWith('x=1', await draw(LARGE_TERMINAL))).toEqual([1, 2, 3]);
  await type(':load 20\r');
  expect(listLogsWith('=', await draw(LARGE_TERMINAL))).toEqual([]);
});

test('the commit bar of a node that is behind does not give way to names', LONG, async () => {
  const { type, draw } = await openSession(3);
  await type('3c');
  for (let i = 0; i < 6; i++) await type(`:set color c${i}\r`, 200);
  const [leaderLog, , staleLog] = readLogs(await draw(SMALL_TERMINAL));
  expect(leaderLog).toMatch(/color=\S+ ▌/);
  expect(staleLog).toMatch(/ 1 ▌ · /);
});
