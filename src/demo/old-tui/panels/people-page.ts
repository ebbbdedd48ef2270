/** The page for teachers: the address where people get a cluster of their own, and their progress. */
import { type Bar, barsOf, learnerCount, type RoomView, typed } from '../audience.ts';
import { fitLine, type Line } from '../look.ts';
import type { State } from '../state.ts';
import { wrap } from '../text.ts';
import type { Panel } from './format.ts';

/** Light modules around the QR code, which readers need to find it. The standard asks for four; two are enough on a screen. */
const MARGIN = 2;
const BAR_CELLS_MAX = 30;
const LABEL_CELLS = 26;
const TEXT_ROWS_MAX = 6;
/** The upper and the lower module of a cell. */
const HALVES: ReadonlyMap<string, string> = new Map([
  ['##', '█'],
  ['# ', '▀'],
  [' #', '▄'],
  ['  ', ' '],
]);

/** At the right the QR code, and beside it a bar for each position where people are. */
export function peoplePage({ room, ascii }: Pick<State, 'room' | 'ascii'>, cells: number): Panel {
  const title = 'People';
  if (room === undefined)
    return { title, note: [], lines: [[' Not shared: "oxide-kv demo --web" shows this to browsers']] };
  // ASCII has no characters for square modules.
  const code = ascii ? [] : codeLines(room.code);
  const codeCells = code.length === 0 ? 0 : room.code.length + 2 * MARGIN;
  const wordCells = cells - codeCells - 1;
  const words = wordsOf(room, wordCells);
  const lines = Array.from({ length: Math.max(words.length, code.length) }, (_, i): Line => [
    ...fitLine(words[i] ?? [], wordCells),
    ...(code[i] ?? []),
  ]);
  return { title, note: [['Esc closes, g p opens', 'dim']], lines };
}

function wordsOf(room: RoomView, cells: number): readonly Line[] {
  const { address, code, watchingCount } = room;
  const says =
    code.length === 0
      ? 'Only this machine can open it: "--web-host 0.0.0.0" lets others in.'
      : 'A cluster for everybody, in a browser:';
  const bars = barsOf(room).flatMap(({ title, bars: all }) =>
    all.filter(({ count }) => count > 0).map((bar) => ({ ...bar, group: title })),
  );
  const most = Math.max(1, ...bars.map(({ count }) => count));
  const barCells = Math.max(1, Math.min(BAR_CELLS_MAX, cells - LABEL_CELLS - 6));
  return [
    ...wrap(says, cells - 2, TEXT_ROWS_MAX).map((text): Line => [` ${text}`]),
    [[` ${typed(address)}own`, 'bold']],
    [],
    [[` ${learnerCount(room)} have joined, ${watchingCount} watch this cluster`, 'dim']],
    ...bars.map((bar): Line => {
      const length = Math.max(1, Math.round((bar.count / most) * barCells));
      return [
        ...fitLine([` ${nameOfBar(bar)}`], LABEL_CELLS),
        ['▓'.repeat(length), 'accent'],
        ` ${bar.count}`,
      ];
    }),
  ];
}

/** `Levels 7 Two kings`. */
function nameOfBar({ group, label, title }: Bar & { readonly group: string }): string {
  return label === '' ? title : `${group} ${label} ${title}`.trim();
}

/** Two modules in a cell, which makes them square; always dark on light. */
function codeLines(code: readonly string[]): readonly Line[] {
  if (code.length === 0) return [];
  const blank = ' '.repeat(code.length + 2 * MARGIN);
  const side = ' '.repeat(MARGIN);
  const blanks = Array.from({ length: MARGIN }, () => blank);
  const rows = [...blanks, ...code.map((row) => side + row + side), ...blanks];
  return Array.from({ length: Math.ceil(rows.length / 2) }, (_, i): Line => {
    const [upper = blank, lower = blank] = rows.slice(2 * i, 2 * i + 2);
    const signs = Array.from(upper, (module, x) => HALVES.get(module + lower.charAt(x)) ?? ' ');
    return [[signs.join(''), 'code']];
  });
}
