/**
 * The screen as Ink components. Each panel is a block of lines from a pure function, which Ink's layout places (see
 * `placement.ts`).
 */
import { Box, Text } from 'ink';
import { createContext, useContext, type Context, type ReactElement, type ReactNode } from 'react';
import {
  BOTTOM_ROWS,
  NOTE_ROWS_MAX,
  layoutFor,
  rowsMin,
  COLUMNS_MIN,
  type ScreenLayout,
  type PanelName,
} from './layout.ts';
import { box, Look, rule, type Line } from './look.ts';
import { Placement } from './placement.ts';
import { bottomLines } from './panels/bottom.ts';
import { scrolled, type Area, type Panel } from './panels/format.ts';
import { headerLines } from './panels/header.ts';
import { helpLines } from './panels/help.ts';
import { fewLines } from './panels/few.ts';
import { logPanel } from './panels/log.ts';
import { eventsPanel, keysPanel, resultsPanel } from './panels/lower.ts';
import { cardLines, tableLines } from './panels/nodes.ts';
import { pageOf } from './panels/pages.ts';
import { storagePanel } from './panels/storage.ts';
import { resultsSoFar, type State } from './state.ts';
import { wrap } from './text.ts';

/** Collects the blocks of the present frame. */
export const PlacementContext: Context<Placement> = createContext(new Placement(new Look({})));

interface Room {
  readonly cells: number;
  readonly rows: number;
}

/** The whole screen of `state`, exactly as large as its size says. */
export function App({ state: now }: { readonly state: State }): ReactElement {
  const state = { ...now, results: resultsSoFar(now) };
  const { columns: cells, rows } = state.size;
  const layout = layoutFor(state.size, state.nodeCount);
  if (layout === undefined) return <Block lines={tooSmallLines(state)} cells={cells} rows={rows} />;
  // The small view shows the messages itself.
  const headerRows = state.detail === 'all' ? layout.headerRows : 1;
  // Notes may take lines from the lower panels, down to two events.
  const spareRows = Math.max(0, Math.min(NOTE_ROWS_MAX, layout.lowerRows - (layout.isBoxed ? 4 : 3)));
  const bottom = bottomLines(state, { cells, spareRows });
  const notedRows = bottom.length - BOTTOM_ROWS;
  const lowerRows = layout.lowerRows - notedRows;
  const middleRows = rows - headerRows - bottom.length;
  return (
    <Box flexDirection="column" width={cells} height={rows}>
      <Block lines={headerLines(state, cells)} cells={cells} rows={headerRows} />
      {middle(state, { ...layout, lowerRows }, { cells, rows: middleRows, notedRows })}
      <Block lines={bottom} cells={cells} rows={bottom.length} />
    </Box>
  );
}

function middle(
  state: State,
  layout: ScreenLayout,
  { notedRows, ...room }: Room & { readonly notedRows: number },
): ReactNode {
  const { mode, page, view, detail } = state;
  const { isBoxed } = layout;
  const block = (lines: readonly Line[]): ReactElement => <Block lines={lines} {...room} />;
  if (mode.kind === 'help') return block(helpLines({ ...room, top: mode.top, ascii: state.ascii }));
  if (page !== undefined) {
    const draw = ({ cells, rows }: Room): Panel => scrolled(pageOf(page, state, cells), state.pageTop, rows);
    return <Framed {...{ draw, isBoxed }} {...room} isFocused />;
  }
  if (detail !== 'all' && (view !== undefined || state.lesson !== undefined))
    return block(fewLines(state, { ...room, notedRows }));
  if (view === undefined)
    return block([[], [`  Starting ${state.nodeCount} ${state.nodeCount === 1 ? 'node' : 'nodes'}…`]]);
  const { cells } = room;
  const area = { state, view, cells };
  return (
    <>
      {layout.nodes === 'cards' ? (
        <Cards {...area} rows={layout.nodeRows} />
      ) : (
        <Block lines={tableLines(area)} cells={cells} rows={layout.nodeRows} />
      )}
      {layout.logRows === 0 ? null : <Named name="log" {...{ ...area, isBoxed }} rows={layout.logRows} />}
      <Lower {...area} layout={layout} />
    </>
  );
}

/** A block of lines, padded to `cells`. */
function Block({ lines, cells, rows }: Room & { readonly lines: readonly Line[] }): ReactElement {
  const placement = useContext(PlacementContext);
  return (
    <Box width={cells} height={rows} flexShrink={0}>
      <Text>{placement.add(lines, cells, rows)}</Text>
    </Box>
  );
}

function Cards({ rows, ...area }: Area & Room): ReactElement {
  const { nodes } = area.view;
  const each = Math.floor(area.cells / nodes.length);
  const wider = area.cells - each * nodes.length;
  return (
    <Box height={rows} flexShrink={0}>
      {nodes.map((node, i) => {
        const cells = each + (i < wider ? 1 : 0);
        return (
          <Block key={node.id} lines={cardLines(node, { ...area, cells }, rows)} cells={cells} rows={rows} />
        );
      })}
    </Box>
  );
}

/** A titled panel: in a frame, or below a heading of one line. `draw` gets the remaining room. */
function Framed(
  props: Room & {
    readonly draw: (inner: Room) => Panel;
    readonly isBoxed: boolean;
    readonly isFocused: boolean;
  },
): ReactElement {
  const { draw, cells, rows, isBoxed, isFocused } = props;
  const { title, note, lines } = draw(
    isBoxed ? { cells: cells - 2, rows: rows - 2 } : { cells, rows: rows - 1 },
  );
  const heading = { title: [[title, 'bold']], note, isFocused } as const;
  const framed = isBoxed ? box(heading, lines, cells, rows) : [rule(heading, cells), ...lines];
  return <Block lines={framed} cells={cells} rows={rows} />;
}

const PANELS: Readonly<Record<PanelName, (area: Area, rows: number) => Panel>> = {
  events: eventsPanel,
  keys: keysPanel,
  results: resultsPanel,
  storage: (area, rows) => scrolled(storagePanel(area), area.state.storageTop, rows),
  log: logPanel,
};

function Named(props: Area & Room & { readonly name: PanelName; readonly isBoxed: boolean }): ReactElement {
  const { name, state, view } = props;
  const draw = ({ cells, rows }: Room): Panel => PANELS[name]({ state, view, cells }, rows);
  return <Framed {...props} draw={draw} isFocused={state.panel === name} />;
}

function Lower({ layout, ...area }: Area & { readonly layout: ScreenLayout }): ReactElement {
  const { state, cells } = area;
  const { isBoxed, lowerRows: rows } = layout;
  const isStorage = state.panel === 'storage';
  const side = isStorage ? layout.storageColumns : layout.sideColumns;
  const named = (name: PanelName, room: Room): ReactElement => (
    <Named {...area} {...room} {...{ name, isBoxed }} />
  );
  // The storage panel is long: it replaces the two others.
  if (layout.isStacked) {
    const third = Math.floor(rows / 3);
    return (
      <Box flexDirection="column" height={rows} flexShrink={0}>
        {named('events', { cells, rows: rows - 2 * third })}
        {isStorage ? named('storage', { cells, rows: 2 * third }) : named('keys', { cells, rows: third })}
        {isStorage ? null : named('results', { cells, rows: third })}
      </Box>
    );
  }
  if (side === 0) return named(layout.panels.includes(state.panel) ? state.panel : 'events', { cells, rows });
  const isTall = rows >= 12 && !isStorage;
  const upper = Math.ceil(rows * 0.55);
  return (
    <Box height={rows} flexShrink={0}>
      {named('events', { cells: cells - side, rows })}
      {isTall ? (
        <Box flexDirection="column" width={side}>
          {named('keys', { cells: side, rows: upper })}
          {named('results', { cells: side, rows: rows - upper })}
        </Box>
      ) : (
        named(state.panel === 'results' || isStorage ? state.panel : 'keys', { cells: side, rows })
      )}
    </Box>
  );
}

function tooSmallLines({ size, nodeCount }: State): readonly Line[] {
  const { columns, rows } = size;
  const text = `Terminal too small: ${columns}x${rows}, need ${COLUMNS_MIN}x${rowsMin(nodeCount)}. The cluster is still running. q quits`;
  return wrap(text, Math.max(1, columns - 1), Math.max(1, rows)).map((line) => [line]);
}
