/** Committed writes per second, as bars with the newest on the right. A second without a commit leaves a hole. */
import type { ReactNode } from 'react';
import { CHART_ROWS } from '../layout.ts';
import { Muted, Panel, Span } from './theme.tsx';

const BLOCKS = ' ▁▂▃▄▅▆▇█';
/** The scale is at least this many writes per second, so that a light load looks light. */
const SCALE_MIN = 5;

interface RatesProps {
  readonly rates: readonly number[];
  readonly width: number;
}

/** The chart in a panel of its own. */
export function ThroughputChart({
  rates,
  width,
  loadRate,
}: RatesProps & { readonly loadRate: number }): ReactNode {
  const barCount = width - 4;
  const lines = drawBars(rates.slice(-barCount), CHART_ROWS - 2);
  const note = (
    <>
      <Rate rates={rates} />
      <Muted> · load {loadRate === 0 ? 'off' : `${loadRate}/s`}</Muted>
    </>
  );
  return (
    <Panel title="Throughput" note={note} width={width}>
      {lines.map((bars, row) => (
        <Span key={row}>
          <Muted>{(row === lines.length - 1 ? '┈' : ' ').repeat(barCount - bars.length)}</Muted>
          <Span tone="good">{bars}</Span>
        </Span>
      ))}
    </Panel>
  );
}

/** The chart in one line. */
export function Sparkline({ rates, width }: RatesProps): ReactNode {
  return (
    <Span>
      <Rate rates={rates} /> <Span tone="good">{drawBars(rates.slice(-width), 1)}</Span>
    </Span>
  );
}

function Rate({ rates }: Pick<RatesProps, 'rates'>): ReactNode {
  return (
    <>
      <Span bold>{rates.at(-1) ?? 0}</Span>
      <Muted> writes/s</Muted>
    </>
  );
}

function drawBars(rates: readonly number[], rowCount: number): readonly string[] {
  const scale = Math.max(SCALE_MIN, ...rates);
  const heights = rates.map((rate) => Math.ceil((rate / scale) * rowCount * 8));
  return Array.from({ length: rowCount }, (_, row) => {
    const below = (rowCount - 1 - row) * 8;
    return heights.map((eighths) => BLOCKS[Math.max(0, Math.min(8, eighths - below))]).join('');
  });
}
