/**
 * Runs a cluster inside this page, with the same session as the terminal: same keys, commands and lessons. This file forwards the
 * input: keys, clicks, typed text and links.
 */
import { messageOf } from '../../../lib/errors.ts';
import { breaker } from '../../../sim/mutants/index.ts';
import { addressOf, FREE, nameOf, PLACES, readAddress, WRITTEN } from '../../lessons/address.ts';
import type { Place } from '../../lessons/lesson.ts';
import { LESSONS } from '../../lessons/lessons.ts';
import { START } from '../../lessons/tour.ts';
import type { Key, KeyName } from '../../old-tui/keys.ts';
import { writtenLevel } from '../../old-tui/model.ts';
import { positionOf } from '../../old-tui/positions.ts';
import { typedParts } from '../../old-tui/panels/bottom.ts';
import { ScreenSession } from '../../old-tui/session.ts';
import type { State } from '../../old-tui/state.ts';
import { type SharedRun, runOfText } from '../../../sim/time-travel/run-text.ts';
import { VirtualCluster } from '../../../sim/time-travel/virtual-cluster.ts';
import { isLevelAddress, levelIn } from '../level-link.ts';
import { type MenuItem, messageMenu, nodeMenu } from '../menu.ts';
import { type Offer, placeOf, shownOf } from '../shown.ts';
import { button, byId, make } from './dom.ts';
import { closeMenu, openMenu } from './menus.ts';
import { cellsInLine, fail, show } from './screen.ts';
import { TimeLine } from './time-line.ts';

/** Named keys, by their names in the browser. Tab keeps its meaning there. */
const KEYS: ReadonlyMap<string, KeyName> = new Map([
  ['Enter', 'enter'],
  ['Escape', 'escape'],
  ['Backspace', 'backspace'],
  ['Delete', 'delete'],
  ['ArrowUp', 'up'],
  ['ArrowDown', 'down'],
  ['ArrowLeft', 'left'],
  ['ArrowRight', 'right'],
  ['Home', 'home'],
  ['End', 'end'],
  ['PageUp', 'pageUp'],
  ['PageDown', 'pageDown'],
]);
/** The named keys in the field of the prompt. All others edit its text. */
const TYPING_KEYS: ReadonlyMap<string, KeyName> = new Map([
  ['Enter', 'enter'],
  ['Escape', 'escape'],
  ['ArrowUp', 'up'],
  ['Tab', 'tab'],
]);
/** The session scrolls as in a terminal of this size. */
const SIZE = { columns: 80, rows: 24 };

const picture = byId('picture', HTMLElement);
const offers = byId('offers', HTMLElement);
const ask = byId('ask', HTMLElement);
const prompt = byId('prompt', HTMLInputElement);

let run: OwnRun | undefined;
/** The address of a level that is in the link. */
let written = '';
/** The marks of all solved positions, also of earlier visits. */
const solved = new Map<string, number>();
const timeLine = new TimeLine((key) => run?.press(key));

/** Gets the name of the learner's position, and the key of the answer there; empty: none yet. */
type OnPlace = (place: string, answer: string) => void;

/** Opens what the fragment of the address names: a position, free play, a level or a run. */
export function own(onPlace: OnPlace): void {
  let opened = Promise.resolve();
  // One after the other, so that going back several steps starts no clusters in parallel.
  const open = (): void => void (opened = opened.then(() => openRun(onPlace)).catch(showFailure));
  addEventListener('hashchange', open);
  addEventListener('keydown', (event) => {
    const { key, target, ctrlKey, metaKey, altKey } = event;
    if (ctrlKey || metaKey || altKey || run === undefined) return;
    const isTyped = target === prompt;
    // A focused button handles these keys itself.
    const focused = target instanceof Element ? target.closest('button, a, summary, input') : null;
    if (!isTyped && focused !== null && (key === 'Enter' || key === ' ' || key.startsWith('Arrow'))) return;
    const name = isTyped
      ? TYPING_KEYS.get(key)
      : (KEYS.get(key) ?? (Array.from(key).length === 1 ? key : undefined));
    if (name === undefined) return;
    event.preventDefault();
    // Esc closes an open menu first.
    if (name === 'escape' && closeMenu()) return;
    run.press(name);
  });
  let pressed: EventTarget | null = null;
  // A moving message is elsewhere when the button is released.
  picture.addEventListener('pointerdown', ({ target }) => (pressed = target));
  picture.addEventListener('click', ({ clientX: x, clientY: y }) => {
    if (pressed instanceof Element) run?.click(pressed, { x, y });
  });
  open();
}

function showFailure(error: unknown): void {
  fail(messageOf(error));
  const start = button('Begin', '', () => (location.hash = nameOf(START)));
  start.className = 'main';
  offers.replaceChildren(start);
}

async function openRun(onPlace: OnPlace): Promise<void> {
  const before = run;
  run = undefined;
  await before?.close();
  const address = location.hash.slice(1);
  const isLevel = isLevelAddress(address);
  const isRun = !isLevel && address.includes('okv');
  const { name, progress } = readAddress(isRun ? FREE : address);
  if (isLevel) written = name;
  for (const [each, mark] of progress) solved.set(each, Math.max(mark, solved.get(each) ?? 0));
  const shared = isRun ? await runOfText(address) : undefined;
  // A number is a page of the tour.
  const place = isLevel
    ? writtenLevel(await levelIn(name), false)
    : name === ''
      ? START
      : (PLACES.get(name) ?? PLACES.get(`${LESSONS[0].name}-${name}`));
  if (place === undefined && name !== FREE) throw new Error(`There is no "${name}" here`);
  const next = new OwnRun(shared, place, onPlace);
  run = next;
  next.ended.catch((error: unknown) => {
    // Its next frame would replace the error.
    void next.close();
    showFailure(error);
  });
}

/** One cluster with its session. */
class OwnRun {
  /** Rejects if the cluster cannot start, or a shared run cannot be replayed. */
  readonly ended: Promise<void>;
  readonly #session: ScreenSession;
  readonly #cluster: Promise<VirtualCluster>;
  readonly #onPlace: OnPlace;
  #offered = '';
  /** The position in the address. A shared run keeps its own address. */
  #place: string | undefined;

  constructor(shared: SharedRun | undefined, place: Place | undefined, onPlace: OnPlace) {
    const beginning = shared ?? positionOf(place ?? START);
    const { nodes } = beginning;
    const cluster = VirtualCluster.start({
      engine: 'memory',
      ...beginning,
      isToPlay: shared !== undefined,
      breaker,
    });
    this.#onPlace = onPlace;
    this.#place = shared && FREE;
    this.#cluster = cluster;
    this.#session = new ScreenSession({
      cluster,
      nodes,
      place,
      solved: new Map(solved),
      prelude: shared && (async (): Promise<void> => (await cluster).play(shared)),
      ascii: false,
      canQuit: false,
      size: SIZE,
      show: (state) => this.#show(state),
      copy: (text) => void navigator.clipboard?.writeText(text).catch(() => undefined),
      replayOf: (text) => {
        history.pushState(undefined, '', `#${text}`);
        return location.href;
      },
    });
    this.ended = this.#session.run();
  }

  async close(): Promise<void> {
    this.#session.close();
    await this.#withCluster((cluster) => cluster.stop());
  }

  /** Does nothing if the cluster cannot start: {@link ended} reports that. */
  async #withCluster(use: (cluster: VirtualCluster) => unknown): Promise<void> {
    const cluster = await this.#cluster.catch(() => undefined);
    if (cluster !== undefined) await use(cluster);
  }

  /** Passes on a key, by its name or character, and the text of the prompt. */
  press(name: string): void {
    closeMenu();
    const { state } = this.#session;
    timeLine.leavePast(state);
    if (state.mode.kind === 'prompt' && !ask.hidden) this.#session.line(prompt.value, keyOf(name));
    else this.#session.keys([keyOf(name)]);
    const next = this.#session.state;
    // Now, since the next key may come before the next frame.
    this.#ask(next);
    if (next.mode.kind === 'prompt') prompt.value = next.mode.text.join('');
  }

  /** Opens the menu of the clicked node or message. */
  click(target: Element, place: { readonly x: number; readonly y: number }): void {
    const id = target.closest<SVGElement>('[data-node]')?.dataset['node'];
    const selector = target.closest<SVGElement>('[data-message]')?.dataset['message'];
    const { lesson, mode, view } = this.#session.state;
    let hasStopped = false;
    if (lesson?.lesson.isGuided !== true) {
      if (id !== undefined) this.press(id);
      if (mode.kind !== 'normal') return;
      // Stops time, or the message would arrive before the user has chosen.
      hasStopped = selector !== undefined && view?.time?.isRunning === true;
      if (hasStopped) this.#session.act({ kind: 'time', act: 'stop' });
    }
    const { state } = this.#session;
    const menu = selector === undefined ? id && nodeMenu(state, Number(id)) : messageMenu(state, selector);
    if (menu === undefined || menu === '') return;
    openMenu(menu, place, (item) => {
      this.#choose(item);
      if (hasStopped) this.#session.act({ kind: 'time', act: 'run' });
    });
  }

  #choose({ act, keys = [] }: MenuItem): void {
    for (const key of keys) this.press(key);
    if (act !== undefined) this.#session.act(act);
  }

  #show(state: State): void {
    const shown = shownOf(state, cellsInLine());
    show(shown);
    const offered = JSON.stringify([shown.offers, shown.more]);
    // Replaces the buttons only if they differ, so that a pressed one stays.
    if (offered !== this.#offered) {
      // Keeps the focus for keyboard users only: after a click, Space has to start time.
      const active = document.activeElement;
      const isOffer = active instanceof HTMLElement && active.matches('#offers button:focus-visible');
      const focused = isOffer ? active.dataset['key'] : undefined;
      offers.replaceChildren(
        ...shown.offers.map((offer) => this.#buttonOf(offer)),
        ...(shown.more.length === 0 ? [] : [this.#moreButton(shown.more)]),
      );
      if (focused !== undefined)
        offers.querySelector<HTMLElement>(`[data-key="${CSS.escape(focused)}"]`)?.focus();
    }
    this.#offered = offered;
    void this.#withCluster(({ time }) => timeLine.show(state, time));
    this.#ask(state);
    this.#notePlace(state);
  }

  /** Keeps position and progress in the address. Each position is a step in the browser's history. */
  #notePlace(state: State): void {
    const place = placeOf(state);
    this.#onPlace(place, state.lesson?.answer ?? '');
    const isNew = [...state.solved].some(([name, mark]) => solved.get(name) !== mark);
    for (const [name, mark] of state.solved) solved.set(name, mark);
    if (place === this.#place && !isNew) return;
    const isStep = place !== this.#place && this.#place !== undefined;
    this.#place = place;
    const address = `#${addressOf(place === WRITTEN ? written : place, solved)}`;
    if (address === location.hash) return;
    if (isStep) history.pushState(undefined, '', address);
    else history.replaceState(undefined, '', address);
  }

  /** Shows or hides the field of the prompt. */
  #ask(state: State): void {
    const { mode } = state;
    const wasHidden = ask.hidden;
    ask.hidden = mode.kind !== 'prompt';
    // Otherwise it keeps the focus until the next frame, and takes the next key.
    if (ask.hidden) prompt.blur();
    if (!wasHidden || mode.kind !== 'prompt') return;
    const [label = ''] = typedParts(state, SIZE.columns) ?? [];
    ask.firstElementChild?.replaceChildren(typeof label === 'string' ? label : label[0]);
    prompt.value = mode.text.join('');
    prompt.focus();
  }

  /** The button for the less frequent keys. */
  #moreButton(more: readonly Offer[]): HTMLElement {
    const items = more.map(({ key, name, does }) => ({ name: does, does: `key ${name}`, keys: [key] }));
    const made = button('more …', 'more actions', () => {
      const { x, y } = made.getBoundingClientRect();
      openMenu({ title: 'more', parts: [{ title: '', items }], fields: [] }, { x, y }, (item) =>
        this.#choose(item),
      );
    });
    return made;
  }

  #buttonOf({ key, name, does, isMain }: Offer): HTMLElement {
    const made = button('', '', () => this.press(key));
    made.dataset['key'] = key;
    const shortcut = make('kbd', name);
    // Otherwise a screen reader joins both into one word.
    shortcut.ariaHidden = 'true';
    made.ariaKeyShortcuts = name;
    made.append(shortcut, does);
    if (isMain) made.className = 'main';
    return made;
  }
}

function keyOf(name: string): Key {
  const named = [...KEYS.values(), 'tab' as const].find((each) => each === name);
  return named === undefined ? { kind: 'char', char: name } : { kind: 'named', name: named };
}
