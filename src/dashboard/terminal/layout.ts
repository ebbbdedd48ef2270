/** Divides the terminal among the panels. */

/** A size in character cells. */
export interface Size {
  readonly width: number;
  readonly height: number;
}

/** The smallest terminal that can show the dashboard. */
export const SIZE_MIN: Size = { width: 80, height: 24 };

/** The rows that a panel needs for its border and its column headers. */
export const PANEL_CHROME_ROWS = 3;
export const CARD_ROWS = 7;
export const CHART_ROWS = 5;

const CARD_WIDTH_MIN = 22;
/**
 * Node cards and blank lines between logs are optional. They are drawn only if about this many rows remain for the
 * keyspace and the events.
 */
const LOWER_PANEL_ROWS_PREFERRED = 10;

export interface Layout {
  /**
   * Whether each node has a card (a box with its role, term and indexes) above the logs. Otherwise one table shows
   * nodes and logs.
   */
  readonly hasCards: boolean;
  /** The number of blank lines between two logs. */
  readonly logGap: number;
  /** The rows that remain for the keyspace and the events. */
  readonly lowerPanelHeight: number;
  /** Whether throughput has a panel. Otherwise the header shows it. */
  readonly hasChart: boolean;
}

export function isTooSmall({ width, height }: Size): boolean {
  return width < SIZE_MIN.width || height < SIZE_MIN.height;
}

/** Plans the area between the header and the footer. */
export function planLayout({ width, height }: Size, nodeCount: number): Layout {
  const rowsBelowLogs = height - PANEL_CHROME_ROWS - nodeCount;
  const hasCards =
    width >= Math.max(100, nodeCount * CARD_WIDTH_MIN - 1) &&
    rowsBelowLogs - CARD_ROWS >= LOWER_PANEL_ROWS_PREFERRED - 2;

  const spareRows = rowsBelowLogs - (hasCards ? CARD_ROWS : 0);
  const logGap = spareRows - (nodeCount - 1) >= LOWER_PANEL_ROWS_PREFERRED + CHART_ROWS - 1 ? 1 : 0;
  const lowerPanelHeight = spareRows - logGap * (nodeCount - 1);
  return {
    hasCards,
    logGap,
    lowerPanelHeight,
    hasChart: lowerPanelHeight >= LOWER_PANEL_ROWS_PREFERRED + CHART_ROWS - 1,
  };
}
