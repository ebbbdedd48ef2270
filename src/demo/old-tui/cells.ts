/** Splits lines into cells, and writes the bytes that turn one line on the screen into another: only characters and styles. */
import { width } from './text.ts';

/** A line of the screen. Both lists have one element per column. Immutable once made. */
export interface Cells {
  /** The character in each cell, with its accents; empty in the second cell of a wide one. */
  readonly texts: readonly string[];
  /** SGR parameters of each cell; empty for none. */
  readonly styles: readonly string[];
}

/** Short gaps of unchanged cells are sent again: that takes fewer bytes than to move the cursor. */
const GAP_CELLS_MAX = 6;
const RESET = '\u001b[m';
const ERASE_TO_END = '\u001b[K';

/**
 * The cells of a line of text and SGR sequences: cut or padded to `columns`. Each sequence sets a style as a whole, and 0 ends
 * it. Other controls are left out.
 *
 * @param paper SGR parameters of cells without a style
 */
export function cellsOf(line: string, columns: number, paper = ''): Cells {
  const texts: string[] = [];
  const styles: string[] = [];
  let style = paper;
  for (let i = 0; i < line.length;) {
    const code = line.codePointAt(i) ?? 0;
    const c = String.fromCodePoint(code);
    i += c.length;
    if (code === 0x1b && line[i] === '[') {
      const end = line.indexOf('m', i);
      if (end === -1) break;
      const parameters = line.slice(i + 1, end);
      style = /^[1-9][\d;]*$/.test(parameters) ? parameters : paper;
      i = end + 1;
      continue;
    }
    if (code < 0x20 || (code >= 0x7f && code < 0xa0)) continue;
    const cells = code < 0x7f ? 1 : width(c);
    if (cells === 0) {
      const last = texts.findLastIndex((text) => text !== '');
      if (last >= 0) texts[last] += c;
      continue;
    }
    if (texts.length + cells > columns) break;
    texts.push(c);
    styles.push(style);
    if (cells === 2) {
      texts.push('');
      styles.push(style);
    }
  }
  while (texts.length < columns) {
    texts.push(' ');
    styles.push(paper);
  }
  return { texts, styles };
}

/** Collects the bytes of one update of the screen, row by row. */
export class Painter {
  #out = '';
  #style = '';

  /** Turns the line in `row` (from 0) from `shown` into `next`. Without `shown` it writes the whole line. */
  paint(row: number, shown: Cells | undefined, next: Cells): void {
    const columns = next.texts.length;
    const end = contentEnd(next);
    let column = 0;
    while (column < columns) {
      if (shown !== undefined && isSame(shown, next, column)) {
        column += 1;
        continue;
      }
      const from = column;
      column = shown === undefined ? columns : runEnd(shown, next, column);
      this.#out += `\u001b[${row + 1};${from + 1}H`;
      this.#cells(next, from, Math.min(column, Math.max(from, end)));
      // After a full line the cursor is still on the last cell: erasing there would erase that cell.
      if (column > end) {
        this.#setStyle('');
        this.#out += ERASE_TO_END;
        return;
      }
    }
  }

  /** The bytes so far, with no style left on. */
  finish(): string {
    this.#setStyle('');
    return this.#out;
  }

  #cells(line: Cells, from: number, to: number): void {
    for (let column = from; column < to; column++) {
      const text = line.texts[column] ?? ' ';
      if (text === '') continue;
      this.#setStyle(line.styles[column] ?? '');
      this.#out += text;
    }
  }

  #setStyle(style: string): void {
    if (style === this.#style) return;
    this.#out += style === '' ? RESET : `\u001b[${this.#style === '' ? '' : '0;'}${style}m`;
    this.#style = style;
  }
}

function isSame(a: Cells, b: Cells, column: number): boolean {
  return a.texts[column] === b.texts[column] && a.styles[column] === b.styles[column];
}

/** The end of the run of changes that begins at `from`. Short gaps without a change belong to it. */
function runEnd(shown: Cells, next: Cells, from: number): number {
  let end = from + 1;
  for (let column = end; column < next.texts.length && column - end <= GAP_CELLS_MAX; column++) {
    if (!isSame(shown, next, column)) end = column + 1;
  }
  return end;
}

/** The column after the last cell that is not blank. */
function contentEnd(line: Cells): number {
  let end = line.texts.length;
  while (end > 0 && line.texts[end - 1] === ' ' && line.styles[end - 1] === '') end -= 1;
  return end;
}
