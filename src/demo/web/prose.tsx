/** Draws the little markup that the texts of lessons have. Texts may come from a link, so they never become HTML. */
import type { ReactNode } from 'react';
import { termStyle } from './glyphs.tsx';

const MARKUP = /(`[^`]+`|\*\*[^*]+\*\*|\b[Tt]erm \d+\b)/;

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
      <span key={i} className="term" style={termStyle(Number(part.slice('term '.length)))}>
        {part}
      </span>
    );
  });
}
