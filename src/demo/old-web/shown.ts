/**
 * The content of the page besides the picture: texts, panels, and the keys that work now. It is plain data, so that it can be sent to
 * browsers that only watch. Pure.
 */
import { FREE, nameOf } from '../lessons/address.ts';
import { LEVELS } from '../lessons/levels.ts';
import { answersOfRoom, type BarGroup, barsOf } from '../old-tui/audience.ts';
import type { Line, Styled } from '../old-tui/look.ts';
import type { ClientResult, ScreenView } from '../old-tui/model.ts';
import { hintsFor, typedParts } from '../old-tui/panels/bottom.ts';
import type { Panel } from '../old-tui/panels/format.ts';
import { helpBody } from '../old-tui/panels/help.ts';
import { eventsPanel, keysPanel, resultsPanel } from '../old-tui/panels/lower.ts';
import { noteLines } from '../old-tui/panels/notes.ts';
import { pageOf } from '../old-tui/panels/pages.ts';
import { storagePanel } from '../old-tui/panels/storage.ts';
import { promisesPart } from '../old-tui/panels/few.ts';
import { keysInLesson } from '../old-tui/level-tools.ts';
import { hasOffers, LEVEL_KEYS, shownLesson, titleOf } from '../old-tui/positions.ts';
import { resultsSoFar, type State } from '../old-tui/state.ts';

/** A key or button that works now. */
export interface Offer {
  /** Its name from `keyName`. */
  readonly key: string;
  /** Its name in the terminal. */
  readonly name: string;
  readonly does: string;
  /** It advances the lesson. */
  readonly isMain: boolean;
}

/** The audience, as the shared page shows it. */
export interface ShownRoom {
  /** The address of the page. At `/own`, each browser gets a private cluster. */
  readonly address: string;
  readonly groups: readonly BarGroup[];
}

export interface Shown {
  /** Undefined: the nodes are starting. */
  readonly view: ScreenView | undefined;
  /** The requests of clients at the moment of the view, newest first. */
  readonly results: readonly ClientResult[];
  /** 0: none. */
  readonly selected: number;
  /** The nodes chosen for a partition. */
  readonly apart: readonly number[];
  /** `Tour, 7 of 14`. */
  readonly title: string;
  /** The number of kept and broken promises; undefined unless the position counts them. */
  readonly promises: Styled | undefined;
  /** Paragraphs. */
  readonly words: readonly Styled[];
  /** An ASCII drawing, for the picture. */
  readonly sketch: readonly string[];
  /** Monospaced lines, as in a terminal. */
  readonly lines: readonly Line[];
  /** The lines are a whole page, which replaces the words. */
  readonly isPage: boolean;
  /** In large type, for a projector. */
  readonly isLarge: boolean;
  /** The first visible line. */
  readonly top: number;
  readonly offers: readonly Offer[];
  /** Rarely used offers, in the "more" menu. */
  readonly more: readonly Offer[];
  /** The audience. Undefined on a viewer's private page. */
  readonly room: ShownRoom | undefined;
}

/** Events below a lesson, or in free play. */
const EVENT_ROWS = 6;
const PANEL_ROWS = 30;
const NOTE_ROWS = 3;

/** @param cells the width of a monospaced line */
export function shownOf(now: State, cells: number): Shown {
  const state = { ...now, results: resultsSoFar(now) };
  const { view, selected, results, lesson, toast, mode, page } = state;
  const text = textOf(state, cells);
  const hasLesson = page === undefined && mode.kind !== 'help';
  const typed = typedParts(state, cells);
  // No key works until the first position is ready.
  const first = lesson === undefined && text === undefined ? state.coming : undefined;
  const [offers, more] = first === undefined ? fewOf(state, offersOf(state)) : [[], []];
  return {
    view,
    results: results.slice(0, 20),
    selected: lesson?.lesson.isGuided === true || mode.kind === 'partition' ? 0 : selected,
    apart: mode.kind === 'partition' ? [...mode.apart] : [],
    title: text?.title ?? (first && titleOf(first)) ?? shownLesson(state)?.title ?? 'Free play',
    promises: hasLesson && hasOffers(state) ? promisesPart(state) : undefined,
    words: [
      ...(toast === undefined ? [] : [[toast.text, 'warn'] as const]),
      ...(hasLesson ? wordsOf(state) : []),
    ],
    sketch: hasLesson ? (shownLesson(state)?.sketch ?? []) : [],
    lines: [
      ...(typed === undefined ? [] : [typed]),
      ...(text?.lines ?? (first === undefined ? notesOf(state, cells) : [])),
    ],
    isPage: text !== undefined,
    isLarge: state.detail === 'large',
    top: text === undefined ? 0 : mode.kind === 'help' ? mode.top : state.pageTop,
    offers,
    more,
    room: state.room && { address: state.room.address, groups: barsOf(state.room) },
  };
}

/** The name of the learner's position, or of the one that is being prepared; or {@link FREE}. */
export function placeOf({ lesson, coming = lesson }: Pick<State, 'lesson' | 'coming'>): string {
  return coming === undefined ? FREE : nameOf(coming);
}

/** The JSON for browsers that only watch: without keys, but with the choices of a question. */
export function watchedText(now: State, cells: number): string {
  // The shared page shows the people by itself.
  const state: State = now.page === 'people' ? { ...now, page: undefined } : now;
  const shown = shownOf(state, cells);
  const { question = '', keys = new Map<string, string>() } = shownLesson(state) ?? {};
  const isAsked = question !== '' && state.lesson?.lesson.isGuided === true;
  const choices = !isAsked ? '' : [...keys].map((choice) => choice.join(' ')).join(' · ');
  const more: readonly Styled[] = [
    [choices, 'plain'],
    [answersOfRoom(state), 'accent'],
  ];
  const words = [...shown.words, ...more.filter(([text]) => text !== '')];
  return JSON.stringify({ ...shown, words, offers: [], more: [] }, (_, value: unknown) =>
    value === Infinity ? Number.MAX_SAFE_INTEGER : value,
  );
}

/** The help, or the open page, which replace the words. */
function textOf(state: State, cells: number): Panel | undefined {
  if (state.mode.kind === 'help') return { title: 'Keys', note: [], lines: helpBody(cells, state.ascii) };
  return state.page === undefined ? undefined : pageOf(state.page, state, cells);
}

function wordsOf(state: State): readonly Styled[] {
  if (state.mode.kind === 'partition') return [['Tap the nodes that are to be cut off together.', 'bold']];
  const shown = shownLesson(state);
  if (shown === undefined) return [];
  const { verdict, text, question, note } = shown;
  const words: readonly Styled[] = [
    [verdict?.text ?? '', verdict?.isRight === true ? 'good' : 'warn'],
    [text, 'plain'],
    [question, 'bold'],
    [note, 'dim'],
  ];
  return words.filter(([said]) => said !== '');
}

/** Below a level and in free play: the newest answer, and the events or one of the panels. */
function notesOf(state: State, cells: number): readonly Line[] {
  const { view, lesson, detail, panel } = state;
  if (view === undefined) return [];
  if (lesson?.lesson.isGuided === true || hasOffers(state)) return [];
  const notes = noteLines(state, { cells, rows: NOTE_ROWS });
  // In a level there is enough to read.
  if (lesson !== undefined && detail !== 'all') return notes;
  const area = { state, view, cells };
  const panels = { events: eventsPanel, log: eventsPanel, keys: keysPanel, results: resultsPanel };
  const { lines } =
    detail !== 'all'
      ? eventsPanel({ ...area, state: { ...state, level: 1 } }, EVENT_ROWS)
      : panel === 'storage'
        ? storagePanel(area)
        : panels[panel](area, PANEL_ROWS);
  return [...notes, ...lines];
}

/** The keys of a lesson, and those of the terminal's hints, each once. */
export function offersOf(state: State): readonly Offer[] {
  const isFree = state.mode.kind === 'normal' && state.page === undefined;
  const levels = LEVELS.map(({ name, title }, i) => {
    const isDone = state.solved.has(name);
    return offerOf([LEVEL_KEYS[i] ?? '', isDone ? `${title} ✓` : title], !isDone);
  });
  const main = isFree
    ? keysInLesson(state).map(({ key, says, isNext }) => offerOf([key, says], isNext))
    : state.page === 'levels'
      ? levels
      : [];
  const hints = hasOffers(state) && isFree ? repairsFor(state) : hintsFor(state).map(split);
  const others = [...hints, ...moreOf(state)]
    .filter(([name]) => KEYS.has(name) || Array.from(name).length === 1)
    .map((pair) => offerOf(pair, false))
    .filter(({ key }) => !ELSEWHERE.has(key));
  const offers = new Map<string, Offer>();
  for (const offer of [...main, ...others]) if (!offers.has(offer.key)) offers.set(offer.key, offer);
  return [...offers.values()];
}

function offerOf([name, does]: Pair, isMain: boolean): Offer {
  return { key: KEYS.get(name) ?? name, name, does: does || 'Go on', isMain };
}

/** Splits the keys into the most frequent ones and the rest. */
function fewOf(
  state: State,
  offers: readonly Offer[],
): readonly [few: readonly Offer[], more: readonly Offer[]] {
  const { mode, page, lesson } = state;
  if (mode.kind !== 'normal' || page !== undefined || lesson?.lesson.isGuided === true) return [offers, []];
  const ownCount = lesson === undefined || hasOffers(state) ? 0 : keysInLesson(state).length;
  if (ownCount > 0) return [offers.slice(0, ownCount), offers.slice(ownCount)];
  // Repairs come first.
  const isFirst = ({ isMain, does }: Offer): boolean => isMain || /^(?:restart|thaw|heal the) /.test(does);
  const common = MOST.flatMap((key) => offers.filter((each) => each.key === key && !isFirst(each)));
  const first = offers.filter(isFirst);
  const few = [...first, ...common].slice(0, Math.max(FEW, first.length));
  return [few, offers.filter((each) => !few.includes(each))];
}

type Pair = readonly [name: string, does: string];

/** Beside the acts that a position offers: their repairs, and the way to free play. */
function repairsFor(state: State): readonly Pair[] {
  const { view, lesson } = state;
  const out: Pair = ['Esc', 'free play'];
  // The explanation leaves little room.
  if (lesson?.phase === 'solved') return [out];
  const downCount = view?.nodes.filter((node) => node.state === 'crashed').length ?? 0;
  const isCut = view !== undefined && view.links.length > 0;
  return [
    ...hintsFor(state)
      .map(split)
      .filter(([, does]) => /^(?:restart|thaw) /.test(does)),
    ...(downCount > 1 ? [['b', 'restart all'] as const] : []),
    ...(isCut ? [['h', 'heal the cables'] as const] : []),
    out,
  ];
}

/** Keys that the terminal mentions only in its help. A phone needs buttons for them. */
function moreOf(state: State): readonly Pair[] {
  const { mode, page, lesson } = state;
  if (mode.kind === 'help') return [['?', 'words']];
  if (mode.kind !== 'normal' || page !== undefined) return [];
  const help: Pair = ['?', 'help'];
  return lesson?.lesson.isGuided === true ? [help] : [['y', 'copy link'], help];
}

function split(hint: string): Pair {
  const end = hint.indexOf(' ');
  return [hint.slice(0, end), hint.slice(end + 1)];
}

/** The number of buttons that can be read at a glance. */
const FEW = 5;
/** The keys that are used most in free play. */
const MOST = ['w', 'c', 'x', 'h', 'g'];

const KEYS: ReadonlyMap<string, string> = new Map([
  ['Enter', 'enter'],
  ['Esc', 'escape'],
  ['Tab', 'tab'],
  ['Up', 'up'],
  ['←', 'left'],
  ['Space', ' '],
]);
/** Time has buttons of its own, and closing the page ends the demo. */
const ELSEWHERE: ReadonlySet<string> = new Set([' ', '<', ',', '.', '>', '[', ']', 'q']);
