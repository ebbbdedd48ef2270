/** The events that a failure reports, in the order in which they took effect in the store. */
import type { OperationResult, TxnStepResult } from '../../kv/operation.ts';
import { at } from '../../lib/assert.ts';
import { sanitize } from '../../lib/text.ts';
import type { Reply, Request } from '../../net/protocol.ts';
import { type LoggedEvent, formatEvent } from './event-log.ts';

interface TraceEntry extends LoggedEvent {
  /** See {@link getStoreOrder}. */
  readonly order: number | undefined;
}

type Line = TraceEntry & { readonly text: string };

/** At this number of events, the older half is dropped. */
const EVENTS_MAX = 50_000;
const LINES_SHOWN = 40;
const TEXT_COLUMN = 23;
/** The longest loop, in lines, whose repetitions are left out. */
const LOOP_LINES_MAX = 4;

export class FailureTrace {
  readonly #events: TraceEntry[] = [];

  add(event: TraceEntry): void {
    if (this.#events.length >= EVENTS_MAX) this.#events.splice(0, EVENTS_MAX / 2);
    this.#events.push(event);
  }

  /** The last lines of the report, oldest first, with repetitions collapsed. */
  get lines(): readonly string[] {
    const recent = new Map<string, readonly string[]>();
    const lines: string[] = [];
    let repeatCount = 0;
    for (const { atMs, who, text } of sortByStoreOrder(this.#events)) {
      // Events that repeat after a fault are shown again, because they may explain the failure.
      if (who === 'fault') recent.clear();
      const last = recent.get(who) ?? [];
      recent.set(who, [...last.slice(1 - LOOP_LINES_MAX), text]);
      if (last.includes(text)) {
        repeatCount += 1;
        continue;
      }
      if (repeatCount > 0) lines.push(`${' '.repeat(14)}…  ${repeatCount} more like these`);
      repeatCount = 0;
      const indentedText = text
        .split('\n')
        .map(sanitize)
        .join(`\n${' '.repeat(TEXT_COLUMN)}`);
      lines.push(`  ${(atMs / 1000).toFixed(3).padStart(8)} s  ${who.padEnd(8)} ${indentedText}`);
    }
    const hiddenCount = lines.length - LINES_SHOWN;
    return hiddenCount <= 0 ? lines : [`  … ${hiddenCount} lines before`, ...lines.slice(-LINES_SHOWN)];
  }
}

/**
 * Sorts requests into the order in which the store executed them, because responses can overtake each other. A request that moves
 * forward takes the time of the first request that it passes, which is the closest known bound.
 */
function sortByStoreOrder(events: readonly TraceEntry[]): readonly Line[] {
  const lines: Line[] = [];
  for (const event of events) {
    const { who, order } = event;
    const text = formatEvent(event.what);
    if (text === '') continue;
    if (order === undefined) {
      lines.push({ ...event, text });
      continue;
    }
    let index = lines.length;
    let isRepeated = false;
    for (let i = index - 1; i >= 0; i--) {
      const other = at(lines, i);
      if (other.order === undefined) continue;
      if (other.order > order) index = i;
      else {
        // A client sends a write again if the response is lost, but the write happens once.
        isRepeated =
          Number.isInteger(order) && other.order === order && other.who === who && other.text === text;
        break;
      }
    }
    if (!isRepeated) lines.splice(index, 0, { ...event, text, atMs: lines[index]?.atMs ?? event.atMs });
  }
  return lines;
}

/**
 * Returns the position of a request in the store's history: the revision that it wrote, or half a revision after the one that it
 * read. Returns undefined if the response has no revision.
 */
export function getStoreOrder(request: Request, reply: Reply): number | undefined {
  if (reply.kind !== 'read' && reply.kind !== 'done') return undefined;
  const { result } = reply;
  if (!('revision' in result)) return undefined;
  // Transactions and scans read at the revision at which they began.
  const requestedRevision =
    request.kind === 'query' && 'revision' in request.query ? request.query.revision : 0;
  if (requestedRevision > 0) return requestedRevision + 0.5;
  return reply.kind === 'done' && hasWritten(reply.result) ? result.revision : result.revision + 0.5;
}

function hasWritten(result: OperationResult | TxnStepResult): boolean {
  if (result.kind === 'txn') return result.responses.some(hasWritten);
  return result.kind === 'put'
    ? result.isUnmet !== true
    : result.kind === 'deleteRange' && result.deleted > 0;
}
