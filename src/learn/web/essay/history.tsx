/** The history of the clients, in which each operation is an interval from its request to its response. */

import type { ReactNode } from 'react';
import { formatAsEntry } from '../../../sim/trace/trace-clients.ts';
import type { Trace } from '../../../sim/trace/trace.ts';
import type { Moment } from '../pictures/causes.ts';

/** An operation on the axis of the history, on which each request and each response takes one slot. */
export interface Interval {
  readonly id: number;
  readonly isRead: boolean;
  readonly label: string;
  readonly start: number;
  readonly end: number;
  readonly isOpen: boolean;
}

const SLOT_COUNT = 8;
/** A response ends this far into its slot, so that a gap separates it from the next request. */
const RESPONSE_OFFSET = 0.85;
/** An open interval reaches this far into the next free slot. */
const OPEN_OFFSET = 0.5;

/** Lists the operations that have begun by a moment. A response counts once it has reached its client. */
export function listIntervals(trace: Trace, { frameIndex, clientProgress }: Moment): readonly Interval[] {
  const events = trace.slice(0, frameIndex + 1).flatMap((frame, i) => {
    const isTravelling = i === frameIndex && clientProgress !== undefined;
    return frame.events
      .filter((each) => each.kind !== 'command')
      .filter(({ kind }) => kind === 'request' || !isTravelling);
  });

  return events.flatMap((request, start) => {
    if (request.kind !== 'request') return [];
    const { id, step } = request;
    const responseSlot = events.findIndex((each) => each.kind === 'response' && each.id === id);
    const response = events[responseSlot];
    const result = response?.kind === 'response' ? (response.value ?? response.text) : undefined;
    const command = formatAsEntry(request);
    return {
      id,
      isRead: step.kind === 'get',
      label: result === undefined ? `${command} …` : `${command}: ${result}`,
      start,
      end: result === undefined ? events.length + OPEN_OFFSET : responseSlot + RESPONSE_OFFSET,
      isOpen: result === undefined,
    };
  });
}

/** Draws the writes above the reads. If the history is not linearizable, its last read is marked as the failure. */
export function History({ intervals, hasFailed }: { intervals: readonly Interval[]; hasFailed: boolean }): ReactNode {
  const failedRead = hasFailed ? intervals.findLast(({ isRead }) => isRead) : undefined;
  const drawLane = (isRead: boolean): ReactNode =>
    intervals
      .filter((each) => each.isRead === isRead)
      .map(({ id, label, start, end, isOpen }) => (
        <span
          key={id}
          data-open={isOpen}
          data-failed={id === failedRead?.id}
          style={{ left: `${(100 * start) / SLOT_COUNT}%`, width: `${(100 * (end - start)) / SLOT_COUNT}%` }}
        >
          {label}
        </span>
      ));

  return (
    <div className="history">
      <b>History of the clients</b>
      <i>time →</i>
      <label>writes</label>
      <div>{drawLane(false)}</div>
      <label>reads</label>
      <div>{drawLane(true)}</div>
    </div>
  );
}
