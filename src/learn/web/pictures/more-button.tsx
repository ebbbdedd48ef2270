/** The button behind which free play keeps its less common actions. */

import type { ReactNode } from 'react';
import { Icon } from '../common/glyphs.tsx';

interface MoreButtonProps {
  /** The name for a screen reader, which tells this button from the other ones on the page. */
  readonly label: string;
  readonly isExpanded: boolean;
  readonly onChange: (isExpanded: boolean) => void;
}

/** What the button reveals must follow it in the document, so that Tab reaches it next. */
export function MoreButton({ label, isExpanded, onChange }: MoreButtonProps): ReactNode {
  return (
    <button className="more quiet" aria-label={label} aria-expanded={isExpanded} onClick={() => onChange(!isExpanded)}>
      More
      <Icon name="down" />
    </button>
  );
}
