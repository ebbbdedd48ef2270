/** Keys that change only the view: the open page, the focus, scrolling, and the selection. Pure. */
import { unreachable } from '../../lib/assert.ts';
import { newerCount, shownEvents } from './events.ts';
import type { KeyName } from './keys.ts';
import { BOTTOM_ROWS, NOTE_ROWS_MAX, layoutFor, type PageName, type PanelName } from './layout.ts';
import type { ScreenView } from './model.ts';
import { linkOf } from './panels/links-page.ts';
import { selectedMessage } from './panels/messages-page.ts';
import { pageOf } from './panels/pages.ts';
import { storagePanel } from './panels/storage.ts';
import { withToast, type State } from './state.ts';

/** How many lines each key scrolls. */
export const SCROLLS: ReadonlyMap<KeyName, number> = new Map<KeyName, number>([
  ['up', -1],
  ['down', 1],
  ['pageUp', -10],
  ['pageDown', 10],
]);

/** Keys that cycle, with their direction. */
const STEPS: ReadonlyMap<KeyName, 1 | -1> = new Map<KeyName, 1 | -1>([
  ['left', -1],
  ['right', 1],
  ['shiftTab', -1],
  ['tab', 1],
]);

/** The state after a named key, while the panels are shown. */
export function panelKey(state: State, key: KeyName): State {
  const lines = SCROLLS.get(key);
  if (lines !== undefined) return scrollPanel(state, lines);
  const step = STEPS.get(key);
  if (step !== undefined) {
    const isNode = state.detail !== 'all' || key === 'left' || key === 'right';
    return isNode ? neighbour(state, step) : { ...state, panel: nextPanel(state, step) };
  }
  if (key === 'enter') return openPage(state, 'node');
  if (key !== 'home' && key !== 'escape') return state;
  return { ...state, eventsTop: undefined, keysTop: 0, resultsTop: 0, storageTop: 0, isAnswerNew: false };
}

/** The state after a named key, while the page `name` is open. */
export function pageKey(state: State, name: PageName, key: KeyName): State {
  const { view } = state;
  const lines = SCROLLS.get(key);
  const step = STEPS.get(key);
  // A page with a selection handles its keys first.
  if (view !== undefined && (name === 'links' || name === 'messages')) {
    const next = (name === 'links' ? linkKey : messageKey)(state, view, key);
    if (next !== undefined) return next;
  }
  if (lines !== undefined) return scrollPage(state, name, lines);
  if (step !== undefined) return neighbour(state, step);
  if (key === 'home' || key === 'end') return scrollPage(state, name, key === 'end' ? Infinity : -Infinity);
  // It opens by itself at the start, where people press Enter to go on.
  const isLeft = key === 'escape' || key === 'backspace' || (key === 'enter' && name === 'people');
  return isLeft ? { ...state, page: undefined } : state;
}

/** The panels that `g` leads to, by the second key. */
export const PLACES: ReadonlyMap<string, PanelName> = new Map<string, PanelName>([
  ['e', 'events'],
  ['k', 'keys'],
  ['r', 'results'],
  ['s', 'storage'],
  ['l', 'log'],
]);

/** The pages that `g` leads to, by the second key. */
export const PAGES: ReadonlyMap<string, PageName> = new Map<string, PageName>([
  ['n', 'node'],
  ['m', 'messages'],
  ['w', 'links'],
  ['t', 'levels'],
  ['?', 'words'],
  ['c', 'clients'],
  ['p', 'people'],
]);

/** Opens the page of a key, or gives its panel the focus. */
export function goTo(state: State, key: string): State {
  const page = PAGES.get(key);
  if (page !== undefined) return openPage(state, page);
  const panel = PLACES.get(key);
  return panel === undefined ? state : { ...state, panel, page: undefined, detail: 'all' };
}

function openPage(state: State, page: PageName): State {
  return { ...state, page, pageTop: 0, messageIndex: 0, openMessage: undefined };
}

/** Selects the node `id`; shows a toast if there is no such node. */
export function select(state: State, id: number, nowMs: number): State {
  const isThere = idsOf(state).includes(id);
  return isThere ? { ...state, selected: id } : withToast(state, `There is no n${id}`, nowMs);
}

/** The nodes that can be selected. Before the first view, their number is known already. */
export function idsOf({ view, nodeCount }: Pick<State, 'view' | 'nodeCount'>): readonly number[] {
  return view?.nodes.map(({ id }) => id) ?? Array.from({ length: nodeCount }, (_, i) => i + 1);
}

function nextPanel(state: State, step: number): PanelName {
  const layout = layoutFor(state.size, state.nodeCount);
  const { panels } = layout ?? { panels: [state.panel] };
  const index = Math.max(0, panels.indexOf(state.panel));
  return panels[(index + step + panels.length) % panels.length] ?? state.panel;
}

function scrollPanel(state: State, lines: number): State {
  const within = (top: number, last: number): number => Math.max(0, Math.min(last, top + lines));
  switch (state.panel) {
    case 'keys':
      return { ...state, keysTop: within(state.keysTop, 99) };
    case 'results':
      return { ...state, resultsTop: within(state.resultsTop, Math.max(0, state.results.length - 1)) };
    case 'storage': {
      const { view } = state;
      const last = view === undefined ? 0 : storagePanel({ state, view, cells: 0 }).lines.length - 1;
      return { ...state, storageTop: within(state.storageTop, last) };
    }
    case 'events':
    case 'log':
      return scrollEvents(state, lines);
    default:
      return unreachable(state.panel);
  }
}

function scrollEvents(state: State, lines: number): State {
  const events = shownEvents(state);
  const next = Math.max(0, Math.min(events.length - 1, newerCount(state, events) + lines));
  return { ...state, eventsTop: next === 0 ? undefined : events[next]?.seq };
}

/** Selects the next or previous node, cyclically. */
export function neighbour(state: State, step: number): State {
  const ids = idsOf(state);
  const index = ids.indexOf(state.selected);
  return { ...state, selected: ids.at((index + step) % ids.length) ?? state.selected };
}

/** Up and down select a message, Enter opens it, Esc closes it. Undefined for keys that work as on every page. */
function messageKey(state: State, view: ScreenView, key: KeyName): State | undefined {
  if (state.openMessage !== undefined)
    return key === 'escape' || key === 'enter' || key === 'backspace'
      ? { ...state, openMessage: undefined, pageTop: 0 }
      : undefined;
  if (key === 'enter') return { ...state, openMessage: selectedMessage(state, view), pageTop: 0 };
  if (key !== 'up' && key !== 'down') return undefined;
  const last = Math.max(0, (view.time?.messages.length ?? 0) - 1);
  const index = Math.min(state.messageIndex, last) + (key === 'up' ? -1 : 1);
  const messageIndex = Math.max(0, Math.min(last, index));
  // Keeps the selected message visible below the heading.
  const pageTop = Math.min(messageIndex, Math.max(state.pageTop, messageIndex + 2 - pageRoom(state).rows));
  return { ...state, messageIndex, pageTop };
}

/** Up and down select another sender, left and right another receiver. Undefined for keys that work as on every page. */
function linkKey(state: State, view: ScreenView, key: KeyName): State | undefined {
  const { from, to } = linkOf(state, view);
  if (key === 'up' || key === 'down') return { ...neighbour(state, key === 'up' ? -1 : 1), linkTo: to };
  if (key !== 'left' && key !== 'right') return undefined;
  const ids = view.nodes.map(({ id }) => id);
  const index = ids.indexOf(to) + (key === 'left' ? -1 : 1);
  return { ...state, selected: from, linkTo: ids.at(index % ids.length) ?? to };
}

function scrollPage(state: State, name: PageName, lines: number): State {
  const { cells, rows } = pageRoom(state);
  const last = pageOf(name, state, cells).lines.length - rows;
  return { ...state, pageTop: Math.max(0, Math.min(last, state.pageTop + lines)) };
}

/** The part of a page that stays visible while notes take lines at the bottom. */
function pageRoom({ size, nodeCount }: State): { readonly cells: number; readonly rows: number } {
  const { headerRows = 1, isBoxed = false } = layoutFor(size, nodeCount) ?? {};
  const rows = size.rows - headerRows - BOTTOM_ROWS - NOTE_ROWS_MAX;
  return isBoxed ? { cells: size.columns - 2, rows: rows - 2 } : { cells: size.columns, rows: rows - 1 };
}
