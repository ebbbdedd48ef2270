/** Makes elements of the page. Text from outside is never parsed as HTML. */
import type { Line, Part } from '../../old-tui/look.ts';

/** An element of the HTML file. */
export function byId<T extends HTMLElement>(id: string, kind: new () => T): T {
  const found = document.getElementById(id);
  if (!(found instanceof kind)) throw new Error(`The page has no ${id}`);
  return found;
}

/** A new element with a text. */
export function make<K extends keyof HTMLElementTagNameMap>(
  name: K,
  text = '',
  className = '',
): HTMLElementTagNameMap[K] {
  const made = document.createElement(name);
  made.textContent = text;
  made.className = className;
  return made;
}

/** A button. A click does not move the focus, so that keys keep working. */
export function button(text: string, does: string, run: () => void): HTMLButtonElement {
  const made = make('button', text);
  made.title = does;
  made.addEventListener('mousedown', (event) => event.preventDefault());
  made.addEventListener('click', run);
  return made;
}

/** A monospaced line. */
export function lineOf(line: Line): HTMLElement {
  const made = make('div');
  made.append(...line.map(partOf), '\n');
  return made;
}

/** A part of a line, in its style. */
export function partOf(part: Part): string | HTMLElement {
  if (typeof part === 'string') return part;
  const [text, style] = part;
  return make('span', text, typeof style === 'string' ? style : `t${style.term}`);
}
