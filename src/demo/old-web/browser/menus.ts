/** The menu beside the clicked element. */
import type { Menu, MenuItem } from '../menu.ts';
import { button, byId, make } from './dom.ts';

/** The distance from the click, so that a finger does not cover the menu. */
const ASIDE = 30;
const EDGE = 6;

const box = byId('menu', HTMLElement);

/**
 * Shows the menu until an item is chosen, or until Esc or a click elsewhere closes it. An empty menu is not shown. A single item without
 * fields is chosen at once.
 */
export function openMenu(
  { title, parts, fields }: Menu,
  position: { readonly x: number; readonly y: number },
  choose: (item: MenuItem) => void,
): void {
  const choosing = (item: MenuItem): void => {
    closeMenu();
    choose(item);
  };
  const [only, ...others] = parts.flatMap(({ items }) => items);
  if (only !== undefined && others.length === 0 && fields.length === 0) return choosing(only);
  const made = parts.map((part) => {
    const items = make('div');
    items.append(...part.items.map((item) => button(item.name, item.does, () => choosing(item))));
    if (part.title === '') return items;
    const more = make('details');
    more.append(make('summary', part.title), items);
    return more;
  });
  const list = make('dl');
  for (const [name, value, meaning] of fields) {
    const told = make('dd');
    if (value !== '') told.append(make('b', value), ` ${meaning}`);
    list.append(make('dt', name), told);
  }
  closeMenu();
  if (parts.length === 0 && fields.length === 0) return;
  box.replaceChildren(make('h2', title), ...made, ...(fields.length === 0 ? [] : [list]));
  box.showPopover();
  const { width, height } = box.getBoundingClientRect();
  box.style.left = within(position.x + ASIDE, width, innerWidth);
  box.style.top = within(position.y - ASIDE, height, innerHeight);
}

/** @returns whether a menu was open */
export function closeMenu(): boolean {
  const isOpen = box.matches(':popover-open');
  box.hidePopover();
  return isOpen;
}

function within(wanted: number, size: number, room: number): string {
  return `${Math.max(EDGE, Math.min(room - size - EDGE, wanted))}px`;
}
