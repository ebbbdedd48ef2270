/** Records the events of a run as its processes see them: their requests and responses, their output, and the faults. */
import { describeCommand } from '../../kv/describe.ts';
import type { Operation, OperationResult, Query, QueryResult, TxnStep } from '../../kv/operation.ts';
import { unreachable } from '../../lib/assert.ts';
import { decodeUtf8Lossy, fromLatin1, isBytes, toLatin1 } from '../../lib/bytes.ts';
import { getSingleKey } from '../../lib/key-range.ts';
import { sanitize } from '../../lib/text.ts';
import type { Reply, Request } from '../../net/protocol.ts';
import { decodeWriteOperation, createWriteRequest } from '../../net/request-kinds.ts';
import { RunHash } from '../engine/run-hash.ts';
import { IdNormalizer } from './ids.ts';

/** An event of a process. A `step` means that its code resumed after a timer or a response. */
export type ProcessEvent =
  | {
      readonly kind: 'step';
      readonly request?: Request | undefined;
      readonly reply?: Reply | undefined;
    }
  | { readonly kind: 'text'; readonly text: string };

export interface LoggedEvent {
  readonly atMs: number;
  readonly who: string;
  readonly what: ProcessEvent;
}

/** When the log reaches this size, its older half is dropped. */
const ENTRIES_MAX = 50_000;
const VALUE_CHARS_MAX = 60;
/** The label of a step that was caused by a timer instead of a response. */
export const TIMER_LABEL = 'a timer';

export class EventLog {
  #entries: LoggedEvent[] = [];
  readonly #hash: RunHash = new RunHash();
  readonly #structureHash: RunHash = new RunHash();
  readonly #ids: IdNormalizer = new IdNormalizer();
  /** How many entries the hashes cover. */
  #hashedCount = 0;

  add(atMs: number, who: string, what: ProcessEvent): void {
    if (this.#entries.length >= ENTRIES_MAX) {
      this.#addToHashes();
      this.#entries = this.#entries.slice(ENTRIES_MAX / 2);
      this.#hashedCount = this.#entries.length;
    }
    this.#entries.push({ atMs, who, what });
  }

  /** Hashes the new entries. This is done on demand, since it takes a tenth of the time of a run. */
  #addToHashes(): void {
    for (const { atMs, who, what } of this.#entries.slice(this.#hashedCount)) {
      this.#hash.number(atMs);
      this.#hash.text(who);
      this.#hash.text(this.#ids.normalize(serializeEvent(what)));
      this.#structureHash.number(atMs);
      this.#structureHash.text(`${who} ${what.kind === 'text' ? '' : what.reply?.kind}`);
    }
    this.#hashedCount = this.#entries.length;
  }

  /** The entries, oldest first. */
  get entries(): readonly LoggedEvent[] {
    return this.#entries;
  }

  /** A hash that is the same for identical runs, even if their random ids differ. */
  get hash(): string {
    this.#addToHashes();
    return this.#hash.hex();
  }

  /** A hash that is the same for runs with the same kinds of events at the same times, even if values differ. */
  get structureHash(): string {
    this.#addToHashes();
    return this.#structureHash.hex();
  }

  /**
   * Labels each step of a process with its fault injection point, which consists of the completed request and the one before. The
   * iterations of a loop therefore get the same labels.
   */
  listInjectionPoints(name: string): readonly string[] {
    let previousLabel = '';
    return this.#entries.flatMap(({ who, what }) => {
      if (who !== name || what.kind !== 'step') return [];
      // Random ids are removed, so that a loop that generates a new id each time keeps the same label.
      const text =
        what.request === undefined ? TIMER_LABEL : new IdNormalizer().normalize(formatRequest(what.request));
      const label = text.replaceAll(/\d+/g, '#');
      const point = `${previousLabel} → ${label}`;
      previousLabel = label;
      return [point];
    });
  }

  /** Describes the first event that differs between this run and another. */
  describeDifference(other: EventLog): string {
    const [ids, otherIds] = [new IdNormalizer(), new IdNormalizer()];
    const isDifferent = (entry: LoggedEvent, at: number): boolean =>
      ids.normalize(summarizeEntry(entry)) !== otherIds.normalize(summarizeEntry(other.#entries[at]));
    const i = this.#entries.findIndex(isDifferent);
    const one = this.#entries[i] ?? other.#entries[this.#entries.length];
    return `${summarizeEntry(one)} against ${summarizeEntry(other.#entries[i])}`;
  }
}

/** Serializes an event with all its data, for comparison. */
function serializeEvent(what: ProcessEvent): string {
  if (what.kind === 'text') return what.text;
  const { request, reply } = what;
  const sent = request && (decodeWriteOperation(request)?.operation ?? request);
  return JSON.stringify([sent, reply], function (this: object, key, value: unknown) {
    // `value` cannot be used here, because `toJSON` has already turned a Buffer into a list of numbers.
    const original: unknown = Reflect.get(this, key);
    return isBytes(original) ? toLatin1(original) : typeof original === 'bigint' ? String(original) : value;
  });
}

function summarizeEntry(entry: LoggedEvent | undefined): string {
  if (entry === undefined) return 'the end';
  const { atMs, who, what } = entry;
  const text =
    what.kind === 'text' ? what.text : what.request === undefined ? TIMER_LABEL : formatRequest(what.request);
  return `"${atMs.toFixed(3)} ${who} ${text}"`;
}

/** Formats an event as one line. The line is empty for timers, and for the internal requests of clients. */
export function formatEvent(what: ProcessEvent): string {
  if (what.kind === 'text') return what.text;
  const { request, reply } = what;
  if (request === undefined || reply === undefined) return '';
  const sent = formatRequest(request);
  if (reply.kind === 'error') return sent === '' ? '' : `${sent} → ${reply.message}`;
  if (reply.kind === 'read') {
    const isShownAlone = sent === '' || (request.kind === 'query' && isRevisionQuery(request.query));
    return isShownAlone ? sent : `${sent} → ${formatReadResult(reply.result)}`;
  }
  if (reply.kind !== 'done') return sent;
  if (!isConditionUnmet(reply.result)) return sent;
  return sent.startsWith('locks ') ? '' : `${sent} → refused: something else is there`;
}

/** Returns whether the condition of an operation did not hold. */
function isConditionUnmet(result: OperationResult): boolean {
  return result.kind === 'txn' ? !result.succeeded : result.kind === 'put' && result.isUnmet === true;
}

/** Returns whether a query only reads a key's revision, like Redis's `WATCH`. */
function isRevisionQuery(query: Query): boolean {
  return query.kind === 'range' && query.keysOnly;
}

/** Describes a request in terms of the client's methods. The text is empty for the client's internal requests. */
function formatRequest(request: Request): string {
  if (request.kind === 'query') return formatQuery(request.query);
  const operation = decodeWriteOperation(request)?.operation;
  return operation === undefined ? '' : formatOperation(operation);
}

function formatQuery(query: Query): string {
  switch (query.kind) {
    case 'row':
      return query.key === '' ? '' : `get ${formatData(query.key)}`;
    case 'range':
    case 'page': {
      const key = getSingleKey(query.range);
      if (key === '') return '';
      if (key === undefined) return `scan ${formatData(query.range.start)}`.trimEnd();
      return `${isRevisionQuery(query) ? 'watch' : 'get'} ${formatData(key)}`;
    }
    case 'txn':
    case 'leaseTimeToLive':
    case 'leases':
    case 'hash':
      return query.kind;
    default:
      return unreachable(query);
  }
}

/** Operations on locks are transactions that compare the revision at which the key was created. */
function formatOperation(operation: Operation): string {
  if (operation.kind === 'put' && !operation.ignoreValue) {
    const { key, value, onlyIf } = operation;
    const condition =
      onlyIf === undefined
        ? ''
        : ` if it is ${onlyIf.value === undefined ? 'absent' : formatData(onlyIf.value)}`;
    return `${formatData(key)}=${formatData(value)}${condition}`;
  }
  if (operation.kind !== 'txn') return describeCommand(createWriteRequest(operation).command);
  const [firstCompare] = operation.compares;
  const [first] = operation.success;
  if (firstCompare?.kind !== 'createRevision' || first === undefined)
    return operation.success.map(formatStep).join(', ');
  const lock = formatData(firstCompare.range.start);
  if (first.kind === 'put' && first.key === firstCompare.range.start)
    return firstCompare.operand === 0 ? `locks ${lock}` : '';
  if (first.kind === 'deleteRange' && first.range.start === firstCompare.range.start) return `frees ${lock}`;
  return `${operation.success.map(formatStep).join(', ')} with ${lock}`;
}

function formatStep(step: TxnStep): string {
  return step.kind === 'range' ? formatQuery(step) : formatOperation(step);
}

function formatReadResult(result: QueryResult): string {
  if (result.kind === 'row') return result.row === undefined ? 'nothing' : formatValue(result.row.value);
  if (result.kind !== 'range' && result.kind !== 'page') return result.kind;
  const [keyValue] = result.rows;
  if (keyValue === undefined) return 'nothing';
  return result.rows.length === 1 ? formatValue(keyValue.value) : `${result.rows.length} keys`;
}

function formatValue(value: Uint8Array): string {
  const text = sanitize(decodeUtf8Lossy(value));
  return text.length > VALUE_CHARS_MAX ? `${text.slice(0, VALUE_CHARS_MAX)}…` : text;
}

/** Formats a key or value, and truncates it if it is long. */
function formatData(data: string): string {
  return formatValue(fromLatin1(data));
}
