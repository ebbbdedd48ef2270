/**
 * Every screen at three sizes, in every theme and in ASCII, held against the same screen as it is drawn by default (whose
 * golden frames are in other tests): the text never depends on the theme, every character is readable on its own ground,
 * and ASCII changes signs but no places.
 */
import type headless from '@xterm/headless';
import { afterEach, describe, expect, it } from 'vitest';
import { defined } from '../../../src/lib/assert.ts';
import type { FrameSize } from '../../../src/demo/old-tui/frame-sink.ts';
import type { ThemeName } from '../../../src/demo/old-tui/theme.ts';
import { contrast } from './contrast.ts';
import { FakeCluster } from './fake-cluster.ts';
import { Bench, emulate, screenOf } from './harness.ts';

const SIZES: readonly FrameSize[] = [
  { columns: 120, rows: 40 },
  { columns: 80, rows: 24 },
  { columns: 60, rows: 16 },
];

/** The keys that lead to each screen. */
const SCREENS: ReadonlyMap<string, string> = new Map([
  ['all nodes', ''],
  ['help', '?'],
  ['events of every level', 'ff'],
  ['keys', 'gk'],
  ['results', 'gr'],
  ['storage', 'gs'],
  ['log', 'gl'],
  ['node page', 'gn'],
  ['large', 'v3c'],
  ['links page', 'gw'],
  ['levels page', 'gt'],
  ['words page', 'g?'],
  ['messages page', 'gm'],
  ['write', 'wcolor red'],
  ['command', ':crash n1'],
  ['partition', 'p12'],
  ['menu', 'm'],
  ['remove', '2md'],
  ['toast', '3r'],
]);

const THEMES: readonly (readonly [ThemeName, number])[] = [
  ['dark', 4.5],
  ['light', 4.5],
  ['contrast', 7],
];

let open: Bench[] = [];

afterEach(() => {
  for (const bench of open) bench.close();
  open = [];
});

function drawn(size: FrameSize, keys: string, look: ConstructorParameters<typeof Bench>[2] = {}): Bench {
  const bench = new Bench(size, 5, look);
  open.push(bench);
  const cluster = new FakeCluster(5);
  cluster.stage();
  bench.attach(cluster);
  bench.type(keys);
  bench.draw();
  return bench;
}

/** The lowest contrast of any character on the emulator's screen. Every cell has colours of its own. */
function leastContrast(terminal: headless.Terminal): number {
  let least = Infinity;
  for (let row = 0; row < terminal.rows; row++) {
    const line = defined(terminal.buffer.active.getLine(row), 'a line of the screen');
    for (let column = 0; column < terminal.cols; column++) {
      const cell = defined(line.getCell(column), 'a cell of the screen');
      if (!cell.isFgPalette() || !cell.isBgPalette() || cell.isDim() !== 0) return 0;
      const isText = cell.getChars().trim() !== '' || cell.isInverse() !== 0;
      if (isText) least = Math.min(least, contrast(`38;5;${cell.getFgColor()}`, `48;5;${cell.getBgColor()}`));
    }
  }
  return least;
}

/** Whether `twin` may stand for `sign` in ASCII. */
function isTwin(sign: string, twin: string | undefined): boolean {
  return sign === twin || sign > '\u007e';
}

describe.each(SIZES)('at $columns by $rows', (size) => {
  it.each([...SCREENS])('%s: every theme says the same, readably', async (_name, keys) => {
    const text = drawn(size, keys).text();
    for (const [theme, least] of THEMES) {
      const bench = drawn(size, keys, { theme });
      const terminal = await emulate(size, bench.recorder.text);
      expect(screenOf(terminal)).toEqual(text.split('\n').map((line) => line.trimEnd()));
      expect(leastContrast(terminal), theme).toBeGreaterThanOrEqual(least);
    }
    expect(drawn(size, keys, { theme: 'none' }).text()).toBe(text);
  });

  it.each([...SCREENS])('%s: ASCII changes signs, not places', (_name, keys) => {
    const plain = drawn(size, keys).text();
    const ascii = drawn(size, keys, { ascii: true }).text();
    expect(ascii).toMatch(/^[\u0020-\u007e\n]*$/);
    const differing = plain.split('\n').flatMap((line, row) => {
      // The arrows of the keyboard become words, or are left out.
      if (/[←↑↓]/.test(line)) return [];
      const other = ascii.split('\n')[row] ?? '';
      return line.length === other.length && Array.from(line).every((c, i) => isTwin(c, other[i]))
        ? []
        : [`${line}\n${other}`];
    });
    expect(differing).toEqual([]);
  });
});
