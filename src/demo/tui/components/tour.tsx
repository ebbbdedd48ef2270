/** The panel of the guided tour, which stands above the footer. */
import type { ReactNode } from 'react';
import type { Snapshot } from '../snapshot.ts';
import { wrap } from '../text.ts';
import type { TourPage } from '../tour.ts';
import { Panel, Span } from './theme.tsx';

const FRAME_ROWS = 2;
/** The frame and the padding take two cells on each side. */
const FRAME_COLUMNS = 4;
/** The longest page of the tour has this many cells. */
const PAGE_CELLS_MAX = 375;

/**
 * Returns the height of the panel, or 0 while it is not shown. It has room for the longest page, so that the other panels keep
 * their size, unless that takes more than `spareRows`.
 */
export function countTourRows({ tour, controls }: Snapshot, width: number, spareRows: number): number {
  if (tour === undefined || controls.page !== undefined) return 0;
  const steadyRows = FRAME_ROWS + Math.ceil(PAGE_CELLS_MAX / (width - FRAME_COLUMNS));
  return Math.max(FRAME_ROWS + wrapPage(tour, width).length, Math.min(steadyRows, spareRows));
}

/** Draws a page. A request to the user is bold. */
export function TourPanel(props: {
  readonly page: TourPage;
  readonly width: number;
  readonly height: number;
}): ReactNode {
  const { page, width, height } = props;
  const keys = (
    <>
      <Span tone="action" bold>
        t
      </Span>{' '}
      {page.next}
      {'  '}
      <Span tone="action" bold>
        Esc
      </Span>{' '}
      leave
    </>
  );
  return (
    <Panel title={page.title} note={keys} tone="action" width={width} height={height}>
      {wrapPage(page, width).map((line, row) => (
        <Span key={row} bold={page.kind === 'action'}>
          {line}
        </Span>
      ))}
    </Panel>
  );
}

function wrapPage({ text }: TourPage, width: number): readonly string[] {
  return wrap(text, width - FRAME_COLUMNS, Infinity);
}
