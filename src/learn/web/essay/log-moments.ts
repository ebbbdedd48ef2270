/** Sets the pace of a figure of logs: slow while a message that it draws is on its way, and skipping all other time. */

import { at } from '../../../lib/assert.ts';
import type { Frame, Trace } from '../../../sim/trace/trace.ts';
import { type Exchange, hasClientMessage, listFlights, type Moment } from '../pictures/causes.ts';

/** The virtual time between two stills. A message thus takes about a second of real time. */
const STEP_MS = 0.05;
/** The number of stills for the way between the client and a server, and for the rest after a change or a round. */
const CLIENT_STILLS = 50;
const REST_STILLS = 30;

/** Lists one moment for each still after `start`. The last one is in the frame of `end`. */
export function listLogMoments(trace: Trace, exchanges: readonly Exchange[], start: Moment, end: Moment): Moment[] {
  const moments: Moment[] = [];
  for (let frameIndex = start.frameIndex; frameIndex <= end.frameIndex; frameIndex++) {
    const frame = at(trace, frameIndex);
    const isLast = frameIndex === end.frameIndex;
    const endMs = isLast ? end.nowMs : at(trace, frameIndex + 1).atMs;
    let nowMs = Math.max(start.nowMs, frame.atMs);
    const isBusy = (each: Frame): boolean => listFlights(each, exchanges, nowMs).length > 0;

    if (frameIndex > start.frameIndex) {
      if (hasClientMessage(frame)) {
        for (let i = 0; i < CLIENT_STILLS; i++) moments.push({ frameIndex, nowMs, clientProgress: i / CLIENT_STILLS });
      }
      // A rest among flying messages would make them stutter.
      const previous = at(trace, frameIndex - 1);
      const shouldRest = isBusy(previous) ? !isBusy(frame) : summarize(previous) !== summarize(frame);
      if (shouldRest) moments.push(...Array.from({ length: REST_STILLS }, () => ({ frameIndex, nowMs })));
    }

    for (; nowMs < endMs && isBusy(frame); nowMs += STEP_MS) moments.push({ frameIndex, nowMs });
    if (isLast) moments.push({ frameIndex, nowMs: Math.min(nowMs, endMs) });
  }
  return moments;
}

function summarize({ servers, links }: Frame): string {
  return JSON.stringify([links, servers.map(({ role, status, currentTerm, log }) => [role, status, currentTerm, log])]);
}
