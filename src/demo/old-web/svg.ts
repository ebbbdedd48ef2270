/** Elements of SVG as text. {@link text} and {@link attribute} escape their arguments. */

/** In units of the picture, from its upper left corner. */
export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface Box extends Point {
  readonly width: number;
  readonly height: number;
}

/** The average width of a letter in a bold sans-serif font, as a share of its height. */
const LETTER_WIDTH = 0.62;
/** Signs that are wider than a letter, and the difference in letters. */
const WIDE_SIGNS = /[…✓✕]/g;
const WIDER = 0.7;

/** A number with one decimal at most, so that equal pictures have equal texts. */
export function n(value: number): string {
  return String(Math.round(value * 10) / 10);
}

/** ` name="value"`. */
export function attribute(name: string, value: string | number): string {
  return ` ${name}="${escaped(String(value))}"`;
}

/** A line of text on the baseline `y`, `size` high. `x` is its middle, unless `classes` has `start` or `end`. */
export function text({ x, y }: Point, size: number, said: string, classes = ''): string {
  if (said === '') return '';
  const named = classes === '' ? '' : ` class="${classes}"`;
  return `<text${named} x="${n(x)}" y="${n(y)}" font-size="${n(size)}">${escaped(said)}</text>`;
}

/** A line of text in the middle of a box, `size` high, or smaller if it does not fit. */
export function textIn(box: Box, size: number, said: string, cells: number, classes = ''): string {
  const letters = Math.max(1, cells) + WIDER * (said.match(WIDE_SIGNS)?.length ?? 0);
  const height = Math.min(size, box.width / (letters * LETTER_WIDTH));
  const middle = { x: box.x + box.width / 2, y: box.y + box.height / 2 + height * 0.36 };
  return text(middle, height, said, classes);
}

/** A rectangle with round corners. */
export function rectangle({ x, y, width, height }: Box, radius: number, classes: string): string {
  return `<rect class="${classes}" x="${n(x)}" y="${n(y)}" width="${n(width)}" height="${n(height)}" rx="${n(radius)}"/>`;
}

/** A straight line. */
export function line(from: Point, to: Point, classes: string): string {
  return `<line class="${classes}" x1="${n(from.x)}" y1="${n(from.y)}" x2="${n(to.x)}" y2="${n(to.y)}"/>`;
}

/** Elements that are one image for screen readers. */
export function spoken(said: string, parts: string): string {
  return `<g role="img"${attribute('aria-label', said)}><g aria-hidden="true">${parts}</g></g>`;
}

function escaped(value: string): string {
  return value.replace(/[&<>"']/g, (sign) => `&#${sign.charCodeAt(0)};`);
}
