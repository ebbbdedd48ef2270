/**
 * Measures and aligns text. `makePrintable` leaves only characters whose width is the same on all terminals, so that
 * counting cells is exact and no border moves. All untrusted text passes through `makePrintable` before it reaches a
 * component.
 */

import { sanitize } from '../../lib/text.ts';

/** Longer texts are truncated, since they would not fit on the screen. */
const CHARACTERS_MAX = 256;
/** This private-use character takes a cell in Ink's layout, and is removed before a frame reaches the terminal. */
const FILLER = '\ue000';
/** These sequences make a hyperlink of the text between them. They are removed too. */
const LINK_START = '\u001b]8;;-\u0007';
const LINK_END = '\u001b]8;;\u0007';

/** These characters are two cells wide in every terminal: Han, kana, Hangul syllables, Yi and full-width forms. */
const WIDE_RANGES =
  '\\u3001-\\u3029\\u3030-\\u303e\\u3041-\\u3096\\u309b-\\u30ff\\u3105-\\u312f\\u3131-\\u3163\\u3165-\\u318e' +
  '\\u31a0-\\u31bf\\u31f0-\\u31ff\\u3400-\\u4dbf\\u4e00-\\u9fff\\ua000-\\ua48c\\uac00-\\ud7a3\\uf900-\\ufaff\\uff01-\\uff60\\uffe0-\\uffe6\\u{20000}-\\u{2fffd}';
/**
 * These characters are one cell wide: all other letters, vowel signs and digits, punctuation, arrows, operators, and
 * the symbols that `sanitize` inserts.
 */
const NARROW_RANGES =
  '\\p{L}\\p{Mc}\\p{Nd}[\\p{P}&&[\\u0370-\\u1cff]]\\u0020-\\u007e\\u00a1-\\u00ac\\u00ae-\\u02ff\\u0482\\u2010-\\u2027\\u2030-\\u205e\\u2070\\u2074-\\u2079\\u20a0-\\u20bf' +
  '\\u2100-\\u218b\\u2190-\\u2319\\u2400-\\u2426\\u2500-\\u25fc\\u27e8\\u27e9\\uff61-\\uff9d';
/**
 * Terminals disagree on the width of emoji, parts of Hangul syllables and historic scripts.
 *
 * This pattern and the segmenter are marked as pure, so that the bundler leaves them out of the page. It uses neither,
 * and its oldest browsers could not create them.
 */
const AMBIGUOUS_WIDTH_PATTERN = /* @__PURE__ */ new RegExp(
  `[^${WIDE_RANGES}[[${NARROW_RANGES}]--[\\p{sc=Hangul}\\u{16fe0}-\\u{1b2ff}\\u{30000}-\\u{3ffff}]]\\p{Mn}\\u200c\\u200d]|(?<![\\p{L}\\p{M}])[\\p{M}\\u200c\\u200d]|\\p{VS}|(?<=\\p{Mn}{4})\\p{Mn}`,
  'gv',
);
const WIDE_CHARACTER = new RegExp(`[${WIDE_RANGES}]`, 'u');
const ASCII = /^[\u0020-\u007e]*$/;
const graphemeSegmenter = /* @__PURE__ */ new Intl.Segmenter();

/**
 * Returns a text that is safe to show and to measure. Control characters become visible symbols, and characters of
 * ambiguous width are shown as their code points.
 *
 * @example
 *   makePrintable('a\x1b🙂'); // 'a␛⟨U+1F642⟩'
 */
export function makePrintable(text: string): string {
  const truncatedText = text.length > CHARACTERS_MAX ? `${text.slice(0, CHARACTERS_MAX)}…` : text;
  if (ASCII.test(truncatedText)) return truncatedText;
  return sanitize(truncatedText.normalize('NFC')).replace(AMBIGUOUS_WIDTH_PATTERN, formatCodePoint);
}

/**
 * Prepares a printable text for Ink, and {@link cleanInkOutput} undoes that.
 *
 * Ink redraws a line from the column of its first change. Terminals differ in how they join letters and marks, so
 * behind them that column may be wrong, and a rest of the old line would stay. Such text is therefore made a hyperlink,
 * because Ink redraws the whole of a line that has one.
 */
export function prepareForInk(text: string): string {
  // Only marks and the letters of scripts without case can be joined.
  return /[\p{Lo}\p{M}\u200d]/u.test(text) ? LINK_START + addFillers(text) + LINK_END : text;
}

export function cleanInkOutput(output: string): string {
  return output.replaceAll(FILLER, '').replaceAll(LINK_START, '').replaceAll(LINK_END, '');
}

/**
 * A terminal gives a cell to each letter of a grapheme such as स्ते, but Ink counts only the first letter. This
 * function adds a {@link FILLER} for each cell that Ink would miss.
 */
function addFillers(text: string): string {
  return Array.from(
    graphemeSegmenter.segment(text),
    ({ segment }) => segment + FILLER.repeat(measureWidth(segment.replaceAll(/^.|[\p{M}\uff9e\uff9f]/gu, ''))),
  ).join('');
}

function formatCodePoint(character: string): string {
  return `⟨U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0')}⟩`;
}

/** Returns the width of a printable text in cells. */
export function measureWidth(text: string): number {
  if (ASCII.test(text)) return text.length;
  let cells = 0;
  for (const character of text) {
    if (WIDE_CHARACTER.test(character)) cells += 2;
    else if (!/[\p{Mn}\p{Cf}]/u.test(character)) cells += 1;
  }
  return cells;
}

/**
 * Cuts names to `width` cells. If they would then look alike, the places at which they differ are kept instead of their
 * beginnings.
 *
 * @example
 *   shortenNames(['oxide-kv-0.example', 'oxide-kv-1.example'], 10); // ['…ide-kv-0…', '…ide-kv-1…']
 */
export function shortenNames(names: readonly string[], width: number): readonly string[] {
  const distinctNames = [...new Set(names)].toSorted();
  const beginnings = names.map((name) => clip(name, width));
  if (new Set(beginnings).size === distinctNames.length) return beginnings;

  // In sorted order, each name stands beside the one that is most like it.
  const offsets = distinctNames.slice(1).map((name, i) => findFirstDifference(name, distinctNames[i] ?? ''));
  const firstOffset = Math.min(...offsets);
  const lastOffset = Math.max(...offsets);

  return names.map((name) => (measureWidth(name) <= width ? name : clipAround(name, firstOffset, lastOffset, width)));
}

/** Cuts a text to `width` cells, but keeps the characters at two offsets. */
function clipAround(text: string, firstOffset: number, lastOffset: number, width: number): string {
  // Two cells are needed for the ellipses.
  const start = lastOffset + 1 - (width - 2);
  if (start <= firstOffset) return clip(`…${text.slice(start)}`, width);

  // The offsets are too far apart, so each gets half of the cells.
  const headWidth = Math.floor(width / 2);
  const tailWidth = width - headWidth;
  const head = firstOffset === 0 ? text : `…${text.slice(firstOffset)}`;
  const tail = text.slice(lastOffset + 1 - (tailWidth - 1));
  return clip(head, headWidth) + clip(tail, tailWidth);
}

function findFirstDifference(a: string, b: string): number {
  let offset = 0;
  while (offset < a.length && a[offset] === b[offset]) offset += 1;
  return offset;
}

/** Cuts a text to `width` cells. An ellipsis in the last cell shows that something is missing. */
export function clip(text: string, width: number): string {
  if (measureWidth(text) <= width) return text;

  let keptText = '';
  let usedCells = 0;
  for (const character of text) {
    usedCells += measureWidth(character);
    if (usedCells >= width) break;
    keptText += character;
  }
  return width > 0 ? `${keptText}…` : '';
}

/** Clips and pads a value to exactly `width` cells. */
export function alignLeft(value: string | number, width: number): string {
  const text = clip(String(value), width);
  return text + ' '.repeat(Math.max(0, width - measureWidth(text)));
}

/** Like {@link alignLeft}, with the padding on the left. */
export function alignRight(value: string | number, width: number): string {
  const text = clip(String(value), width);
  return ' '.repeat(Math.max(0, width - measureWidth(text))) + text;
}

/** Like {@link alignLeft}, with the padding on both sides. */
export function alignCenter(value: string | number, width: number): string {
  return alignLeft(alignRight(value, Math.floor((width + measureWidth(String(value))) / 2)), width);
}

/** Draws a bar of `width` cells, of which `fraction` is filled, rounded up to an eighth of a cell. */
export function drawBar(fraction: number, width = 6): string {
  const eighths = Math.ceil(Math.min(1, fraction) * width * 8);
  return ('█'.repeat(Math.floor(eighths / 8)) + '▏▎▍▌▋▊▉'.charAt((eighths % 8) - 1)).padEnd(width, '░');
}

/**
 * Breaks a text into at most `linesMax` lines of `width` cells, and clips the last one. A text that is given in parts
 * is broken only between them.
 */
export function wrap(text: string | readonly string[], width: number, linesMax: number = Infinity): readonly string[] {
  const lines: string[] = [];
  for (const word of typeof text === 'string' ? text.split(' ') : text) {
    const last = lines.at(-1);
    if (last === undefined || (lines.length < linesMax && measureWidth(`${last} ${word}`) > width)) lines.push(word);
    else lines[lines.length - 1] = `${last} ${word}`;
  }
  return lines.map((line) => clip(line, width));
}

/** Makes a path printable, and breaks it into lines of `width` cells. Nothing is clipped, so that it can be copied. */
export function wrapPath(path: string, width: number): readonly string[] {
  const lines: string[] = [];
  let line = '';
  for (const character of path.split('/').map(makePrintable).join('/')) {
    if (measureWidth(line + character) > width) {
      lines.push(line);
      line = '';
    }
    line += character;
  }
  return [...lines, line];
}

/** Formats the name of a node. The id 0 stands for no node. */
export function formatNode(id: number): string {
  return id === 0 ? '–' : `n${id}`;
}
