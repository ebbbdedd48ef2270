/** Lines of styled text, and their form on a terminal. Signs and words carry the meaning; colour only repeats it. */
import { clip, inAscii, width } from './text.ts';
import { sgrOf, themeNamed, type Style, type Theme, type ThemeName } from './theme.ts';

/** Text with a style. */
export type Styled = readonly [text: string, style: Style];

/** A piece of a line: bare text, or text with a style. */
export type Part = string | Styled;

/** The content of a line. The layout pads it: panels need not. */
export type Line = readonly Part[];

/** The signs and colours for one terminal. Immutable. */
export class Look {
  readonly ascii: boolean;
  readonly #theme: Theme;

  /** @param options default: every sign, and the terminal's own colours */
  constructor(options: { readonly ascii?: boolean; readonly theme?: ThemeName }) {
    this.ascii = options.ascii ?? false;
    this.#theme = themeNamed(options.theme ?? 'terminal');
  }

  /** SGR parameters of cells without text; empty: those of the terminal. */
  get paper(): string {
    return sgrOf(this.#theme, 'plain');
  }

  /** The line as text and SGR sequences, exactly `cells` wide. */
  paint(line: Line, cells: number): string {
    return fitLine(line, cells)
      .map((part) => (typeof part === 'string' ? this.#paint(part, 'plain') : this.#paint(...part)))
      .join('');
  }

  #paint(raw: string, style: Style): string {
    const text = this.ascii ? inAscii(raw) : raw;
    const codes = style === 'plain' ? '' : sgrOf(this.#theme, style);
    return codes === '' || text === '' ? text : `\u001b[${codes}m${text}\u001b[0m`;
  }
}

/** The line in exactly `cells`: clipped with an ellipsis, or padded with blanks. */
export function fitLine(line: Line, cells: number): Line {
  const fitted: Part[] = [];
  let left = cells;
  for (const part of line) {
    if (left <= 0) break;
    const [text, style] = typeof part === 'string' ? ([part, 'plain'] as const) : part;
    const shown = clip(text, left);
    fitted.push([shown, style]);
    left -= width(shown);
    if (shown !== text) break;
  }
  return left > 0 ? [...fitted, ' '.repeat(left)] : fitted;
}

/** Left and right parts on one line of `cells`. If they do not fit, the left ones are clipped. */
export function spread(cells: number, left: Line, right: Line): Line {
  const rightCells = Math.min(cells, lineWidth(right));
  return [...fitLine(left, cells - rightCells), ...fitLine(right, rightCells)];
}

/** The top edge of a panel. */
export interface Heading {
  readonly title: Line;
  readonly note: Line;
  readonly isFocused: boolean;
}

/** `body` in a frame of exactly `cells` by `rows`, with the heading in its top edge. */
export function box(heading: Heading, body: readonly Line[], cells: number, rows: number): readonly Line[] {
  const edge = edgeStyle(heading);
  const side: Part = ['│', edge];
  return [
    edgeLine(heading, cells, heading.isFocused ? '┌›' : '┌ ', '┐'),
    ...Array.from({ length: rows - 2 }, (_, i) => [side, ...fitLine(body[i] ?? [], cells - 2), side]),
    [[`└${'─'.repeat(cells - 2)}┘`, edge]],
  ];
}

/** A heading that needs one line instead of a frame: `── title ───── note ──`. */
export function rule(heading: Heading, cells: number): Line {
  return edgeLine(heading, cells, heading.isFocused ? '─› ' : '── ', '──');
}

/** Title and note share the edge: neither pushes out the other, or a corner. */
function edgeLine(heading: Heading, cells: number, left: string, right: string): Line {
  const { title, note } = heading;
  const room = cells - left.length - right.length - 1;
  const wanted = lineWidth(title);
  const atLeast = Math.min(wanted, Math.floor(room * 0.6));
  const noteCells = note.length === 0 ? 0 : Math.min(lineWidth(note) + 2, room - atLeast);
  const titleCells = Math.min(wanted, room - noteCells);
  const edge = edgeStyle(heading);
  return [
    [left, edge],
    ...fitLine(title, titleCells),
    [` ${'─'.repeat(Math.max(0, room - titleCells - noteCells))}`, edge],
    ...fitLine([' ', ...note, ' '], noteCells),
    [right, edge],
  ];
}

function edgeStyle({ isFocused }: Heading): Style {
  return isFocused ? 'accent' : 'dim';
}

/** Lines of text with a hanging indent: the first follows `head`, the others are indented by its width. */
export function behind(head: Line, texts: readonly string[], style: Style = 'plain'): readonly Line[] {
  const blanks = ' '.repeat(lineWidth(head));
  return texts.map((text, i) => [...(i === 0 ? head : [blanks]), [text, style]]);
}

/** The parts in lines of `cells`, with `between` them. A part moves to the next line rather than being clipped. */
export function packed(parts: Line, cells: number, between: string): readonly Line[] {
  const lines: Part[][] = [];
  let left = 0;
  for (const part of parts) {
    const line = lines.at(-1);
    const wanted = width(between) + lineWidth([part]);
    if (line === undefined || wanted > left) {
      lines.push([part]);
      left = cells - lineWidth([part]);
    } else {
      line.push(between, part);
      left -= wanted;
    }
  }
  return lines;
}

/** Cells that the parts take. */
export function lineWidth(line: Line): number {
  return line.reduce((cells, part) => cells + width(typeof part === 'string' ? part : part[0]), 0);
}
