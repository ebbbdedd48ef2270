/** Collects the events that a failure report shows, in the order in which they took effect in the store. */
import type { OperationResult, TxnStepResult } from '../../kv/operation.ts';
import { at } from '../../lib/assert.ts';
import { sanitize } from '../../lib/text.ts';
import type { Reply, Request } from '../../net/protocol.ts';
import { type LoggedEvent, type ProcessEvent, formatEvent } from './event-log.ts';
import { removeIds } from '../runtime/ids.ts';
import { formatShardRequest } from './shard-text.ts';

export interface TraceOptions {
  /** See {@link getStoreOrder}. */
  readonly storeOrder?: number | undefined;
  /** For an event that is no request: the requests up to this revision of the store came before it. */
  readonly seenRevision?: number | undefined;
  /** For a fault: the name of its process or node. */
  readonly faultTarget?: string;
}

type TraceEntry = LoggedEvent & TraceOptions;
type Line = TraceEntry & { readonly text: string };

/** A line of the report: an event, or the summary of several repeated events. */
interface Row {
  readonly text: string;
  readonly isEssential: boolean;
}

/** When the trace reaches this number of events, its older half is dropped. */
const ENTRIES_MAX = 50_000;
/** A report shows this many of its last rows, and at most as many essential rows before them. */
const ROWS_SHOWN = 40;
/** The first rows are shown too, because processes that start together often race at once. */
const FIRST_ROWS_SHOWN = 12;
const TEXT_COLUMN = 23;
const TEXT_CHARS_MAX = 1000;
/** Repetitions of a loop are collapsed if one iteration has at most this many lines. */
const LOOP_LINES_MAX = 6;
/** Fewer lines are never folded, because a single repetition, such as a second payment, may be the bug. */
const FOLDED_LINES_MIN = 4;
/** This many lines of a process are always shown on each side of its fault. */
const FAULT_CONTEXT_LINES = 3;

export class FailureTrace {
  readonly #entries: TraceEntry[] = [];

  add(entry: TraceEntry): void {
    if (this.#entries.length >= ENTRIES_MAX) this.#entries.splice(0, ENTRIES_MAX / 2);
    this.#entries.push(entry);
  }

  /** The lines of the report, oldest first, with repetitions collapsed. */
  get lines(): readonly string[] {
    return omitMiddleRows(foldRepetitions(joinCallsWithOutcomes(sortByStoreOrder(this.#entries))));
  }
}

/** Drops the line of a call if the next line repeats the call with its outcome. */
function joinCallsWithOutcomes(lines: readonly Line[]): readonly Line[] {
  return lines.filter(({ source, event, text }, i) => {
    const next = lines[i + 1];
    return event.kind !== 'text' || next?.source !== source || !next.text.startsWith(`${text} → `);
  });
}

/** Returns the faults, what their processes did just before and after them, and the last line. */
function findEssentialLines(lines: readonly Line[]): ReadonlySet<Line> {
  const essentialLines = new Set(lines.slice(-1));
  for (const [i, line] of lines.entries()) {
    if (line.faultTarget === undefined) continue;
    const isOfTarget = ({ source }: Line): boolean => source === line.faultTarget;
    const before = lines.slice(0, i).filter(isOfTarget).slice(-FAULT_CONTEXT_LINES);
    const after = lines.slice(i).filter(isOfTarget).slice(0, FAULT_CONTEXT_LINES);
    for (const each of [...before, line, ...after]) essentialLines.add(each);
  }
  return essentialLines;
}

function foldRepetitions(lines: readonly Line[]): readonly Row[] {
  const essentialLines = findEssentialLines(lines);
  const toRow = (line: Line): Row => ({ text: formatLine(line), isEssential: essentialLines.has(line) });
  const recentTextsBySource = new Map<string, readonly string[]>();
  const rows: Row[] = [];
  let repeats: Line[] = [];

  for (const line of lines) {
    const { source, faultTarget } = line;
    const text = removeIds(line.text);
    // Events that repeat after a fault are shown again, because they may explain the failure.
    if (faultTarget !== undefined) recentTextsBySource.clear();
    const recentTexts = recentTextsBySource.get(source) ?? [];
    recentTextsBySource.set(source, [...recentTexts.slice(1 - LOOP_LINES_MAX), text]);
    if (recentTexts.includes(text) && !essentialLines.has(line)) {
      repeats.push(line);
      continue;
    }

    if (repeats.length < FOLDED_LINES_MIN) rows.push(...repeats.map(toRow));
    else rows.push({ text: `${' '.repeat(14)}…  ${repeats.length} more like these`, isEssential: false });
    rows.push(toRow(line));
    repeats = [];
  }
  return rows;
}

/** Keeps the first and the last rows, and the essential ones between them. */
function omitMiddleRows(rows: readonly Row[]): readonly string[] {
  const earlyEssentialRows = rows.slice(0, -ROWS_SHOWN).filter(({ isEssential }) => isEssential);
  const shownRows = new Set([
    ...rows.slice(0, FIRST_ROWS_SHOWN),
    ...earlyEssentialRows.slice(-ROWS_SHOWN),
    ...rows.slice(-ROWS_SHOWN),
  ]);
  const texts: string[] = [];
  let omittedTexts: string[] = [];

  for (const row of rows) {
    if (!shownRows.has(row)) {
      omittedTexts.push(row.text);
      continue;
    }
    if (omittedTexts.length < FOLDED_LINES_MIN) texts.push(...omittedTexts);
    else texts.push(`  … ${omittedTexts.length} lines omitted`);
    texts.push(row.text);
    omittedTexts = [];
  }
  return texts;
}

function describeEvent(event: ProcessEvent): string {
  if (event.kind === 'text' || event.request === undefined || event.reply === undefined) return formatEvent(event);
  return formatShardRequest(event.request, event.reply) ?? formatEvent(event);
}

function formatLine({ atMs, source, text }: Line): string {
  const shortText = text.length > TEXT_CHARS_MAX ? `${text.slice(0, TEXT_CHARS_MAX)}…` : text;
  const indentedText = shortText
    .split('\n')
    .map(sanitize)
    .join(`\n${' '.repeat(TEXT_COLUMN)}`);
  return `  ${(atMs / 1000).toFixed(3).padStart(8)} s  ${sanitize(source).padEnd(8)} ${indentedText}`;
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
    const text = describeEvent(entry.event);
    if (text === '') continue;
    if (storeOrder === undefined) {
      lines.push({ ...entry, text });
      continue;
    }

    let insertIndex = lines.length;
    let isRetry = false;
    for (let i = insertIndex - 1; i >= 0; i--) {
      const other = at(lines, i);
      if (other.seenRevision !== undefined && other.seenRevision >= storeOrder) insertIndex = i;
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
