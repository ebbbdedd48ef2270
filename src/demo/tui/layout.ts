/** Divides the terminal among the panels. */

/** A size in cells. */
export interface Size {
  readonly width: number;
  readonly height: number;
}

/** The rows that a panel needs for its border and its column headers. */
export const PANEL_CHROME_ROWS = 3;
export const CARD_ROWS = 7;
export const CHART_ROWS = 5;

const CARD_COLUMNS_MIN = 22;
/**
 * The nodes get cards, or blank lines between their logs, only if about this many rows remain for the keyspace and the events.
 */
const LOWER_PANEL_ROWS_PREFERRED = 10;

export interface Layout {
  /** Whether each node has a card above the logs. Otherwise one table shows nodes and logs. */
  readonly hasCards: boolean;
  /** The number of blank lines between two logs. */
  readonly logGap: number;
  /** The rows that remain for the keyspace and the events. */
  readonly lowerHeight: number;
  /** Whether throughput has a panel. Otherwise the header shows it. */
  readonly hasChart: boolean;
}

/** Plans the area between the header and the footer. */
export function planLayout({ width, height }: Size, nodeCount: number): Layout {
  const rowsBelowLogs = height - PANEL_CHROME_ROWS - nodeCount;
  const hasCards =
    width >= Math.max(100, nodeCount * CARD_COLUMNS_MIN - 1) &&
    rowsBelowLogs - CARD_ROWS >= LOWER_PANEL_ROWS_PREFERRED - 2;
  const spareRows = rowsBelowLogs - (hasCards ? CARD_ROWS : 0);
  const logGap = spareRows - (nodeCount - 1) >= LOWER_PANEL_ROWS_PREFERRED + CHART_ROWS - 1 ? 1 : 0;
  const lowerHeight = spareRows - logGap * (nodeCount - 1);
  return {
    hasCards,
    logGap,
    lowerHeight,
    hasChart: lowerHeight >= LOWER_PANEL_ROWS_PREFERRED + CHART_ROWS - 1,
  };
}
