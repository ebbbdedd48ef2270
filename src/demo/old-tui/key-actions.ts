/** What each key does: the next state and its effects, or the reason why the key does nothing now. Pure. */
import { changeText, type Act, type Change } from '../../sim/script/action.ts';
import type { Groups } from '../../sim/engine/selectors.ts';
import { COMMANDS, parseCommand, type StageCommand } from '../../sim/script/commands.ts';
import { LESSONS } from '../lessons/lessons.ts';
import { act, actsOf, commandsOf, whyNot, whyNothing } from './acting.ts';
import { keyName, type Key } from './keys.ts';
import { BOTTOM_ROWS, layoutFor } from './layout.ts';
import { goTo, idsOf, neighbour, pageKey, panelKey, SCROLLS, select } from './panel-keys.ts';
import { helpTopMax } from './panels/help.ts';
import { selectedMessage } from './panels/messages-page.ts';
import { openPrompt, promptKey, withPromptText } from './prompts.ts';
import { lessonKey } from './lesson-keys.ts';
import { LEVEL_KEYS, arrived, judged, objected, setOff, toPosition } from './positions.ts';
import {
  applyNews,
  atRest,
  done,
  withFailure,
  withToast,
  type Detail,
  type KeyAction,
  type Next,
  type State,
} from './state.ts';

/** A key that is held down repeats faster than frames are drawn: it acts at most this often. */
export const KEY_REPEAT_MS = 90;
const NEXT_LEVEL = { 0: 1, 1: 2, 2: 3, 3: 0 } as const;

/** The one reducer: the next state, and the effects that the session carries out. */
export function update(state: State, action: KeyAction): Next {
  if (action.kind === 'key') return applyKey(state, action.key, action.nowMs);
  if (action.kind === 'line') return applyLine(state, action);
  if (action.kind === 'act') return act({ ...state, toast: undefined }, action.act, action.nowMs);
  if (action.kind === 'arrived') return setOff(arrived(state, action), state);
  if (action.kind === 'objected') return done(objected(state, action.objection));
  const next = applyNews(state, action);
  if (action.kind === 'progress') return done(judged(next, action));
  // The learner may have chosen a position before the cluster was ready.
  return action.kind === 'ready' && next.coming !== undefined ? done(next, { kind: 'position' }) : done(next);
}

function applyLine(state: State, { text, key, nowMs }: Extract<KeyAction, { readonly kind: 'line' }>): Next {
  if (state.mode.kind === 'prompt') return applyKey(withPromptText(state, state.mode, text), key, nowMs);
  const parsed = parseCommand(text);
  if (parsed.kind !== 'ok') return done(withFailure(state, parsed.why, nowMs));
  return act({ ...state, isTimeHeld: true }, parsed.act, nowMs);
}

/** While a position is being prepared. */
const TOO_EARLY = 'Not ready yet: press the key again';

function applyKey(state: State, key: Key, nowMs: number): Next {
  const pressed = keyName(key);
  if (pressed === 'ctrl-c') return done(state, { kind: 'quit' });
  if (pressed === 'ctrl-z') return done(state, { kind: 'suspend' });
  // On a screen that is too small, keys would act blindly.
  if (layoutFor(state.size, state.nodeCount) === undefined)
    return pressed === 'q' ? done(state, { kind: 'quit' }) : done(state);
  // The screen still shows the position before.
  if (state.coming !== undefined && state.isReady)
    return done(key.kind === 'char' ? withToast(state, TOO_EARLY, nowMs) : state);
  const led = state.lesson === undefined ? undefined : lessonKey(state, state.lesson, key, nowMs);
  if (led !== undefined) return led;
  // The key that has opened one prompt may open the next one at once.
  if (state.mode.kind === 'prompt')
    return promptKey({ ...state, lastKey: undefined }, state.mode, key, nowMs);
  const name = (state.mode.kind === 'menu' ? state.mode.key : '') + pressed;
  // Arrow keys may repeat at full speed.
  const isHeld =
    key.kind === 'char' && state.lastKey?.name === name && nowMs - state.lastKey.atMs < KEY_REPEAT_MS;
  if (isHeld) return done(state);
  const fresh: State = { ...state, lastKey: { name, atMs: nowMs }, toast: undefined };
  const { mode } = fresh;
  if (mode.kind === 'help') return helpKey(fresh, mode.top, key);
  if (mode.kind === 'partition') return partitionKey(fresh, mode.apart, pressed, nowMs);
  if (mode.kind === 'confirm') return confirmKey(fresh, mode.change, pressed, nowMs);
  if (mode.kind === 'menu') return menuKey(fresh, mode.key, key, nowMs);
  if (key.kind === 'paste')
    return done(withToast(fresh, 'Pasted text goes into a prompt: press w, e or : first', nowMs));
  if (key.kind === 'char') return charKey(fresh, key.char, nowMs);
  if (key.kind !== 'named') return done(fresh);
  return done(fresh.page === undefined ? panelKey(fresh, key.name) : pageKey(fresh, fresh.page, key.name));
}

function charKey(state: State, char: string, nowMs: number): Next {
  // On a page, keys act first on what is selected there.
  const acts = actsOnPage(state, char);
  if (acts.length > 0)
    return isGone(state)
      ? done(withToast(state, 'This message has arrived or was lost: Esc returns to the list', nowMs))
      : perform(state, acts, nowMs);
  if (state.page === 'levels' && LEVEL_KEYS.includes(char))
    return beginLevel(state, LEVEL_KEYS.indexOf(char), nowMs);
  if (char >= '1' && char <= '9') return done(select(state, Number(char), nowMs));
  switch (char) {
    case 'q':
      if (!state.canQuit) return done(withToast(state, 'To end the demo, close this page', nowMs));
      return whatRuns(state) === undefined
        ? done(state, { kind: 'quit' })
        : done({ ...state, mode: { kind: 'confirm', change: undefined } });
    case '?':
      return done({ ...state, mode: { kind: 'help', top: 0 } });
    case 'f':
      return done({ ...state, level: NEXT_LEVEL[state.level], eventsTop: undefined });
    case 'v':
      return done({ ...state, detail: nextDetail(state), page: undefined });
    case 'g':
      return done({ ...state, mode: { kind: 'menu', key: char } });
    case 'p':
    case 'w':
    case 'e':
    case 'D':
    case ':':
      return ask(state, char, nowMs);
    default:
      return commandKey(state, char, nowMs);
  }
}

/** The next level of detail. The guided tour skips the view with all panels. */
function nextDetail({ detail, lesson }: State): Detail {
  if (detail === 'few') return lesson?.lesson.isGuided === true ? 'large' : 'all';
  return detail === 'all' ? 'large' : 'few';
}

function beginLevel(state: State, index: number, nowMs: number): Next {
  const [, levels] = LESSONS;
  if (index >= levels.positions.length) return done(withToast(state, 'No level has this letter', nowMs));
  const why = whyNot(state, { kind: 'tour' });
  return why === undefined ? toPosition(state, levels, index) : done(withToast(state, why, nowMs));
}

const PROMPTS = { w: 'write', e: 'read', D: 'write', ':': 'command' } as const;

/** Opens the prompt of a key, unless the cluster takes no acts now. */
function ask(state: State, char: 'p' | keyof typeof PROMPTS, nowMs: number): Next {
  // Commands for time work while the view shows the past.
  const why = char === ':' && state.isReady ? undefined : whyNothing(state);
  if (why !== undefined) return done(withToast(state, why, nowMs));
  if (char !== 'p') return done(openPrompt(state, PROMPTS[char], char === 'D' ? 'delete color' : ''));
  if (state.nodeCount < 2) return done(withToast(state, 'A single node cannot be partitioned', nowMs));
  return done({ ...state, mode: { kind: 'partition', apart: new Set() } });
}

/** Carries out the command that has this key, on the selected node. */
function commandKey(state: State, key: string, nowMs: number): Next {
  if (COMMANDS.some((command) => command.key !== key && command.key?.startsWith(key) === true)) {
    const why = whyNothing(state) ?? whyNoneOf(state, key);
    return done(why === undefined ? { ...state, mode: { kind: 'menu', key } } : withToast(state, why, nowMs));
  }
  return perform(state, actsOf(commandsOf(key), state), nowMs);
}

/** The one reason why no command of a menu is possible; undefined if some are, or for different reasons. */
function whyNoneOf(state: State, menu: string): string | undefined {
  const commands = COMMANDS.filter(({ key }) => key?.startsWith(menu));
  const reasons = actsOf(commands, state).map((each) => whyNot(state, each));
  return reasons.every((reason) => reason === reasons[0]) ? reasons[0] : undefined;
}

/** Does the first possible of these acts: commands that undo each other share a key. */
function perform(state: State, acts: readonly Act[], nowMs: number): Next {
  const wanted = acts.find((each) => whyNot(state, each) === undefined) ?? acts[0];
  if (wanted === undefined) return done(state);
  const isForGood =
    wanted.kind === 'change' && (wanted.change.kind === 'remove' || wanted.change.kind === 'replace');
  if (!isForGood || whyNot(state, wanted) !== undefined) return act(state, wanted, nowMs);
  return done({ ...state, mode: { kind: 'confirm', change: wanted.change }, toast: undefined });
}

/** Whether the message that is being read is no longer in flight. */
function isGone(state: State): boolean {
  const { page, view, openMessage } = state;
  return (
    page === 'messages' &&
    view !== undefined &&
    openMessage !== undefined &&
    selectedMessage(state, view) === undefined
  );
}

function actsOnPage(state: State, key: string): readonly Act[] {
  const { page, view } = state;
  if (view === undefined || (page !== 'messages' && page !== 'links')) return [];
  const isMeant = ({ messageKey, linkKeys }: StageCommand): boolean =>
    page === 'messages' ? messageKey === key : linkKeys?.includes(key) === true;
  return actsOf(COMMANDS.filter(isMeant), state);
}

/** The second letter of a command with two, or of a panel behind `g`. */
function menuKey(state: State, first: string, key: Key, nowMs: number): Next {
  if (key.kind !== 'char') return done(keyName(key) === 'escape' ? atRest(state) : state);
  if (first === 'g') return done(goTo(atRest(state), key.char));
  return commandKey(atRest(state), first + key.char, nowMs);
}

/** What quitting now would interrupt; undefined if nothing. */
export function whatRuns({
  underWay,
  workload,
  lesson,
}: Pick<State, 'underWay' | 'workload' | 'lesson'>): string | undefined {
  const [change] = underWay;
  const page = lesson?.lesson.isGuided === true ? lesson.index + 1 : 1;
  if (page > 1) return `the tour is at page ${page}`;
  if (change !== undefined) return `"${changeText(change)}" is under way`;
  // A lesson has started its own.
  return workload.isOn && lesson === undefined ? 'the load is running' : undefined;
}

/** `y` makes the change, if that is still possible. Without a change, the question was whether to quit. */
function confirmKey(state: State, change: Change | undefined, pressed: string, nowMs: number): Next {
  const isYes = /^[yY]$/.test(pressed);
  if (change === undefined && (isYes || pressed === 'q')) return done(state, { kind: 'quit' });
  if (change !== undefined && isYes) return act(atRest(state), { kind: 'change', change }, nowMs);
  return done(/^([nNq]|escape)$/.test(pressed) ? atRest(state) : state);
}

function helpKey(state: State, top: number, key: Key): Next {
  const lines = key.kind === 'named' ? SCROLLS.get(key.name) : undefined;
  if (lines !== undefined) {
    const { columns, rows } = state.size;
    const { headerRows = 1 } = layoutFor(state.size, state.nodeCount) ?? {};
    const last = helpTopMax(columns, rows - headerRows - BOTTOM_ROWS);
    return done({ ...state, mode: { kind: 'help', top: Math.max(0, Math.min(last, top + lines)) } });
  }
  if (keyName(key) === '?') return done(goTo(atRest(state), '?'));
  return done(['q', ' ', 'escape', 'enter'].includes(keyName(key)) ? atRest(state) : state);
}

/** The two groups of a partition: the nodes that stay, and the nodes that are cut off together. */
export function partitionGroups(
  state: Pick<State, 'view' | 'nodeCount'>,
  apart: ReadonlySet<number>,
): Groups {
  const ids = idsOf(state);
  return [ids.filter((id) => !apart.has(id)), ids.filter((id) => apart.has(id))];
}

function partitionKey(state: State, apart: ReadonlySet<number>, pressed: string, nowMs: number): Next {
  if (pressed === 'escape' || pressed === 'q') return done(atRest(state));
  if (pressed === 'enter') {
    const next = act(state, { kind: 'partition', groups: partitionGroups(state, apart) }, nowMs);
    return next.effects.length === 0 ? next : { ...next, state: atRest(next.state) };
  }
  if (pressed === 'left' || pressed === 'right') return done(neighbour(state, pressed === 'left' ? -1 : 1));
  const id = pressed === ' ' ? state.selected : /^[1-9]$/.test(pressed) ? Number(pressed) : undefined;
  if (id === undefined) return done(state);
  if (!idsOf(state).includes(id)) return done(withToast(state, `There is no n${id}`, nowMs));
  const changed = new Set(apart);
  if (!changed.delete(id)) changed.add(id);
  return done({ ...state, mode: { kind: 'partition', apart: changed } });
}
