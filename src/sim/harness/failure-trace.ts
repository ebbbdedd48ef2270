/** Collects the events that a failure report shows, in the order in which they took effect in the store. */
import type { OperationResult, TxnStepResult } from '../../kv/operation.ts';
import { at } from '../../lib/assert.ts';
import { sanitize } from '../../lib/text.ts';
import type { Reply, Request } from '../../net/protocol.ts';
import { type LoggedEvent, formatEvent } from './event-log.ts';

interface TraceEntry extends LoggedEvent {
  /** See {@link getStoreOrder}. */
  readonly storeOrder: number | undefined;
}

type Line = TraceEntry & { readonly text: string };

/** When the trace reaches this number of events, its older half is dropped. */
const ENTRIES_MAX = 50_000;
const LINES_SHOWN = 40;
const TEXT_COLUMN = 23;
/** Repetitions of a loop are collapsed if one iteration has at most this many lines. */
const LOOP_LINES_MAX = 4;

export class FailureTrace {
  readonly #entries: TraceEntry[] = [];

  add(entry: TraceEntry): void {
    if (this.#entries.length >= ENTRIES_MAX) this.#entries.splice(0, ENTRIES_MAX / 2);
    this.#entries.push(entry);
  }

  /** The last lines of the report, oldest first, with repetitions collapsed. */
  get lines(): readonly string[] {
    const recentTextsBySource = new Map<string, readonly string[]>();
    const lines: string[] = [];
    let repeatCount = 0;
    for (const { atMs, source, text } of sortByStoreOrder(this.#entries)) {
      // Events that repeat after a fault are shown again, because they may explain the failure.
      if (source === 'fault') recentTextsBySource.clear();
      const recentTexts = recentTextsBySource.get(source) ?? [];
      recentTextsBySource.set(source, [...recentTexts.slice(1 - LOOP_LINES_MAX), text]);
      if (recentTexts.includes(text)) {
        repeatCount += 1;
        continue;
      }

      if (repeatCount > 0) lines.push(`${' '.repeat(14)}…  ${repeatCount} more like these`);
      repeatCount = 0;
      const indentedText = text
        .split('\n')
        .map(sanitize)
        .join(`\n${' '.repeat(TEXT_COLUMN)}`);
      lines.push(`  ${(atMs / 1000).toFixed(3).padStart(8)} s  ${source.padEnd(8)} ${indentedText}`);
    }

    const hiddenCount = lines.length - LINES_SHOWN;
    return hiddenCount <= 0 ? lines : [`  … ${hiddenCount} earlier lines omitted`, ...lines.slice(-LINES_SHOWN)];
  }
}

/**
 * Sorts requests into the order in which the store executed them, because responses can arrive out of order. If a
 * request is moved before another line, it is shown with that line's time, which is the latest time at which the
 * request can have been executed.
 */
function sortByStoreOrder(entries: readonly TraceEntry[]): readonly Line[] {
  const lines: Line[] = [];
  for (const entry of entries) {
    const { source, storeOrder } = entry;
    const text = formatEvent(entry.event);
    if (text === '') continue;
    if (storeOrder === undefined) {
      lines.push({ ...entry, text });
      continue;
    }

    let insertIndex = lines.length;
    let isRetry = false;
    for (let i = insertIndex - 1; i >= 0; i--) {
      const other = at(lines, i);
      if (other.storeOrder === undefined) continue;
      if (other.storeOrder > storeOrder) {
        insertIndex = i;
      } else {
        // A client sends a write again if the response is lost, but the write happens once.
        isRetry =
          Number.isInteger(storeOrder) &&
          other.storeOrder === storeOrder &&
          other.source === source &&
          other.text === text;
        break;
      }
    }
    if (!isRetry) lines.splice(insertIndex, 0, { ...entry, text, atMs: lines[insertIndex]?.atMs ?? entry.atMs });
  }
  return lines;
}

/**
 * Returns the position of a request in the store's history. A write has the revision that it created. A read has the
 * revision that it saw plus 0.5, so that it sorts between two writes. Returns undefined if the response has no
 * revision.
 */
export function getStoreOrder(request: Request, reply: Reply): number | undefined {
  if (reply.kind !== 'read' && reply.kind !== 'done') return undefined;
  const { result } = reply;
  if (!('revision' in result)) return undefined;
  // Transactions and scans read at the revision at which they began.
  const requestedRevision = request.kind === 'query' && 'revision' in request.query ? request.query.revision : 0;
  if (requestedRevision > 0) return requestedRevision + 0.5;
  return reply.kind === 'done' && hasWritten(reply.result) ? result.revision : result.revision + 0.5;
}

/** Returns whether an operation has changed a key. */
export function hasWritten(result: OperationResult | TxnStepResult): boolean {
  if (result.kind === 'txn') return result.responses.some(hasWritten);
  return result.kind === 'put' ? result.isConditionUnmet !== true : result.kind === 'deleteRange' && result.deleted > 0;
}
