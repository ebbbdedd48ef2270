/** The whole screen, as a function of a snapshot and the size of the terminal. */
import { Box, Text } from 'ink';
import type { ReactNode } from 'react';
import { CARD_ROWS, CHART_ROWS, type Layout, PANEL_CHROME_ROWS, planLayout, type Size } from '../layout.ts';
import type { Snapshot } from '../snapshot.ts';
import { Details } from './details.tsx';
import { Events } from './events.tsx';
import { countFooterRows, Footer } from './footer.tsx';
import { Header, HEADER_ROWS } from './header.tsx';
import { Keyspace, measureKeyspace } from './keyspace.tsx';
import { NodeCards, NodeTable } from './nodes.tsx';
import { Help, Menu } from './pages.tsx';
import type { AreaProps } from './theme.tsx';
import { ThroughputChart } from './throughput.tsx';
import { countTourRows, TourPanel } from './tour.tsx';

/** The menu, the help and the details of a node need this many rows. */
const PAGE_ROWS_PREFERRED = 17;
const PAGES = { details: Details, menu: Menu, help: Help };
const EVENTS_COLUMNS_MIN = 24;

interface ScreenProps {
  readonly snapshot: Snapshot;
  readonly terminal: Size;
}

type BodyProps = AreaProps & { readonly layout: Layout };

/** Returns the area between the header and the tour or the footer, and its layout. */
function planBody({ snapshot, terminal }: ScreenProps): BodyProps & { readonly tourRows: number } {
  // The last row and the last column stay empty. If a frame fills the whole height, Ink clears the terminal before drawing it.
  // Ink also ends each line with "erase to the end of the line", which would erase a character in the last column.
  const width = terminal.width - 1;
  const rows = terminal.height - 1 - HEADER_ROWS - countFooterRows({ snapshot, width });
  const tourRows = countTourRows({ snapshot, width }, rows - PANEL_CHROME_ROWS - snapshot.nodes.length);
  const height = rows - tourRows;
  return { snapshot, width, height, tourRows, layout: planLayout({ width, height }, snapshot.nodes.length) };
}

/** Returns how many rows of keys fit into the keyspace panel. */
export function countKeyRows(props: ScreenProps): number {
  const { lowerHeight, hasChart } = planBody(props).layout;
  return Math.max(1, lowerHeight - (hasChart ? CHART_ROWS : 0) - PANEL_CHROME_ROWS);
}

export function Screen({ snapshot, terminal }: ScreenProps): ReactNode {
  if (terminal.width < 80 || terminal.height < 24)
    return <Text>The dashboard needs 80×24 cells. Enlarge this terminal, or press q to quit.</Text>;
  const { tourRows, ...body } = planBody({ snapshot, terminal });
  const { width, height, layout } = body;
  return (
    <Box flexDirection="column" width={width}>
      <Header snapshot={snapshot} width={width} hasChart={layout.hasChart} />
      <Box flexDirection="column" height={height} overflowY={layout.lowerHeight < 0 ? 'hidden' : 'visible'}>
        <Body {...body} />
      </Box>
      <TourPanel snapshot={snapshot} width={width} height={tourRows} />
      <Footer snapshot={snapshot} width={width} />
    </Box>
  );
}

function Body(props: BodyProps): ReactNode {
  const { snapshot, layout, width, height } = props;
  if (snapshot.controls.page === undefined) {
    return (
      <>
        {layout.hasCards && <NodeCards {...props} />}
        <NodeTable {...props} />
        {layout.lowerHeight >= PANEL_CHROME_ROWS && <LowerPanels {...props} height={layout.lowerHeight} />}
      </>
    );
  }
  const Page = PAGES[snapshot.controls.page];
  const hasCards = layout.hasCards && height - CARD_ROWS >= PAGE_ROWS_PREFERRED;
  return (
    <>
      {hasCards && <NodeCards {...props} />}
      <Page snapshot={snapshot} width={width} height={height - (hasCards ? CARD_ROWS : 0)} />
    </>
  );
}

function LowerPanels({ snapshot, layout: { hasChart }, width, height }: BodyProps): ReactNode {
  if (height <= PANEL_CHROME_ROWS) return <Events snapshot={snapshot} width={width} height={height} />;
  const preferredWidth = Math.max(measureKeyspace(snapshot), Math.floor(width * (width >= 100 ? 0.5 : 0.47)));
  const leftWidth = width - preferredWidth < EVENTS_COLUMNS_MIN ? width : preferredWidth;
  const gap = width >= 100 ? 1 : 0;
  return (
    <Box columnGap={gap}>
      <Box flexDirection="column">
        <Keyspace snapshot={snapshot} width={leftWidth} height={height - (hasChart ? CHART_ROWS : 0)} />
        {hasChart && <ThroughputChart snapshot={snapshot} width={leftWidth} />}
      </Box>
      {leftWidth < width && <Events snapshot={snapshot} width={width - leftWidth - gap} height={height} />}
    </Box>
  );
}
