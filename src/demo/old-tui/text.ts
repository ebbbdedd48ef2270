/**
 * Text of known width. `display` leaves only characters whose width is the same on all terminals, so that counting cells is exact
 * and no border moves. All text from outside passes it once.
 */
import { sanitize } from '../../lib/text.ts';

/** Longer values are cut: they would not fit on the screen. */
const DISPLAY_UNITS_MAX = 256;

/** Two cells wide everywhere: Han, kana, Hangul syllables, Yi and full-width forms. */
const WIDE =
  '\\u3001-\\u3029\\u3030-\\u303e\\u3041-\\u3096\\u309b-\\u30ff\\u3105-\\u312f\\u3131-\\u3163\\u3165-\\u318e' +
  '\\u31a0-\\u31bf\\u31f0-\\u31ff\\u3400-\\u4dbf\\u4e00-\\u9fff\\ua000-\\ua48c\\uac00-\\ud7a3\\uf900-\\ufaff\\uff01-\\uff60\\uffe0-\\uffe6\\u{20000}-\\u{2fffd}';
/** One cell wide: all other letters and digits, punctuation, arrows, operators, the signs that `sanitize` makes. */
const NARROW =
  '\\p{L}\\p{Nd}\\p{Mc}\\u0020-\\u007e\\u00a1-\\u00ac\\u00ae-\\u02ff\\u0482\\u2010-\\u2027\\u2030-\\u205e\\u20a0-\\u20bf' +
  '\\u2100-\\u218b\\u2190-\\u2319\\u2400-\\u2426\\u2500-\\u25fc\\u27e8\\u27e9\\uff61-\\uff9d';
/** Accents, vowel signs, and the joiners that `sanitize` leaves: they share the cell of the letter before them. */
const MARK = '\\p{Mn}\\u200c\\u200d';
/** No language needs more of them on a letter, and a stack of them would cover other lines. */
const MARKS_MAX = 4;
/* Terminals disagree on emoji, parts of Hangul syllables, and historic scripts: those are shown by number. */
const SCHOLARLY = '\\p{sc=Hangul}\\u1734\\u{16fe0}-\\u{1b2ff}\\u{30000}-\\u{3ffff}';
const DISPUTED = new RegExp(
  `[^${WIDE}[[${NARROW}]--[${SCHOLARLY}]][${MARK}]]|\\p{VS}|(?:(?<![\\p{L}\\p{M}\\u200c\\u200d])|(?<=[${MARK}]{${MARKS_MAX}}))[${MARK}]`,
  'gv',
);
const WIDE_ONE = new RegExp(`[${WIDE}]`, 'v');
const MARK_ONE = new RegExp(`[${MARK}]`, 'v');
/** Our own signs, one cell wide each. Every one has an ASCII twin, for fonts and terminals that draw them two cells wide. */
const SIGNS = '★○◐◇☆△▽□✕‖✓✗·▓░─━│┌┐└┘›▏▶→–…×';
const TWINS = 'LFCPN^voXZ+-.#.-=|++++>_>>-~x';
const ASCII = /^[\u0020-\u007e]*$/;

/**
 * `text` from outside, safe to show: the only place where the screen sanitizes. Idempotent; at most a few hundred
 * characters come back, whatever the length of `text`.
 *
 * @param ascii show every character outside ASCII by number
 */
export function display(text: string, ascii: boolean): string {
  if (text.length <= DISPLAY_UNITS_MAX && ASCII.test(text)) return text;
  const cut = text.length > DISPLAY_UNITS_MAX ? `${text.slice(0, cutAt(text))}…` : text;
  // NFC joins accents with their letters, and the parts of a Hangul syllable.
  const safe = sanitize(cut.normalize('NFC')).replace(
    DISPUTED,
    (c) => `⟨U+${(c.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0')}⟩`,
  );
  return ascii ? asciiOf(safe) : safe;
}

/** {@link display} for sentences of the cluster itself, whose few signs have an ASCII form. */
export function displayOwn(text: string, ascii: boolean): string {
  return display(ascii ? text.replaceAll('⇒', '=>').replace(/[→–…]/g, twinOf) : text, ascii);
}

function twinOf(sign: string): string {
  return TWINS[SIGNS.indexOf(sign)] ?? sign;
}

/** Where to cut a long text without splitting a surrogate pair. */
function cutAt(text: string): number {
  const code = text.charCodeAt(DISPLAY_UNITS_MAX - 1);
  return code >= 0xd800 && code < 0xdc00 ? DISPLAY_UNITS_MAX - 1 : DISPLAY_UNITS_MAX;
}

function asciiOf(text: string): string {
  return text.replace(/[^\u0020-\u007e]/gu, (c) => {
    const code = c.codePointAt(0) ?? 0;
    if (c === '⟨') return '<';
    if (c === '⟩') return '>';
    if (c === '…') return '~';
    if (code >= 0x2400 && code <= 0x241f) return `^${String.fromCharCode(code - 0x2400 + 0x40)}`;
    if (code === 0x2421) return '^?';
    return `<U+${code.toString(16).toUpperCase().padStart(4, '0')}>`;
  });
}

/** The width of `text` in cells. Except for our own signs, the text must have passed `display`. */
export function width(text: string): number {
  if (ASCII.test(text)) return text.length;
  let cells = 0;
  for (const c of text) cells += cellsOfOne(c);
  return cells;
}

function cellsOfOne(character: string): number {
  if (WIDE_ONE.test(character)) return 2;
  return MARK_ONE.test(character) ? 0 : 1;
}

/** `text` cut to `cells`, with an ellipsis in the last cell if something is missing. */
export function clip(text: string, cells: number): string {
  if (cells <= 0) return '';
  if (width(text) <= cells) return text;
  let used = 0;
  let kept = '';
  for (const c of text) {
    const next = used + cellsOfOne(c);
    if (next > cells - 1) break;
    kept += c;
    used = next;
  }
  return `${kept}…`;
}

/** `text` clipped and padded to exactly `cells`. */
export function fit(text: string, cells: number): string {
  const shown = clip(text, cells);
  return shown + ' '.repeat(Math.max(0, cells - width(shown)));
}

/** As {@link fit}, aligned to the right. */
export function fitRight(text: string, cells: number): string {
  const shown = clip(text, cells);
  return ' '.repeat(Math.max(0, cells - width(shown))) + shown;
}

/** Wraps `text` into at most `linesMax` lines of `cells`; the last one is clipped. A word longer than a line is split. */
export function wrap(text: string, cells: number, linesMax: number): readonly string[] {
  const lines: string[] = [];
  let line = '';
  for (const word of text.split(' ')) {
    const longer = line === '' ? word : `${line} ${word}`;
    const room = linesMax - 1 - lines.length;
    if (width(longer) <= cells || room <= 0) {
      line = longer;
    } else if (width(word) <= cells) {
      lines.push(line);
      line = word;
    } else {
      const pieces = piecesOf(longer, cells);
      const full = pieces.slice(0, Math.min(room, pieces.length - 1));
      lines.push(...full);
      line = pieces.slice(full.length).join('');
    }
  }
  return [...lines, clip(line, cells)];
}

/** `text` split into lines of `cells`, also within words. */
function piecesOf(text: string, cells: number): readonly string[] {
  const pieces: string[] = [];
  let piece = '';
  for (const c of text) {
    if (piece !== '' && width(piece + c) > cells) {
      pieces.push(piece);
      piece = c === ' ' ? '' : c;
    } else piece += c;
  }
  return [...pieces, piece];
}
