/** Committed writes per second, as bars with the newest on the right. A second without a commit leaves a gap. */

import type { ReactNode } from 'react';
import type { DashboardState } from '../state/dashboard-state.ts';
import { CHART_ROWS } from '../terminal/layout.ts';
import { Lines, Muted, Panel, type FixedWidthProps, Span } from './theme.tsx';

const BLOCKS = ' ▁▂▃▄▅▆▇█';
/** The top of the scale is at least this many writes per second, so that a low load gives short bars. */
const SCALE_MIN = 5;

/** Draws the throughput chart in a panel of its own. */
export function ThroughputChart({ dashboard, width }: FixedWidthProps): ReactNode {
  const { throughput, summary } = dashboard;
  const barCount = width - 4;
  const lines = drawBars(throughput.slice(-barCount), CHART_ROWS - 2);
  const loadText = ` · load ${summary.loadRate === 0 ? 'off' : `${summary.loadRate}/s`}`;
  const note = `${formatRate(dashboard)} ${formatUnit(dashboard)}${summary.isRemote === true ? '' : loadText}`;
  return (
    <Panel title="Throughput" note={note} width={width}>
      <Lines lines={lines.map((bars) => bars.padStart(barCount))} tone="good" />
    </Panel>
  );
}

/** Draws the throughput chart in one line. */
export function Sparkline({ dashboard, width }: FixedWidthProps): ReactNode {
  return (
    <Span>
      <Span bold>{formatRate(dashboard)}</Span>
      <Muted> {formatUnit(dashboard)} </Muted>
      <Span tone="good">{drawBars(dashboard.throughput.slice(-width), 1)}</Span>
    </Span>
  );
}

/** A cluster of the dashboard's own begins without writes, whereas the rate of a remote one must be measured. */
function formatRate({ throughput, summary }: DashboardState): string {
  return String(throughput.at(-1) ?? (summary.isRemote === true ? '?' : 0));
}

function formatUnit({ throughput }: DashboardState): string {
  return throughput.at(-1) === 1 ? 'write/s' : 'writes/s';
}

function drawBars(rates: readonly number[], rowCount: number): readonly string[] {
  const scale = Math.max(SCALE_MIN, ...rates);
  const heights = rates.map((rate) => Math.ceil((rate / scale) * rowCount * 8));
  return Array.from({ length: rowCount }, (_, row) => {
    const eighthsBelowRow = (rowCount - 1 - row) * 8;
    return heights.map((eighths) => BLOCKS[Math.max(0, Math.min(8, eighths - eighthsBelowRow))]).join('');
  });
}
