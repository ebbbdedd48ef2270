/** The menus of nodes and messages in the picture, from the table of commands. Pure. */
import { type Act, actText, nodeIn } from '../../sim/script/action.ts';
import { COMMANDS, type Section } from '../../sim/script/commands.ts';
import { selectorOf } from '../../sim/engine/selectors.ts';
import { selectionOf, whyNot } from '../old-tui/acting.ts';
import { isOffered, isOpenToAll, toolsOf } from '../old-tui/level-tools.ts';
import type { State } from '../old-tui/state.ts';
import type { FieldView } from '../../sim/time-travel/view.ts';
import { offersOf } from './shown.ts';

/** An act, or keys to press one after the other. */
export interface MenuItem {
  readonly name: string;
  readonly does: string;
  readonly act?: Act;
  readonly keys?: readonly string[];
}

export interface Menu {
  readonly title: string;
  /** The first part is open, the others are collapsed. */
  readonly parts: readonly { readonly title: string; readonly items: readonly MenuItem[] }[];
  /** The fields of a message, for display. */
  readonly fields: readonly FieldView[];
}

const PARTS: readonly (readonly [section: Section, title: string])[] = [
  ['hardware', 'disk and clock'],
  ['members', 'members'],
];

/** The menu of a node. In the guided tour it has only the keys that advance the tour and concern this node. */
export function nodeMenu(state: State, id: number): Menu {
  const title = `n${id}`;
  if (state.lesson?.lesson.isGuided === true) {
    const items = offersOf(state)
      .filter(({ does, isMain }) => isMain && does.split(' ').includes(title))
      .map(({ key, does }) => ({ name: does, does, keys: [key] }));
    return { title, parts: items.length === 0 ? [] : [{ title: '', items }], fields: [] };
  }
  if (!isOpenToAll(state)) {
    const items = toolsOf({ ...state, selected: id })
      .filter(({ says }) => says.split(' ').includes(title))
      .map(({ key, says }) => ({ name: says, does: says, keys: [String(id), key] }));
    return { title, parts: items.length === 0 ? [] : [{ title: '', items }], fields: [] };
  }
  const isRunning = state.view?.nodes.some((node) => node.id === id && node.state === 'running') === true;
  const asks = (key: string, name: string): MenuItem => ({
    name,
    does: `${name} at ${title}`,
    keys: [String(id), key],
  });
  const clients = isRunning ? [asks('w', 'write'), asks('e', 'read')] : [];
  const selection = selectionOf({ ...state, selected: id });
  const itemsOf = (section: Section): readonly MenuItem[] =>
    COMMANDS.filter((each) => each.section === section && each.key !== undefined).flatMap(
      ({ does, actOn }) => {
        const act = actOn?.(selection);
        const canDo = act !== undefined && nodeIn(act) === id && whyNot(state, act) === undefined;
        return canDo ? [{ name: actText(act).replace(` ${title}`, ''), does, act }] : [];
      },
    );
  return {
    title,
    parts: [
      { title: '', items: [...itemsOf('node'), ...clients] },
      ...PARTS.map(([section, name]) => ({ title: name, items: itemsOf(section) })),
    ].filter(({ items }) => items.length > 0),
    fields: [],
  };
}

/** The menu of a message; undefined if it is no longer in flight. */
export function messageMenu(state: State, selector: string): Menu | undefined {
  const message = state.view?.time?.messages.find((each) => each.selector === selector);
  if (message === undefined) return undefined;
  const { from, to, what, name, fields, atMs } = message;
  const isLed = state.lesson?.lesson.isGuided === true;
  const messages = selectorOf(selector);
  const items = COMMANDS.flatMap((command): readonly MenuItem[] => {
    const { messageKey, does, actOn } = command;
    if (messageKey === undefined || messages === undefined || isLed || !isOffered(command, state)) return [];
    const act = actOn?.({ ...selectionOf(state), messages });
    if (act?.kind !== 'message' || whyNot(state, act) !== undefined) return [];
    return act.act === 'release' && atMs !== undefined ? [] : [{ name: act.act, does, act }];
  });
  return {
    title: `n${from} → n${to}: ${what}`,
    parts: items.length === 0 ? [] : [{ title: '', items }],
    fields: [[name, '', ''], ...fields],
  };
}
