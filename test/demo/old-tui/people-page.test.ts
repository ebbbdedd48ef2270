/** The page that shows whoever teaches how people join, and where they are. */
import { expect, test } from 'vitest';
import type { RoomView } from '../../../src/demo/old-tui/audience.ts';
import type { Line } from '../../../src/demo/old-tui/look.ts';
import { peoplePage } from '../../../src/demo/old-tui/panels/people-page.ts';

const ROOM: RoomView = {
  address: 'http://192.0.2.7:9080/',
  code: ['## ', ' # ', '#  '],
  watchingCount: 1,
  people: new Map([
    ['free', 1],
    ['two-kings', 4],
    ['tour-2', 2],
  ]),
  answers: new Map(),
};

function textOf(line: Line): string {
  return line.map((part) => (typeof part === 'string' ? part : part[0])).join('');
}

test('has a bar for each place with people, in the order of the lessons, and the code beside them', () => {
  const lines = peoplePage({ room: ROOM, ascii: false }, 60).lines.map(textOf);
  expect(lines.map((line) => line.slice(0, 52).trimEnd())).toEqual([
    ' A cluster for everybody, in a browser:',
    ' 192.0.2.7:9080/own',
    '',
    ' 7 have joined, 1 watch this cluster',
    ' Tour 2                   ▓▓▓▓▓▓▓▓▓▓ 2',
    ' Levels 2 Two kings       ▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓▓ 4',
    ' Free play                ▓▓▓▓▓ 1',
  ]);
  // Two rows of modules a line, between margins of two.
  expect(lines.slice(0, 4).map((line) => line.slice(52))).toEqual([
    '       ',
    '  ▀█   ',
    '  ▀    ',
    '       ',
  ]);
});

test('has no code where signs are not square, and says how others can join where they cannot', () => {
  expect(peoplePage({ room: ROOM, ascii: true }, 60).lines.map(textOf).join('')).not.toMatch(/[▀▄█]/);
  const [first = []] = peoplePage({ room: { ...ROOM, code: [] }, ascii: false }, 80).lines;
  expect(textOf(first)).toContain('--web-host 0.0.0.0');
});
