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
/** The messages need this many rows below the cards, which is enough for an election. */
const MESSAGE_ROWS_BELOW_CARDS = 14;
/**
 * The logs matter more than the cards, so the messages leave more room to them. In a pause, the logs and the timers
 * matter even more than old messages, and only the latest step has to fit. But an exception or a flood is
 * explained by its steps.
 */
const MESSAGE_ROWS_BELOW_LOGS = { running: 11, paused: 8, atException: 14 } as const;

export interface Layout {
  /**
   * Whether each node has a card (a box with its role, term and indexes) above the logs. Otherwise one table shows
   * nodes and logs.
   */
  readonly hasCards: boolean;
  /** Only the messages can take the place of the logs. */
  readonly hasLogs: boolean;
  /** The number of blank lines between two logs. */
  readonly logGap: number;
  /** The rows that remain for the keyspace and the events, or for the messages. */
  readonly lowerPanelHeight: number;
  /** Whether throughput has a panel. Otherwise the header shows it. */
  readonly hasChart: boolean;
}

export function isTooSmall({ width, height }: Size): boolean {
  return width < SIZE_MIN.width || height < SIZE_MIN.height;
}

/** The area between the header and the footer. */
export interface Body extends Size {
  /**
   * The height without notices and alerts. It alone chooses the panels, which would otherwise come and go with each
   * notice. A notice takes its rows from the lowest panel.
   */
  readonly steadyHeight: number;
}

/** Plans the nodes, with the keyspace and the events below them. */
export function planLayout({ width, height, steadyHeight }: Body, nodeCount: number): Layout {
  const rowsBelowLogs = steadyHeight - PANEL_CHROME_ROWS - nodeCount;
  const hasCards = canFitCards(width, nodeCount) && rowsBelowLogs - CARD_ROWS >= LOWER_PANEL_ROWS_PREFERRED - 2;

  const spareRows = rowsBelowLogs - (hasCards ? CARD_ROWS : 0);
  const logGap = spareRows - (nodeCount - 1) >= LOWER_PANEL_ROWS_PREFERRED + CHART_ROWS - 1 ? 1 : 0;
  const lowerRows = spareRows - logGap * (nodeCount - 1);
  return {
    hasCards,
    hasLogs: true,
    logGap,
    lowerPanelHeight: lowerRows - (steadyHeight - height),
    hasChart: lowerRows >= LOWER_PANEL_ROWS_PREFERRED + CHART_ROWS - 1,
  };
}

/** Plans the nodes, with the messages below them. */
export function planMessageLayout(
  { width, height, steadyHeight }: Body,
  nodeCount: number,
  situation: keyof typeof MESSAGE_ROWS_BELOW_LOGS,
): Layout {
  const logRows = PANEL_CHROME_ROWS + nodeCount;
  const hasLogs = steadyHeight - logRows >= MESSAGE_ROWS_BELOW_LOGS[situation];
  const hasCards = canFitCards(width, nodeCount) && steadyHeight - logRows - CARD_ROWS >= MESSAGE_ROWS_BELOW_CARDS;
  const lowerPanelHeight = height - (hasLogs ? logRows : 0) - (hasCards ? CARD_ROWS : 0);
  return { hasCards, hasLogs, logGap: 0, lowerPanelHeight, hasChart: false };
}

function canFitCards(width: number, nodeCount: number): boolean {
  return width >= Math.max(100, nodeCount * CARD_WIDTH_MIN - 1);
}
