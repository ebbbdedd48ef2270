/** Computes the layout from the size of the screen and the number of nodes. Pure. */

export interface FrameSize {
  readonly columns: number;
  readonly rows: number;
}

/** A panel that can have the focus. */
export type PanelName = 'events' | 'keys' | 'results' | 'storage' | 'log';

/** A page covers all panels, from the header to the last lines. */
export type PageName = 'node' | 'messages' | 'clients' | 'links' | 'levels' | 'words' | 'run' | 'people';

export const COLUMNS_MIN = 60;
export const ROWS_MIN = 16;

/** More nodes are always a table. */
const CARD_NODES_MAX = 6;
/** A narrower card could not hold the word for its role. */
const CARD_COLUMNS_MIN = 24;
const BOX_COLUMNS_MIN = 100;
/** Lines at the bottom: prompt and key hints. */
export const BOTTOM_ROWS = 2;
/** The bottom grows by this many lines for notes. */
export const NOTE_ROWS_MAX = 2;
/** A node's card: frame and six facts. A leader's has a line for each follower, too. */
const CARD_ROWS = 8;
/** A right column narrower than this shows too little of the key space. */
const SIDE_COLUMNS_MIN = 36;
/** The facts of an engine with their bars. */
const STORAGE_COLUMNS_MIN = 46;
const STACK_ROWS_MIN = 18;
const LOWER_ROWS_MIN = 2;

export interface ScreenLayout {
  readonly headerRows: number;
  readonly nodes: 'cards' | 'table';
  readonly nodeRows: number;
  /** 0: the log is one of the lower panels. */
  readonly logRows: number;
  readonly lowerRows: number;
  /** Panels have frames; otherwise one line as a heading. */
  readonly isBoxed: boolean;
  /** Columns of the right half of the lower panels; 0: not divided. */
  readonly sideColumns: number;
  /** Replaces `sideColumns` while the right half shows the storage of a node. */
  readonly storageColumns: number;
  /** The lower panels one above the other. */
  readonly isStacked: boolean;
  /** In the order of Tab. */
  readonly panels: readonly PanelName[];
}

/** Lines that a screen needs for `nodeCount` nodes: a line each, one for the header, and events under a heading. */
export function rowsMin(nodeCount: number): number {
  return Math.max(ROWS_MIN, 1 + (nodeCount + 1) + LOWER_ROWS_MIN + BOTTOM_ROWS);
}

/** The layout for a screen of `size` with `nodeCount` nodes; undefined for one that is too small. */
export function layoutFor(size: FrameSize, nodeCount: number): ScreenLayout | undefined {
  if (size.columns < COLUMNS_MIN || size.rows < rowsMin(nodeCount)) return undefined;
  const hasCards = nodeCount <= CARD_NODES_MAX && Math.floor(size.columns / nodeCount) >= CARD_COLUMNS_MIN;
  const cards = { nodes: 'cards', nodeRows: CARD_ROWS + nodeCount - 1, lowerRowsMin: 8 } as const;
  const table = { nodes: 'table', nodeRows: nodeCount + 1, lowerRowsMin: 6 } as const;
  return (
    (hasCards ? boxed(size, nodeCount, cards) : undefined) ??
    boxed(size, nodeCount, table) ??
    rules(size, nodeCount)
  );
}

function boxed(
  size: FrameSize,
  nodeCount: number,
  want: { readonly nodes: 'cards' | 'table'; readonly nodeRows: number; readonly lowerRowsMin: number },
): ScreenLayout | undefined {
  const headerRows = 2;
  const logRows = nodeCount + 4;
  const lowerRows = size.rows - headerRows - want.nodeRows - logRows - BOTTOM_ROWS;
  if (size.columns < BOX_COLUMNS_MIN || lowerRows < want.lowerRowsMin) return undefined;
  const side = Math.max(SIDE_COLUMNS_MIN, Math.min(11 + 7 * nodeCount, Math.floor(size.columns * 0.45)));
  return {
    headerRows,
    nodes: want.nodes,
    nodeRows: want.nodeRows,
    logRows,
    lowerRows,
    isBoxed: true,
    sideColumns: side,
    storageColumns: Math.max(STORAGE_COLUMNS_MIN, side),
    isStacked: false,
    panels: ['events', 'keys', 'results', 'storage'],
  };
}

function rules(size: FrameSize, nodeCount: number): ScreenLayout {
  const nodeRows = nodeCount + 1;
  const hasLogIn = (rows: number): boolean => rows - (nodeCount + 2) >= 4;
  const most = size.rows - 1 - nodeRows - BOTTOM_ROWS;
  // The second line shows the messages in flight. It may take room from the events, but not from the log.
  const headerRows = most > 4 && hasLogIn(most) === hasLogIn(most - 1) ? 2 : 1;
  const free = most + 1 - headerRows;
  const hasLog = hasLogIn(free);
  const hasCommands = free - (nodeCount + 3) >= 6;
  const logRows = hasLog ? nodeCount + (hasCommands ? 3 : 2) : 0;
  const lowerRows = free - logRows;
  return {
    headerRows,
    nodes: 'table',
    nodeRows,
    logRows,
    lowerRows,
    isBoxed: false,
    sideColumns: 0,
    storageColumns: 0,
    isStacked: lowerRows >= STACK_ROWS_MIN,
    panels: hasLog
      ? ['events', 'keys', 'results', 'storage']
      : ['events', 'log', 'keys', 'results', 'storage'],
  };
}
