/** The small view: the nodes with their logs, the messages between them, and below them the lesson or the events. */
import type { NodeView } from '../../../cluster/view.ts';
import { answersOfRoom } from '../audience.ts';
import { behind, packed, rule, type Heading, type Line, type Part, type Styled } from '../look.ts';
import { keysInLesson, type Tool } from '../level-tools.ts';
import { hasOffers, shownLesson, type ShownLesson } from '../positions.ts';
import type { State } from '../state.ts';
import type { Style } from '../theme.ts';
import { fit, wrap } from '../text.ts';
import { nodeIn, nodeMark, roleOf, type Area } from './format.ts';
import { messageLines } from './header.ts';
import { meaningOf } from './help.ts';
import { largeLines, WAIT_CELLS, waitText } from './large.ts';
import { eventsPanel } from './lower.ts';
import { listsOf, SIGNS } from './lists.ts';

const TEXT_CELLS_MAX = 76;
/** A heading, the verdict, the text, a question and the keys. */
const WORD_ROWS = 8;
/** Always the same number, so that the text below does not move. */
const MESSAGE_ROWS = 2;

const COMMIT_CELLS = 7;
const KEY_CELLS = 6;
const KEYS_SHOWN_MAX = 5;

const VERDICT_STYLES: ReadonlyMap<boolean | undefined, Style> = new Map([
  [true, 'good'],
  [false, 'warn'],
]);

interface Room {
  readonly cells: number;
  readonly rows: number;
}

/** At most `rows` lines. `notedRows`: the lines that notes at the bottom have taken from them. */
export function fewLines(
  state: State,
  { cells, rows, notedRows }: Room & { readonly notedRows: number },
): readonly Line[] {
  const { view, detail } = state;
  const lower = (height: number): readonly Line[] => wordLines(state, { cells, rows: height });
  if (view === undefined) return lower(rows);
  const area = { state, view, cells };
  // A note does not move the nodes, unless the text needs the room.
  const shown = shownLesson(state);
  const wordRows =
    shown === undefined
      ? 0
      : 1 + lessonLines(shown, keysInLesson(state), { cells, rows: WORD_ROWS - 1 }).length;
  const upperMax = Math.max(view.nodes.length, Math.min(rows + notedRows - WORD_ROWS, rows - wordRows));
  const arrows = messageLines(view.time?.messageGroups ?? [], cells);
  const messages = Array.from({ length: MESSAGE_ROWS }, (_, i) => arrows[i] ?? []);
  const room = upperMax - MESSAGE_ROWS;
  const nodes = (detail === 'large' ? largeLines(area, room) : undefined) ?? nodeLines(area, room);
  const upper = [...nodes, ...messages].slice(0, upperMax);
  return [...upper, ...lower(rows - upper.length)];
}

/** `39 promises kept · 0 broken`. */
export function promisesPart({ promises, ascii }: Pick<State, 'promises' | 'ascii'>): Styled {
  const { keptCount, brokenCount } = promises;
  const text = `${keptCount} ${keptCount === 1 ? 'promise' : 'promises'} kept ${ascii ? '-' : '·'} ${brokenCount} broken`;
  return [text, brokenCount === 0 ? 'good' : 'bad'];
}

/** Under a load the log moves too fast to be read: its commit index, and the newest keys. */
function storeLine({ status }: NodeView): Line {
  if (status === undefined) return [];
  const { raft, local } = status;
  const rows = local.rows.toSorted((a, b) => (a.key < b.key ? -1 : 1)).slice(0, KEYS_SHOWN_MAX);
  return [
    [fit(String(raft.commit), COMMIT_CELLS), 'bold'],
    rows.map(({ key, value }) => `${key}=${value}`.padEnd(KEY_CELLS)).join(' '),
  ];
}

/** A line for each node. If there is room, also a heading, and space between the lines. */
function nodeLines({ state, view, cells }: Area, rows: number): readonly Line[] {
  const lead = 4 + 13 + WAIT_CELLS + 4;
  const lists = state.workload.isOn ? storeLine : listsOf(view, cells - lead);
  const lines = view.nodes.map((node): Line => {
    const [role, style] = roleOf(node);
    return [
      nodeMark(node.id, state.selected, 4),
      [fit(role, 13), style],
      fit(waitText(node, nodeIn(view, view.leader)), WAIT_CELLS),
      [fit(`T${node.status?.raft.term ?? 0}`, 4), 'dim'],
      ...lists(node),
    ];
  });
  if (rows <= lines.length) return lines;
  const legend: Line = state.workload.isOn
    ? [[`${fit('commit', COMMIT_CELLS)}keys`, 'dim']]
    : Object.values(SIGNS).flatMap(({ sign, means }): Line => ['  ', sign, [` ${means}`, 'dim']]);
  const heading: Line = [
    [fit(' node', 17) + fit('waits', WAIT_CELLS) + fit('term', state.workload.isOn ? 5 : 4), 'dim'],
    ...legend,
  ];
  return [heading, ...(rows > 2 * lines.length ? lines.flatMap((line) => [line, []]) : lines)];
}

/** The text of the lesson, and the latest events. */
function wordLines(state: State, room: Room): readonly Line[] {
  const { view, detail, lastKey } = state;
  const { cells, rows } = room;
  const shown = shownLesson(state);
  const pressed = detail === 'large' && lastKey !== undefined ? meaningOf(lastKey.name) : undefined;
  const answers = answersOfRoom(state);
  const heading: Heading = {
    title: [[shown?.title ?? 'What has happened', 'bold']],
    // For an audience, the large view shows the last key.
    note:
      pressed !== undefined
        ? [[` ${pressed.key} `, 'inverse'], ` ${pressed.does}`]
        : shown === undefined
          ? [[detail === 'large' ? 'v smaller' : 'v all panels', 'dim']]
          : hasOffers(state)
            ? [promisesPart(state)]
            : answers === ''
              ? []
              : [[answers, 'accent']],
    isFocused: true,
  };
  const lines = shown === undefined ? [] : lessonLines(shown, keysInLesson(state), { cells, rows: rows - 1 });
  const events =
    view === undefined || state.lesson?.lesson.isGuided === true
      ? []
      : eventsPanel({ state: { ...state, level: 1 }, view, cells }, Math.max(0, rows - 1 - lines.length))
          .lines;
  return [rule(heading, cells), ...lines, ...events].slice(0, rows);
}

function lessonLines(shown: ShownLesson, keys: readonly Tool[], { cells, rows }: Room): readonly Line[] {
  const { sketch, verdict, text, question, note } = shown;
  const part = (words: string, style: Style): readonly Line[] =>
    words === '' ? [] : behind([' '], wrap(words, Math.min(TEXT_CELLS_MAX, cells - 2), rows), style);
  const pairs = keys.map(({ key, says }): Part => [`${key} ${says}`.trim(), 'accent']);
  const lines = [
    ...part(verdict?.text ?? '', VERDICT_STYLES.get(verdict?.isRight) ?? 'bold'),
    ...part(text, 'plain'),
    ...part(question, 'bold'),
    ...part(note, 'dim'),
    ...(pairs.length === 0 ? part('A moment…', 'dim') : keyLines(pairs, cells)),
  ];
  const drawn = sketch.map((line): Line => [' ', line]);
  return drawn.length + lines.length > rows ? lines : [...drawn, ...lines];
}

/** Each key with its meaning. */
function keyLines(pairs: Line, cells: number): readonly Line[] {
  const lines = packed(pairs, Math.min(TEXT_CELLS_MAX, cells - 2) - 2, '   ');
  return lines.map((line, i) => [[i === 0 ? ' › ' : '   ', 'accent'], ...line]);
}
