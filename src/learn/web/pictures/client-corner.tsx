/** The client in the corner of the cluster picture: its latest request, and the outcome of that request. */

import { type ReactNode, useMemo } from 'react';
import { REQUEST_TIMEOUT_MS } from '../../../script/executor.ts';
import { formatRequest } from '../../../sim/trace/trace-clients.ts';
import type { Frame, Trace } from '../../../sim/trace/trace.ts';
import { PositionedGroup, Box } from '../common/glyphs.tsx';

/** Draws the latest attempt of the newest request up to `frame`, even if an older request has ended since. */
export function Client({ trace, frame, nowMs }: { trace: Trace; frame: Frame; nowMs: number }): ReactNode {
  const events = useMemo(
    () =>
      trace
        .slice(0, trace.lastIndexOf(frame) + 1)
        .flatMap(({ atMs, events: occurrences }) => occurrences.map((each) => ({ ...each, atMs })))
        .filter((each) => each.kind !== 'command'),
    [frame],
  );
  const attempts = events.filter((each) => each.kind === 'request');
  const newest = attempts.findLast(({ isRetry }) => !isRetry);
  const request = attempts.findLast(({ step }) => formatRequest(step) === formatRequest(newest?.step ?? step));
  if (request === undefined) return undefined;

  const response = events.filter((each) => each.kind === 'response').findLast(({ id }) => id === request.id);
  // The trace has only the responses of servers. The client may have timed out before the response was sent.
  const hasTimedOut = (response?.atMs ?? nowMs) >= request.atMs + REQUEST_TIMEOUT_MS;
  const responseText = hasTimedOut ? 'timed out' : (response?.text ?? 'waiting…');
  const label = `The client sent ${request.text} to n${request.server}: ${responseText}`;

  return (
    <PositionedGroup point={[71, 30]} role="img" aria-label={label}>
      <title>{label}</title>
      <Box width={134} height={52} rx={8} fill="var(--raised)" stroke="var(--wire)" />
      <text y={-15}>{`client → n${request.server}`}</text>
      <text className="request">{shorten(request.text)}</text>
      <text y={15} className={hasTimedOut ? 'unknown' : response?.outcome}>
        {shorten(responseText)}
      </text>
    </PositionedGroup>
  );
}

function shorten(text: string): string {
  const characters = Array.from(text);
  return characters.length > 16 ? `${characters.slice(0, 15).join('')}…` : text;
}
