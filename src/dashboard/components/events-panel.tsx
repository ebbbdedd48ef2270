/** The latest events of the cluster and actions of the user, with the newest at the bottom. */

import { Box } from 'ink';
import type { ReactNode } from 'react';
import { countEventsToBottom } from '../state/timeline.ts';
import { alignLeft, alignRight, wrap } from '../terminal/text.ts';
import { type FixedSizeProps, Muted, Panel, Span } from './theme.tsx';

/**
 * The panel of events shows a routine event only while it is the newest event. The page shows all. A long event takes
 * two lines.
 */
export function Events({ dashboard, ...size }: FixedSizeProps): ReactNode {
  const rowCount = size.height - 2;
  const { events, uiState } = dashboard;
  const isPage = uiState.page === 'events';
  const count = isPage ? countEventsToBottom(dashboard) : events.length;
  const latestEvents = events
    .filter(({ isRoutine }, i) => (isPage ? i < count : isRoutine !== true || i === count - 1))
    .slice(-rowCount);
  const note = isPage ? `${count} of ${events.length} · ↑↓ scroll · Esc close` : 'e all';

  const timeWidth = Math.max(4, ...latestEvents.map(({ atMs }) => formatSeconds(atMs).length));
  const sourceWidth = latestEvents.some(({ node }) => node > 9) ? 6 : 5;
  const lines = latestEvents.flatMap(({ atMs, node, text, tone }) => {
    const source = ` ${tone === 'action' ? '›' : ' '}${node === 0 ? '' : `n${node}`}`;
    return wrap(text, size.width - 4 - timeWidth - sourceWidth, Math.min(2, rowCount)).map((line, row) =>
      row === 0 ? { time: formatSeconds(atMs), source, line, tone } : { time: '', source: '', line, tone },
    );
  });
  // An event whose first line does not fit is left out.
  const firstRow = lines.findIndex(({ time }, row) => row >= lines.length - rowCount && time !== '');

  return (
    <Panel title="Events" note={<Muted>{note}</Muted>} {...size}>
      {lines.slice(firstRow).map(({ time, source, line, tone }, row) => (
        <Box key={row}>
          <Muted>{alignRight(time, timeWidth)}</Muted>
          <Span bold>{alignLeft(source, sourceWidth)}</Span>
          <Span tone={tone}>{line}</Span>
        </Box>
      ))}
    </Panel>
  );
}

function formatSeconds(ms: number): string {
  return (ms / 1000).toFixed(1);
}
