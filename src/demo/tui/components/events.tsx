/** The latest events of the cluster and actions of the user, with the newest at the bottom. */
import { Box } from 'ink';
import type { ReactNode } from 'react';
import type { Size } from '../layout.ts';
import type { EventLine } from '../snapshot.ts';
import { alignLeft, alignRight, wrap } from '../text.ts';
import { Muted, Panel, Span } from './theme.tsx';

/** The panel of events. A long event takes two lines. */
export function Events({
  events,
  width,
  height,
}: Size & { readonly events: readonly EventLine[] }): ReactNode {
  const rowCount = height - 2;
  const latest = events.slice(-rowCount);
  const timeWidth = Math.max(4, ...latest.map(({ atMs }) => formatSeconds(atMs).length));
  const sourceWidth = latest.some(({ node }) => node > 9) ? 4 : 3;
  const lines = latest.flatMap((event) =>
    wrap(event.text, width - 5 - timeWidth - sourceWidth, 2).map((text, row) => ({
      ...event,
      text,
      isFirst: row === 0,
    })),
  );
  return (
    <Panel title="Events" width={width} height={height}>
      {lines.slice(-rowCount).map(({ atMs, node, text, tone, isAction, isFirst }, row) => (
        <Box key={row} columnGap={1}>
          <Muted>{alignRight(isFirst ? formatSeconds(atMs) : '', timeWidth)}</Muted>
          <Span>
            <Span bold tone={isAction ? tone : 'plain'}>
              {alignLeft(!isFirst ? '' : isAction ? ' ›' : node === 0 ? '' : `n${node}`, sourceWidth)}
            </Span>
            <Span tone={tone}>{text}</Span>
          </Span>
        </Box>
      ))}
    </Panel>
  );
}

function formatSeconds(ms: number): string {
  return (ms / 1000).toFixed(1);
}
