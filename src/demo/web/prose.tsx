/** Renders the minimal markup that lesson texts use. Texts may come from an untrusted link, so they are never treated as HTML. */
import type { ReactNode } from 'react';
import { createTermStyle } from './glyphs.tsx';

const MARKUP = /(`[^`]+`|\*\*[^*]+\*\*|\b[Tt]erm \d+\b)/;

/** Renders a text inline. It formats `code` and **bold**, and shows a phrase such as "term 3" in the colour of that Raft term. */
export function Prose({ text }: { readonly text: string }): ReactNode {
  return formatText(text);
}

/** Does the same as {@link Prose}, for use in an expression. */
export function formatText(text: string): ReactNode {
  return text.split(MARKUP).map((part, i) => {
    if (i % 2 === 0) return part;
    if (part.startsWith('`')) return <code key={i}>{part.slice(1, -1)}</code>;
    if (part.startsWith('**')) return <b key={i}>{formatText(part.slice(2, -2))}</b>;
    return (
      <span key={i} className="term" style={createTermStyle(Number(part.slice('term '.length)))}>
        {part}
      </span>
    );
  });
}

/** Renders one paragraph for each text, and skips texts that are empty or undefined. */
export function Paragraphs({ texts }: { readonly texts: readonly (string | undefined)[] }): ReactNode {
  return texts.map((text = '', i) => text !== '' && <p key={i}>{formatText(text)}</p>);
}
