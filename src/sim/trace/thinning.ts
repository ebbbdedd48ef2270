/**
 * Bounds the size of a long trace. Most of a long run is idle: only heartbeats flow, or elections keep failing. The
 * frames of such stretches are dropped first, so that the user's commands and their effects stay.
 */

import { at } from '../../lib/assert.ts';
import type { Frame, ServerState, Trace } from './trace.ts';

/**
 * The frames within this time of a change are kept, because they show its cause and its consequences. Each later margin
 * is used only if the one before it keeps too many frames. The last one still covers a message and its reply.
 */
const MARGINS_MS = [1000, 200, 20];

interface ThinningOptions {
  /** The frames from this index on are all kept. */
  readonly recentIndex: number;
  /** The limit on the frames that are kept before `recentIndex`, besides the pinned ones. */
  readonly framesMax: number;
  readonly isPinned: (index: number) => boolean;
}

/** Returns the frames to keep, oldest first, by their index in `trace`. Each one that follows a gap says so. */
export function thinTrace(trace: Trace, { recentIndex, framesMax, isPinned }: ThinningOptions): Map<number, Frame> {
  const distancesMs = measureDistancesToChanges(trace);
  let indexes = Array.from({ length: recentIndex }, (_, i) => i);
  for (const marginMs of MARGINS_MS) {
    indexes = indexes.filter((i) => at(distancesMs, i) <= marginMs);
    if (indexes.length <= framesMax) break;
  }
  const cutIndex = indexes.length > framesMax ? at(indexes, indexes.length - framesMax) : 0;

  const keptFrames = new Map<number, Frame>();
  const nearIndexes = new Set(indexes.slice(-framesMax));
  for (const [i, frame] of trace.entries()) {
    if (i < recentIndex && !nearIndexes.has(i) && !isPinned(i)) continue;
    const followsGap = i > 0 && (!keptFrames.has(i - 1) || i === cutIndex);
    keptFrames.set(i, followsGap ? { ...frame, gap: i <= cutIndex ? 'limit' : (frame.gap ?? 'idle') } : frame);
  }
  return keptFrames;
}

/** Returns for each frame the time to the nearest change, before or after it. */
function measureDistancesToChanges(trace: Trace): readonly number[] {
  const changesMs = trace.filter((frame, i) => isChange(frame, trace[i - 1])).map(({ atMs }) => atMs);
  let latest = 0;
  return trace.map(({ atMs }) => {
    while ((changesMs[latest + 1] ?? Infinity) <= atMs) latest += 1;
    return Math.min(atMs - at(changesMs, latest), (changesMs[latest + 1] ?? Infinity) - atMs);
  });
}

function isChange({ events, gap, servers }: Frame, previous: Frame | undefined): boolean {
  if (previous === undefined || events.length > 0 || gap === 'limit') return true;
  return servers.some((server, i) => hasProgressed(server, previous.servers[i]));
}

/** Terms and votes do not count, because failed elections change them for ever. */
function hasProgressed(server: ServerState, before: ServerState | undefined): boolean {
  const fields = ['status', 'membership', 'exclusion', 'log', 'commitIndex', 'lastApplied'] as const;
  const hasNewLeadership = (server.role === 'leader') !== (before?.role === 'leader');
  return hasNewLeadership || fields.some((field) => server[field] !== before?.[field]);
}
