/** The whole screen, as a function of a snapshot and the size of the terminal. */
import { Box, Text } from 'ink';
import type { ReactNode } from 'react';
import { unreachable } from '../../../lib/assert.ts';
import {
  CARD_ROWS,
  CHART_ROWS,
  type Layout,
  PANEL_CHROME_ROWS,
  planLayout,
  type Size,
  TERMINAL_MIN,
} from '../layout.ts';
import type { Snapshot } from '../snapshot.ts';
import { Details } from './details.tsx';
import { Events } from './events.tsx';
import { countFooterRows, Footer } from './footer.tsx';
import { Header, HEADER_ROWS } from './header.tsx';
import { Keyspace } from './keyspace.tsx';
import { NodeCards, NodeTable } from './nodes.tsx';
import { Help, Menu } from './pages.tsx';
import { ThroughputChart } from './throughput.tsx';
import { countTourRows, TourPanel } from './tour.tsx';

/** The menu, the help and the details of a node need this many rows. */
const PAGE_ROWS_WANTED = 17;

interface ScreenProps {
  readonly snapshot: Snapshot;
  readonly terminal: Size;
}

/** Returns the area between the header and the tour or the footer, and its layout. */
function planBody({
  snapshot,
  terminal,
}: ScreenProps): Size & { readonly layout: Layout; readonly tourRows: number } {
  // Ink clears the whole terminal for each frame of full height, and it ends lines with "erase to the end of the line", which
  // erases a character in the last column. So the last row and the last column stay empty.
  const width = terminal.width - 1;
  const rows = terminal.height - 1 - HEADER_ROWS - countFooterRows({ snapshot, width });
  const tourRows = countTourRows(snapshot, width, rows - PANEL_CHROME_ROWS - snapshot.nodes.length);
  const height = rows - tourRows;
  return { width, height, tourRows, layout: planLayout({ width, height }, snapshot.nodes.length) };
}

/** Returns how many keys the keyspace can show. */
export function countKeyRows(props: ScreenProps): number {
  const { lowerHeight, hasChart } = planBody(props).layout;
  return Math.max(1, lowerHeight - (hasChart ? CHART_ROWS : 0) - PANEL_CHROME_ROWS);
}

/** Draws one frame. */
export function Screen({ snapshot, terminal }: ScreenProps): ReactNode {
  if (terminal.width < TERMINAL_MIN.width || terminal.height < TERMINAL_MIN.height) {
    return (
      <Text>
        This terminal has {terminal.width}×{terminal.height} cells, and the dashboard needs{' '}
        {TERMINAL_MIN.width}×{TERMINAL_MIN.height}. Enlarge it, or press q to quit.
      </Text>
    );
  }
  const { width, height, layout, tourRows } = planBody({ snapshot, terminal });
  return (
    <Box flexDirection="column" width={width}>
      <Header snapshot={snapshot} width={width} hasChart={layout.hasChart} />
      <Box flexDirection="column" height={height} overflowY={layout.lowerHeight < 0 ? 'hidden' : 'visible'}>
        <Body snapshot={snapshot} layout={layout} width={width} height={height} />
      </Box>
      {snapshot.tour && tourRows > 0 && <TourPanel page={snapshot.tour} width={width} height={tourRows} />}
      <Footer snapshot={snapshot} width={width} />
    </Box>
  );
}

interface BodyProps extends Size {
  readonly snapshot: Snapshot;
  readonly layout: Layout;
}

function Body({ snapshot, layout, width, height }: BodyProps): ReactNode {
  const { page } = snapshot.controls;
  const cards = layout.hasCards && <NodeCards snapshot={snapshot} width={width} />;
  const table = (
    <NodeTable
      snapshot={snapshot}
      layout={page === undefined ? layout : { ...layout, logGap: 0 }}
      width={width}
    />
  );

  if (page === undefined) {
    return (
      <>
        {cards}
        {table}
        {layout.lowerHeight >= PANEL_CHROME_ROWS && (
          <LowerPanels snapshot={snapshot} layout={layout} width={width} height={layout.lowerHeight} />
        )}
      </>
    );
  }
  // A page leaves the cards and the logs above it visible, as far as they fit.
  const belowCards = height - (layout.hasCards ? CARD_ROWS : 0);
  const belowTable = belowCards - PANEL_CHROME_ROWS - snapshot.nodes.length;
  const pageHeight = [belowTable, belowCards].find((rows) => rows >= PAGE_ROWS_WANTED) ?? height;
  return (
    <>
      {pageHeight < height && cards}
      {pageHeight === belowTable && table}
      {drawPage(page, snapshot, { width, height: pageHeight })}
    </>
  );
}

function LowerPanels({ snapshot, layout: { hasChart }, width, height }: BodyProps): ReactNode {
  if (height <= PANEL_CHROME_ROWS) return <Events events={snapshot.events} width={width} height={height} />;
  const leftWidth = Math.floor(width * (width >= 100 ? 0.5 : 0.47));
  const gap = width >= 100 ? 1 : 0;
  return (
    <Box columnGap={gap}>
      <Box flexDirection="column">
        <Keyspace snapshot={snapshot} width={leftWidth} height={height - (hasChart ? CHART_ROWS : 0)} />
        {hasChart && (
          <ThroughputChart
            rates={snapshot.throughput}
            loadRate={snapshot.summary.loadRate}
            width={leftWidth}
          />
        )}
      </Box>
      <Events events={snapshot.events} width={width - leftWidth - gap} height={height} />
    </Box>
  );
}

function drawPage(
  page: NonNullable<Snapshot['controls']['page']>,
  snapshot: Snapshot,
  size: Size,
): ReactNode {
  switch (page) {
    case 'details':
      return snapshot.inspected && <Details node={snapshot.inspected} {...size} />;
    case 'menu':
      return <Menu snapshot={snapshot} {...size} />;
    case 'help':
      return <Help {...size} />;
    default:
      return unreachable(page);
  }
}
