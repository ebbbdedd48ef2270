/** Draws the little markup that the texts of lessons have. Texts may come from a link, so they never become HTML. */
import type { CSSProperties, ReactNode } from 'react';

const TERM_COLOR_COUNT = 6;
const MARKUP = /(`[^`]+`|\*\*[^*]+\*\*|\b[Tt]erm \d+\b)/;

/** Returns a style that sets the CSS variable `--c` to the colour of a term. Term 0 is grey. */
export function createTermStyle(term: number): CSSProperties & { readonly '--c': string } {
  return { '--c': term === 0 ? 'var(--muted)' : `var(--t${((term - 1) % TERM_COLOR_COUNT) + 1})` };
}

/** Draws a text inline, with `code`, **bold**, and "term 3" in the colour of that term. */
export function Prose({ text }: { readonly text: string }): ReactNode {
  return text.split(MARKUP).map((part, i) => {
    if (i % 2 === 0) return part;
    if (part.startsWith('`')) return <code key={i}>{part.slice(1, -1)}</code>;
    if (part.startsWith('**'))
      return (
        <b key={i}>
          <Prose text={part.slice(2, -2)} />
        </b>
      );
    return (
      <span key={i} className="term" style={createTermStyle(Number(part.slice('term '.length)))}>
        {part}
      </span>
    );
  });
}
