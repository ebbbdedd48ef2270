/** The help page: lists all keys, in two columns if there is room. */
import { fitLine, type Line } from '../look.ts';
import { COMMANDS, type Section } from '../../../sim/script/commands.ts';
import { fit } from '../text.ts';

type KeyHelp = readonly [key: string, text: string];
type Chapter = readonly [title: string, keys: readonly KeyHelp[]];

const LEFT: readonly Chapter[] = [
  [
    'The selected node',
    [
      ['1-9 ← →', 'select a node'],
      ['Enter', 'its details'],
      ...keysOf('node'),
      ['d k', 'disk faults, clock faults'],
    ],
  ],
  ['Members', keysOf('members')],
  ['Clients', keysOf('clients')],
];

const RIGHT: readonly Chapter[] = [
  ['Time', keysOf('time')],
  ['The whole cluster', keysOf('cluster')],
  [
    'Screen',
    [
      [':', 'type a command'],
      ['Tab g', 'next panel, go to a page'],
      ['g w', 'faults of single links'],
      ['↑ ↓', 'scroll, Esc to the newest'],
      ['f', 'events: level 0 to 3'],
      ['v', 'view: small, full, large'],
      ['q Ctrl-C', 'quit, Ctrl-Z suspend'],
    ],
  ],
];

/** Each key once: if two commands share it, the text of the first is for both. */
function keysOf(section: Section): readonly KeyHelp[] {
  const keys = new Map<string, string>();
  for (const { key, does } of COMMANDS.filter((command) => command.section === section))
    if (key !== undefined && !keys.has(key)) keys.set(key, does);
  return [...keys].map(([key, does]) => [labelOf(key), does]);
}

function labelOf(key: string): string {
  return key === ' ' ? 'Space' : key.split('').join(' ');
}

/** A narrower screen has one column, so that no line is cut. */
const TWO_COLUMNS_MIN = 76;
/** Last, since on the screen they have words beside them. */
const SYMBOLS = [
  ' ★ leader  ○ follower  ◐ candidate  ◇ pre-vote  ✕ crashed  ‖ frozen',
  ' ☆ learner  △ joining  ▽ leaving  □ outside: non-member',
  ' 1 red: written in term 1   ✓ safe   … not safe yet   ✕ lost',
  " [t] committed entry of term t  (t) not yet  · missing  ! not the leader's",
];

/** All lines of the help. */
export function helpBody(cells: number, ascii: boolean): readonly Line[] {
  const isWide = cells >= TWO_COLUMNS_MIN;
  const left = columnOf(isWide ? LEFT : [...LEFT, ...RIGHT], ascii);
  const right = isWide ? columnOf(RIGHT, ascii) : [];
  const keys = Array.from({ length: Math.max(left.length, right.length) }, (_, i): Line => [
    ...fitLine(left[i] ?? [], isWide ? Math.floor(cells / 2) - 1 : cells - 2),
    ...(right[i] ?? []),
  ]);
  return [...keys, ...SYMBOLS.map((text): Line => [[text, 'dim']])];
}

/** How far the help can be scrolled when it gets `rows` lines of `cells`. */
export function helpTopMax(cells: number, rows: number): number {
  return Math.max(0, helpBody(cells, false).length - (rows - 2));
}

function columnOf(chapters: readonly Chapter[], ascii: boolean): readonly Line[] {
  return chapters.flatMap(([title, keys]): readonly Line[] => [
    [[` ${title}`, 'bold']],
    ...keys.map(([key, text]): Line => [[`  ${fit(ascii ? asciiArrows(key) : key, 9)}`, 'accent'], text]),
  ]);
}

function asciiArrows(key: string): string {
  return key.replace(' ← →', '').replace('↑ ↓', 'up dn');
}
