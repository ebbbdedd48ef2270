/** Renders the picture, the texts and the time, for a cluster in this page or for one that is watched. */
import type { ScreenView } from '../../old-tui/model.ts';
import { seconds } from '../../old-tui/panels/format.ts';
import { type Form, formFor } from '../picture-shape.ts';
import { movesOf, pictureOf } from '../picture.ts';
import type { Shown } from '../shown.ts';
import { showRoom } from './audience.ts';
import { byId, lineOf, make, partOf } from './dom.ts';

/** Views arrive ten times a second. Between two of them, the picture extrapolates for at most this long. */
const ALONE_MS = 150;
const CELLS_MIN = 48;
const CELLS_MAX = 110;

const picture = byId('picture', HTMLElement);
const still = byId('still', HTMLElement);
const moves = byId('moves', HTMLElement);
const words = byId('words', HTMLElement);
const promises = byId('promises', HTMLElement);
const said = byId('said', HTMLElement);
const lines = byId('lines', HTMLElement);
const clock = byId('clock', HTMLElement);

let shown: Shown | undefined;
let cameMs = 0;
let measured = { width: 0, cells: CELLS_MIN };
let drawn: { readonly shown?: Shown; readonly form?: Form } = {};
/** The present content of elements: equal texts are not set again. */
const now = new Map<HTMLElement, string>();

/** Shows this state. */
export function show(next: Shown): void {
  shown = next;
  cameMs = performance.now();
  byId('title', HTMLElement).textContent = next.title;
  if (next.room !== undefined) showRoom(next.room);
  promises.hidden = next.promises === undefined;
  if (next.promises !== undefined) promises.replaceChildren(partOf(next.promises));
  document.body.classList.toggle('large', next.isLarge);
  showWords(next);
  const { view } = next;
  const time = view?.time;
  const { isPast, isRunning, speed } = time ?? { isPast: false, isRunning: true, speed: 1 };
  const moving = isPast ? 'the past' : isRunning ? 'time runs' : 'time stopped';
  const pace = isRunning && speed !== 1 ? ` ×${speed}` : '';
  clock.textContent =
    view === undefined ? 'the nodes are starting' : `${moving}${pace} ${seconds(view.atMs)} s`;
}

/** Shows an error instead of the texts. */
export function fail(why: string): void {
  said.replaceChildren(make('p', why, 'bad'));
  now.delete(words);
}

/** The number of monospaced characters that fit in a line. */
export function cellsInLine(): number {
  if (measured.width === lines.clientWidth) return measured.cells;
  const probe = make('span', '0'.repeat(CELLS_MIN));
  lines.append(probe);
  const cells = Math.floor((CELLS_MIN * lines.clientWidth) / probe.getBoundingClientRect().width);
  probe.remove();
  measured = { width: lines.clientWidth, cells: Math.max(CELLS_MIN, Math.min(CELLS_MAX, cells)) };
  return measured.cells;
}

/** Draws the picture with every frame of the browser. Call it once. */
export function draw(): void {
  requestAnimationFrame(draw);
  const view = shown?.view;
  if (shown === undefined || view === undefined) return;
  const form = formFor({ width: picture.clientWidth, height: picture.clientHeight });
  if (drawn.shown !== shown || drawn.form !== form) {
    drawn = { shown, form };
    picture.dataset['form'] = form;
    set(still, pictureOf(view, { ...shown, form }));
  }
  set(moves, movesOf(view, momentOf(view), { form }));
}

function momentOf({ atMs, time }: ScreenView): number {
  if (time?.isRunning === false) return atMs;
  return atMs + Math.min(ALONE_MS, performance.now() - cameMs) * Math.min(1, time?.speed ?? 1);
}

/** @param svg made of escaped texts */
function set(element: HTMLElement, svg: string): void {
  if (now.get(element) === svg) return;
  now.set(element, svg);
  element.innerHTML = svg;
}

function showWords(next: Shown): void {
  const content = JSON.stringify([next.words, next.lines, next.isPage]);
  if (now.get(words) !== content) {
    now.set(words, content);
    const paragraphs = next.words.map((part) => {
      const made = make('p');
      made.append(partOf(part));
      return made;
    });
    said.replaceChildren(...paragraphs);
    lines.replaceChildren(...next.lines.map(lineOf));
    lines.className = next.isPage ? 'page' : '';
    // Focusable, so that it can be scrolled with keys.
    lines.tabIndex = next.lines.length === 0 ? -1 : 0;
    words.scrollTop = 0;
  }
  if (next.isPage) lines.children[next.top]?.scrollIntoView({ block: 'start' });
}
