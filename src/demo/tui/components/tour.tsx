/** The panel of the guided tour, which is shown above the footer. */
import type { ReactNode } from 'react';
import { wrap } from '../text.ts';
import type { TourPage } from '../tour.ts';
import { type AreaProps, Lines, Panel, type RowProps } from './theme.tsx';

/** The longest page of the tour has this many cells. */
const PAGE_CELLS_MAX = 375;

/**
 * Returns the height of the panel with its frame, or 0 while the panel is hidden. The panel is tall enough for the longest page,
 * so that the other panels keep their size when a page is turned. It takes more than `spareRows` only if the current page needs
 * them.
 */
export function countTourRows({ snapshot: { tour, controls }, width }: RowProps, spareRows: number): number {
  if (tour === undefined || controls.page !== undefined) return 0;
  const longestPageRows = 2 + Math.ceil(PAGE_CELLS_MAX / (width - 4));
  return Math.max(2 + wrapPage(tour, width).length, Math.min(longestPageRows, spareRows));
}

/** Draws a page of the tour. An instruction to the user is bold. */
export function TourPanel({ snapshot: { tour }, ...size }: AreaProps): ReactNode {
  if (tour === undefined || size.height === 0) return undefined;
  return (
    <Panel title={tour.title} note={`t ${tour.nextAction} · Esc leave`} tone="action" {...size}>
      <Lines lines={wrapPage(tour, size.width)} bold={tour.command !== undefined} />
    </Panel>
  );
}

/** Appends the keys to press to an instruction, and breaks the text into lines that fit into the frame. */
export function wrapPage({ text, command, keys }: TourPage, width: number): readonly string[] {
  const keyHint = command === undefined ? '' : ` Press ${keys ?? `: and enter "${command}"`}.`;
  return wrap(text + keyHint, width - 4, Infinity);
}
