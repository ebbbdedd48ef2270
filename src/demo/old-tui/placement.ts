/**
 * Places blocks of lines where Ink's layout puts them. Ink sees one marker character for each block instead of its text: Ink 6
 * parses every styled line again for every frame (measured: three quarters of the time of a frame), and caches every text that it
 * has measured (9 KB a frame, hundreds of megabytes an hour).
 */
import { assert } from '../../lib/assert.ts';
import type { Line, Look } from './look.ts';

/** Marks are private-use characters, one cell wide. None can come from a cluster: `display` shows those by number. */
const FIRST_MARK = 0xe000;
const BLOCKS_MAX = 100;
const MARKS = /[\ue000-\ue063]/g;

interface Block {
  readonly lines: readonly string[];
  readonly cells: number;
}

/** The painted blocks of one frame. {@link Placement.begin} clears them for the next. */
export class Placement {
  readonly #look: Look;
  #blocks: Block[] = [];

  constructor(look: Look) {
    this.#look = look;
  }

  /** Forgets the blocks of the last frame. */
  begin(): void {
    this.#blocks = [];
  }

  /**
   * Adds a block of `rows` lines of `cells`. Extra lines are dropped; missing ones are blank.
   *
   * @returns the text to lay out in its upper left corner
   */
  add(lines: readonly Line[], cells: number, rows: number): string {
    assert(this.#blocks.length < BLOCKS_MAX, 'Too many blocks on one screen');
    const painted = Array.from({ length: rows }, (_, i) => this.#look.paint(lines[i] ?? [], cells));
    this.#blocks.push({ lines: painted, cells });
    return String.fromCharCode(FIRST_MARK + this.#blocks.length - 1);
  }

  /** Replaces each mark in Ink's frame by its block. */
  compose(frame: string): string {
    const rows: { column: number; cells: number; line: string }[][] = [];
    const laid = frame.split('\n');
    for (const [row, text] of laid.entries()) {
      for (const mark of text.matchAll(MARKS)) {
        const { lines = [], cells = 0 } = this.#blocks[mark[0].charCodeAt(0) - FIRST_MARK] ?? {};
        for (const [i, line] of lines.entries())
          (rows[row + i] ??= []).push({ column: mark.index, cells, line });
      }
    }
    return Array.from({ length: Math.max(laid.length, rows.length) }, (_, row) => {
      const pieces = rows[row]?.toSorted((a, b) => a.column - b.column);
      return pieces === undefined ? (laid[row] ?? '') : joined(pieces);
    }).join('\n');
  }
}

function joined(
  pieces: readonly { readonly column: number; readonly cells: number; readonly line: string }[],
): string {
  let out = '';
  let end = 0;
  for (const { column, cells, line } of pieces) {
    out += ' '.repeat(Math.max(0, column - end)) + line;
    end = column + cells;
  }
  return out;
}
