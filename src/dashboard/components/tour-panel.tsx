/** The panel of the guided tour, which is shown above the footer. */

import type { ReactNode } from 'react';
import { wrap } from '../terminal/text.ts';
import type { TourPage } from '../tour/tour.ts';
import { type FixedSizeProps, Lines, Panel, type FixedWidthProps } from './theme.tsx';

/** The length of the longest page of the tour, in character cells. */
const PAGE_CELLS_MAX = 375;

/**
 * Returns the height of the panel with its border, or 0 while the panel is hidden. The panel reserves room for the
 * longest page, so that the other panels keep their size when a page is turned. It exceeds `spareRows` only if the
 * current page does not fit otherwise.
 */
export function countTourRows({ dashboard: { tour, uiState }, width }: FixedWidthProps, spareRows: number): number {
  if (tour === undefined || uiState.page !== undefined) return 0;
  return Math.max(2 + wrapPage(tour, width).length, Math.min(countLongestPageRows(width), spareRows));
}

export function countLongestPageRows(width: number): number {
  return 2 + Math.ceil(PAGE_CELLS_MAX / (width - 4));
}

/** Draws a page of the tour. An instruction to the user is bold. */
export function TourPanel({ dashboard: { tour }, ...size }: FixedSizeProps): ReactNode {
  if (tour === undefined || size.height === 0) return undefined;
  return (
    <Panel title={tour.title} note={`t ${tour.nextAction} · Esc leave`} tone="action" {...size}>
      <Lines lines={wrapPage(tour, size.width)} bold={tour.command !== undefined} />
    </Panel>
  );
}

/**
 * Wraps the text of a page to the width of the panel. If the page has a command, it first appends a hint on which keys
 * to press.
 */
export function wrapPage({ text, command, hotkeys }: TourPage, width: number): readonly string[] {
  const keyHint = hotkeys === undefined ? `Type ":${command}" and Enter.` : `Press ${hotkeys}.`;
  return wrap(command === undefined ? text : `${text} ${keyHint}`, width - 4, Infinity);
}
