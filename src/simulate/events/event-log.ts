/** Records the events of a run: the requests, responses and output of each process, and the injected faults. */
import { LOCK_QUEUE_PREFIX } from '../../client/sharding/reserved-keys.ts';
import { isWatchQuery } from '../../client/watch.ts';
import { describeCommand } from '../../kv/describe.ts';
import {
  NEWEST_REVISION_QUERY,
  PAGE_KEYS_MAX,
  type KeyValue,
  type Operation,
  type OperationResult,
  type Put,
  type Query,
  type QueryResult,
  type Txn,
  type TxnStep,
  type TxnStepResult,
} from '../../kv/operation.ts';
import { unreachable } from '../../lib/assert.ts';
import { decodeUtf8Lossy, fromLatin1, getPrefixEnd, isBytes, toLatin1 } from '../../lib/bytes.ts';
import { type KeyRange, getSingleKey } from '../../lib/key-range.ts';
import { sanitize } from '../../lib/text.ts';
import type { Reply, Request, WatchEvent, WatchRequest } from '../../net/protocol.ts';
import { decodeWriteOperation, createWriteRequest } from '../../net/request-kinds.ts';
import { RunHash } from '../../sim/engine/run-hash.ts';
import { IdNormalizer } from '../runtime/ids.ts';

/** An event of a process. A `step` means that the process's code resumed after a timer or a response. */
export type ProcessEvent =
  | {
      readonly kind: 'step';
      readonly request?: Request | undefined;
      readonly reply?: Reply | undefined;
    }
  | { readonly kind: 'text'; readonly text: string };

export interface LoggedEvent {
  readonly atMs: number;
  /** The name of the process, or `fault` for an injected fault. */
  readonly source: string;
  readonly event: ProcessEvent;
}

/** When the log reaches this size, its older half is dropped. */
const ENTRIES_MAX = 50_000;
const VALUE_CHARS_MAX = 60;
const LIST_ITEMS_MAX = 5;
/** The label of a step that was caused by a timer instead of a response. */
export const TIMER_LABEL = 'a timer';

export class EventLog {
  #entries: LoggedEvent[] = [];
  readonly #hash: RunHash = new RunHash();
  readonly #structureHash: RunHash = new RunHash();
  readonly #ids: IdNormalizer = new IdNormalizer();
  /** How many entries the hashes cover. */
  #hashedCount = 0;

  add(atMs: number, source: string, event: ProcessEvent): void {
    if (this.#entries.length >= ENTRIES_MAX) {
      this.#addToHashes();
      this.#entries = this.#entries.slice(ENTRIES_MAX / 2);
      this.#hashedCount = this.#entries.length;
    }
    this.#entries.push({ atMs, source, event });
  }

  /**
   * Hashes the entries that were added since the last call. Hashing is done on demand, because it takes a tenth of a
   * run's time.
   */
  #addToHashes(): void {
    for (const { atMs, source, event } of this.#entries.slice(this.#hashedCount)) {
      this.#hash.addNumber(atMs);
      this.#hash.addText(source);
      this.#hash.addText(this.#ids.normalize(serializeEvent(event)));
      this.#structureHash.addNumber(atMs);
      this.#structureHash.addText(`${source} ${event.kind === 'text' ? '' : event.reply?.kind}`);
    }
    this.#hashedCount = this.#entries.length;
  }

  /** A hash that is the same for identical runs, even if their random ids differ. */
  get hash(): string {
    this.#addToHashes();
    return this.#hash.toHex();
  }

  /** A hash that is the same for runs with the same kinds of events at the same times, even if values differ. */
  get structureHash(): string {
    this.#addToHashes();
    return this.#structureHash.toHex();
  }

  /** Describes the first event that differs between this run and another. */
  describeDifference(other: EventLog): string {
    const ids = new IdNormalizer();
    const otherIds = new IdNormalizer();
    const isDifferent = (entry: LoggedEvent, index: number): boolean =>
      ids.normalize(summarizeEntry(entry)) !== otherIds.normalize(summarizeEntry(other.#entries[index]));
    const i = this.#entries.findIndex(isDifferent);
    const firstDifference = this.#entries[i] ?? other.#entries[this.#entries.length];
    return `one run has ${summarizeEntry(firstDifference)} where the other has ${summarizeEntry(other.#entries[i])}`;
  }
}

/** Serializes an event with all its data, for comparison. */
function serializeEvent(event: ProcessEvent): string {
  if (event.kind === 'text') return event.text;
  const { request, reply } = event;
  const payload = request && (decodeWriteOperation(request)?.operation ?? request);
  return JSON.stringify([payload, reply], function (this: object, key, value: unknown) {
    // `value` cannot be used here, because `toJSON` has already turned a Buffer into a list of numbers.
    const original: unknown = Reflect.get(this, key);
    if (isBytes(original)) return toLatin1(original);
    return typeof original === 'bigint' ? String(original) : value;
  });
}

function summarizeEntry(entry: LoggedEvent | undefined): string {
  if (entry === undefined) return 'no more events';
  const { atMs, source, event } = entry;
  let text: string = TIMER_LABEL;
  if (event.kind === 'text') text = event.text;
  else if (event.request !== undefined) text = formatRequest(event.request);
  return `"${atMs.toFixed(3)} ${source} ${text}"`;
}

/** Formats an event as one line. The line is empty for timers, and for the internal requests of clients. */
export function formatEvent(event: ProcessEvent): string {
  if (event.kind === 'text') return event.text;
  const { request, reply } = event;
  if (request === undefined || reply === undefined) return '';
  const requestText = formatRequest(request);
  if (requestText === '') return formatLostLock(request, reply);
  if (reply.kind === 'error') return `${requestText} → ${reply.message}`;
  if (reply.kind === 'read') {
    if (request.kind !== 'query' || isRevisionQuery(request.query)) return requestText;
    return `${requestText} → ${formatReadResult(request.query, reply.result)}`;
  }
  if (reply.kind !== 'done') return requestText;
  if (!isConditionUnmet(reply.result)) return requestText;
  if (requestText.startsWith('locks ')) return `${requestText} → refused: another came first`;
  return `${requestText} → refused: ${findOwnLock(request) === undefined ? 'the condition does not hold' : 'the lock is lost'}`;
}

/** Returns the key of the lock that a write requires its process to hold, if any. */
function findOwnLock(request: Request): string | undefined {
  const operation = decodeWriteOperation(request)?.operation;
  const [compare] = operation?.kind === 'txn' && !isLockQueueStep(operation) ? operation.compares : [];
  return compare?.kind === 'createRevision' && compare.operand > 0 ? compare.range.start : undefined;
}

/** Describes the renewal of a lock if it is refused, because that is how a process learns that it has lost the lock. */
function formatLostLock(request: Request, reply: Reply): string {
  const key = reply.kind === 'done' && isConditionUnmet(reply.result) ? findOwnLock(request) : undefined;
  return key === undefined ? '' : `renews ${formatData(key)} → refused: the lock is lost`;
}

/** Returns the lines for an event of a watch. A watch of a single key has none, because only `lock()` opens one. */
export function formatWatchEvent({ range, after }: WatchRequest, event: WatchEvent): readonly string[] {
  if (getSingleKey(range) !== undefined) return [];
  const watchText = `watch ${formatData(range.start)}`.trimEnd();
  switch (event.kind) {
    case 'started':
      if (after === undefined || after === event.revision) return [`${watchText} from now on`];
      return [`${watchText} after revision ${after}, while the store is at ${event.revision}`];
    case 'changes':
      return event.changes.map((change) => {
        const changeText = change.version === 0 ? `${formatData(change.key)} is deleted` : formatKeyValue(change);
        return `${watchText} → ${changeText}`;
      });
    case 'rejected':
      return [`${watchText} → refused: ${event.reason}`];
    case 'error':
      // The client resumes the watch by itself, which has its own line.
      return [];
    default:
      return unreachable(event);
  }
}

/** Returns whether the condition of an operation did not hold. */
function isConditionUnmet(result: OperationResult): boolean {
  return result.kind === 'txn' ? !result.succeeded : result.kind === 'put' && result.isConditionUnmet === true;
}

/** Returns whether a query reads only a key's revision, as an optimistic transaction does (compare Redis's `WATCH`). */
function isRevisionQuery(query: Query): boolean {
  return query.kind === 'range' && query.keysOnly;
}

/** Describes a request in terms of the client's methods. The text is empty for the client's internal requests. */
export function formatRequest(request: Request): string {
  const operation = decodeWriteOperation(request)?.operation;
  const step = request.kind === 'query' ? request.query : operation;
  if (isLockQueueStep(step)) return '';
  if (request.kind === 'query') return formatQuery(request.query);
  return operation === undefined ? '' : formatOperation(operation);
}

/** Returns whether a step only serves the queue of a lock. A client grants and renews leases for no other purpose. */
function isLockQueueStep(step: Operation | Query | undefined): boolean {
  if (step?.kind === 'deleteRange') return step.range.start.startsWith(LOCK_QUEUE_PREFIX);
  if (step?.kind !== 'txn') return step?.kind === 'leaseGrant' || step?.kind === 'leaseKeepAlive';
  return step.compares[0]?.range.start.startsWith(LOCK_QUEUE_PREFIX) ?? isLockQueueStep(step.success[0]);
}

/** Something that a client asks of the store, and that can fail. */
export type StoreCall = Request | { readonly kind: 'connect' } | { readonly kind: 'watch'; readonly prefix: string };

/** Describes a call like {@link formatRequest}, but also names the reads that a report otherwise leaves out. */
export function formatStoreCall(call: StoreCall): string {
  if (call.kind === 'watch') return `watch ${formatData(call.prefix)}`.trimEnd();
  if (call.kind === 'connect' || call.kind === 'status') return call.kind;
  if (call.kind !== 'query') return formatRequest(call);
  if (call.query === NEWEST_REVISION_QUERY) return 'the start of a watch';
  // A sharded client reads a key together with its lock.
  const firstStep = call.query.kind === 'txn' ? call.query.success[0] : undefined;
  return firstStep === undefined ? formatRequest(call) : formatTxnStep(firstStep);
}

/** Returns whether the program would see the failure of a read. `lock()` handles the failures of its own reads. */
export function isProgramRead(request: Request): boolean {
  return request.kind === 'status' || (request.kind === 'query' && !isLockQueueStep(request.query));
}

/** Returns whether the program would see the failure of a write. `lock()` handles the failures of its own writes. */
export function isProgramWrite(request: Request): boolean {
  const operation = decodeWriteOperation(request)?.operation;
  if (operation === undefined || formatRequest(request) === '') return false;
  if (operation.kind !== 'txn') return operation.kind === 'put' || operation.kind === 'deleteRange';

  const [firstCompare] = operation.compares;
  const [firstStep] = operation.success;
  if (firstCompare?.kind !== 'createRevision') return true;
  if (firstStep?.kind === 'put') return firstStep.key !== firstCompare.range.start;
  return firstStep?.kind !== 'deleteRange' || firstStep.range.start !== firstCompare.range.start;
}

function formatQuery(query: Query): string {
  switch (query.kind) {
    case 'get':
      return query.key === '' ? '' : `get ${formatData(query.key)}`;
    case 'range':
    case 'page': {
      const key = getSingleKey(query.range);
      if (key === '') return '';
      if (key !== undefined && isRevisionQuery(query)) return `watch ${formatData(key)}`;
      if (isWatchQuery(query)) return `${`watch ${formatData(findPrefix(query.range))}`.trimEnd()} after revision 0`;
      // Outside of a transaction, a client reads with `get` and `page`.
      return `${query.kind === 'range' ? 'transaction: ' : ''}${formatRead(query)}`;
    }
    case 'txn':
      return formatList(query.success, formatTxnStep);
    case 'leaseTimeToLive':
    case 'leases':
    case 'hash':
      return query.kind;
    default:
      return unreachable(query);
  }
}

/**
 * Describes a write. Lock operations are recognized as transactions that compare the `createRevision` of the lock's
 * key.
 */
function formatOperation(operation: Operation): string {
  if (operation.kind === 'put' && !operation.ignoreValue) {
    const { key, value, onlyIf } = operation;
    const putText = `${formatData(key)}=${formatData(value)}${formatTtl(operation)}`;
    if (onlyIf === undefined) return putText;
    return `${putText} if it is ${onlyIf.value === undefined ? 'absent' : formatData(onlyIf.value)}`;
  }
  if (operation.kind === 'deleteRange') return `del ${formatRange(operation.range)}`;
  if (operation.kind !== 'txn') return describeCommand(createWriteRequest(operation).command);

  const [firstCompare] = operation.compares;
  const [firstStep] = operation.success;
  if (firstCompare?.kind !== 'createRevision' || firstStep === undefined) return formatTransaction(operation);

  // The renewals of a lock are not shown.
  const lockName = formatData(firstCompare.range.start);
  if (firstStep.kind === 'put' && firstStep.key === firstCompare.range.start) {
    return firstCompare.operand === 0 ? `locks ${lockName}${formatTtl(firstStep)}` : '';
  }
  if (firstStep.kind === 'deleteRange' && firstStep.range.start === firstCompare.range.start) {
    return `frees ${lockName}`;
  }
  return `${formatList(operation.success, formatTxnStep)} with ${lockName}`;
}

/** Describes a commit with the keys that it has read, which tells it from a write that may overwrite another. */
function formatTransaction({ compares, success }: Txn): string {
  const writesText = formatList(success, formatTxnStep);
  const readRanges = compares.filter(({ kind }) => kind === 'modRevision').map(({ range }) => range);
  if (readRanges.length === 0) return writesText;
  return `transaction: ${writesText} if ${formatList(readRanges, formatRange)} ${readRanges.length === 1 ? 'is' : 'are'} unchanged`;
}

export function formatTxnStep(step: TxnStep): string {
  return step.kind === 'range' ? formatRead(step) : formatOperation(step);
}

function formatRead({ range, limit }: { readonly range: KeyRange; readonly limit: number }): string {
  if (getSingleKey(range) !== undefined) return `get ${formatData(range.start)}`.trimEnd();

  const prefix = findPrefix(range);
  const words = ['scan', formatData(prefix)];
  const startsAfterKey = range.start !== prefix && range.start.endsWith('\0');
  if (range.start === range.end) words.push('after its last key');
  else if (startsAfterKey) words.push('after', formatData(range.start.slice(0, -1)));
  if (limit > 0 && limit < PAGE_KEYS_MAX) words.push(`limit ${limit}`);
  return words.filter((word) => word !== '').join(' ');
}

/** Returns the prefix that a range was made from. If a scan starts after a key, only the end shows it. */
function findPrefix({ start, end }: KeyRange): string {
  if (getPrefixEnd(start) === end) return start;
  // A sharded client scans all keys from `\x01` on, which skips the reserved ones.
  if (end === undefined) return '';
  return end.slice(0, -1) + String.fromCharCode(end.charCodeAt(end.length - 1) - 1);
}

/** Formats a key, or a prefix with a star. */
export function formatRange(range: KeyRange): string {
  const startText = formatData(range.start);
  if (getSingleKey(range) !== undefined) return startText;
  // A transaction's scan that reaches its limit has read the prefix only up to the last key that it returned.
  const lastKey = range.end?.endsWith('\0') === true ? range.end.slice(0, -1) : undefined;
  return lastKey === undefined ? `${startText}*` : `${startText}* up to ${formatData(lastKey)}`;
}

function formatTtl({ ttlMs }: Put): string {
  return ttlMs === undefined ? '' : ` for ${ttlMs} ms`;
}

export function formatReadResult(query: Query | TxnStep | undefined, result: QueryResult | TxnStepResult): string {
  if (result.kind === 'get') return result.keyValue === undefined ? 'nothing' : formatValue(result.keyValue.value);
  if (result.kind === 'txn' && query?.kind === 'txn') {
    return formatList([...result.responses.entries()], ([i, each]) => formatReadResult(query.success[i], each));
  }
  if (result.kind !== 'range' && result.kind !== 'page') return result.kind;

  const [keyValue] = result.keyValues;
  if (keyValue === undefined) return 'nothing';
  const isOfOneKey = query !== undefined && 'range' in query && getSingleKey(query.range) !== undefined;
  return isOfOneKey ? formatValue(keyValue.value) : formatList(result.keyValues, formatKeyValue);
}

function formatKeyValue({ key, value }: KeyValue): string {
  return `${formatData(key)}=${formatValue(value)}`;
}

/** Formats the first items of a list, and counts the others. */
export function formatList<T>(items: readonly T[], formatItem: (item: T) => string): string {
  const text = items
    .slice(0, LIST_ITEMS_MAX)
    .map((item) => formatItem(item))
    .join(', ');
  return items.length > LIST_ITEMS_MAX ? `${text} and ${items.length - LIST_ITEMS_MAX} more` : text;
}

/** Makes a text safe to print, and truncates it if it is long. */
export function formatText(text: string): string {
  return text.length > VALUE_CHARS_MAX ? `${sanitize(text.slice(0, VALUE_CHARS_MAX))}…` : sanitize(text);
}

export function formatValue(value: Uint8Array): string {
  return formatText(decodeUtf8Lossy(value));
}

/** Formats a key or value, and truncates it if it is long. */
export function formatData(data: string): string {
  return formatValue(fromLatin1(data));
}
