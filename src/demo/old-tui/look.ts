/** Lines of styled text. Signs and words carry the meaning; colour only repeats it. */
import { clip, width } from './text.ts';
import type { Style } from './theme.ts';

/** Text with a style. */
export type Styled = readonly [text: string, style: Style];

/** A piece of a line: bare text, or text with a style. */
export type Part = string | Styled;

/** The content of a line. The layout pads it: panels need not. */
export type Line = readonly Part[];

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

/** Lines of text with a hanging indent: the first follows `head`, the others are indented by its width. */
export function behind(head: Line, texts: readonly string[], style: Style = 'plain'): readonly Line[] {
  const blanks = ' '.repeat(lineWidth(head));
  return texts.map((text, i) => [...(i === 0 ? head : [blanks]), [text, style]]);
}

/** Cells that the parts take. */
export function lineWidth(line: Line): number {
  return line.reduce((cells, part) => cells + width(typeof part === 'string' ? part : part[0]), 0);
}
