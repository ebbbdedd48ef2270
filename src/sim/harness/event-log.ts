/** The events of a run, as its processes see them: requests of processes with their answers, their output, and the faults. */
import { describeCommand } from '../../kv/describe.ts';
import type { Operation, OperationResult, Query, QueryResult, TxnStep } from '../../kv/operation.ts';
import { unreachable } from '../../lib/assert.ts';
import { displayText, fromLatin1, isBytes, latin1 } from '../../lib/bytes.ts';
import { singleKeyOf } from '../../lib/key-range.ts';
import { sanitize } from '../../lib/text.ts';
import type { Reply, Request } from '../../net/protocol.ts';
import { operationIn, writeOf } from '../../net/request-kinds.ts';
import { RunHash } from '../engine/run-hash.ts';
import { Numbering } from './ids.ts';

/** An event of a process. `step`: its code continued, after a timer or with an answer. */
export type ProcessEvent =
  | {
      readonly kind: 'step';
      readonly request?: Request | undefined;
      readonly reply?: Reply | undefined;
    }
  | { readonly kind: 'text'; readonly text: string };

/** An event, with its time in the run. */
export interface LoggedEvent {
  readonly atMs: number;
  readonly who: string;
  readonly what: ProcessEvent;
}

/** Then the older half is dropped. */
const ENTRIES_MAX = 50_000;
const VALUE_CHARS_MAX = 60;
/** Stands for a step without an answer. */
export const TIMER = 'a timer';

/** The log of a run. */
export class EventLog {
  #entries: LoggedEvent[] = [];
  readonly #hash: RunHash = new RunHash();
  readonly #shape: RunHash = new RunHash();
  readonly #ids: Numbering = new Numbering();
  /** How many entries the hashes cover. */
  #hashed = 0;

  add(atMs: number, who: string, what: ProcessEvent): void {
    if (this.#entries.length >= ENTRIES_MAX) {
      this.#addToHashes();
      this.#entries = this.#entries.slice(ENTRIES_MAX / 2);
      this.#hashed = this.#entries.length;
    }
    this.#entries.push({ atMs, who, what });
  }

  /** Only on demand, since it takes a tenth of the time of a run. */
  #addToHashes(): void {
    for (const { atMs, who, what } of this.#entries.slice(this.#hashed)) {
      this.#hash.number(atMs);
      this.#hash.text(who);
      this.#hash.text(this.#ids.of(contentOf(what)));
      this.#shape.number(atMs);
      this.#shape.text(`${who} ${what.kind === 'text' ? '' : what.reply?.kind}`);
    }
    this.#hashed = this.#entries.length;
  }

  /** Oldest first. */
  get entries(): readonly LoggedEvent[] {
    return this.#entries;
  }

  /** Equal for equal runs, even if their random ids differ. */
  get hash(): string {
    this.#addToHashes();
    return this.#hash.hex();
  }

  /** Equal for runs with the same events at the same times, even if values differ. */
  get shape(): string {
    this.#addToHashes();
    return this.#shape.hex();
  }

  /**
   * The place of each step of a process: the request that was answered, and the one before. Loops pass the same places repeatedly, which
   * then have equal texts.
   */
  placesOf(name: string): readonly string[] {
    let before = '';
    return this.#entries.flatMap(({ who, what }) => {
      if (who !== name || what.kind !== 'step') return [];
      // Without random ids: a loop that draws a new one each time passes the same place.
      const text = what.request === undefined ? TIMER : new Numbering().of(requestText(what.request));
      const now = text.replaceAll(/\d+/g, '#');
      const place = `${before} → ${now}`;
      before = now;
      return [place];
    });
  }

  /** The first event that differs in another run. */
  differenceTo(other: EventLog): string {
    const [ids, otherIds] = [new Numbering(), new Numbering()];
    const isOther = (entry: LoggedEvent, at: number): boolean =>
      ids.of(signOf(entry)) !== otherIds.of(signOf(other.#entries[at]));
    const i = this.#entries.findIndex(isOther);
    const one = this.#entries[i] ?? other.#entries[this.#entries.length];
    return `${signOf(one)} against ${signOf(other.#entries[i])}`;
  }
}

/** An event with all its data, to compare. */
function contentOf(what: ProcessEvent): string {
  if (what.kind === 'text') return what.text;
  const { request, reply } = what;
  const sent = request && (operationIn(request)?.operation ?? request);
  return JSON.stringify([sent, reply], function (this: object, key, value: unknown) {
    // Not `value`: a Buffer comes as a list of numbers.
    const original: unknown = Reflect.get(this, key);
    return isBytes(original) ? latin1(original) : typeof original === 'bigint' ? String(original) : value;
  });
}

function signOf(entry: LoggedEvent | undefined): string {
  if (entry === undefined) return 'the end';
  const { atMs, who, what } = entry;
  const text =
    what.kind === 'text' ? what.text : what.request === undefined ? TIMER : requestText(what.request);
  return `"${atMs.toFixed(3)} ${who} ${text}"`;
}

/** An event as one line. Empty for timers, and for requests that clients send by themselves. */
export function textOf(what: ProcessEvent): string {
  if (what.kind === 'text') return what.text;
  const { request, reply } = what;
  if (request === undefined || reply === undefined) return '';
  const sent = requestText(request);
  if (reply.kind === 'error') return sent === '' ? '' : `${sent} → ${reply.message}`;
  if (reply.kind === 'read') {
    const isShownAlone = sent === '' || (request.kind === 'query' && isLook(request.query));
    return isShownAlone ? sent : `${sent} → ${foundIn(reply.result)}`;
  }
  if (reply.kind !== 'done') return sent;
  if (!isRefused(reply.result)) return sent;
  return sent.startsWith('locks ') ? '' : `${sent} → refused: something else is there`;
}

/** Whether the condition of an operation did not hold. */
function isRefused(result: OperationResult): boolean {
  return result.kind === 'txn' ? !result.succeeded : result.kind === 'put' && result.isUnmet === true;
}

/** Whether it only reads when a key was written, as `WATCH` of Redis does. */
function isLook(query: Query): boolean {
  return query.kind === 'range' && query.keysOnly;
}

/** A request in the words of the client's methods; empty for one that clients send by themselves. */
function requestText(request: Request): string {
  if (request.kind === 'query') return queryText(request.query);
  const operation = operationIn(request)?.operation;
  return operation === undefined ? '' : operationText(operation);
}

function queryText(query: Query): string {
  switch (query.kind) {
    case 'row':
      return query.key === '' ? '' : `get ${shown(query.key)}`;
    case 'range':
    case 'page': {
      const key = singleKeyOf(query.range);
      if (key === '') return '';
      if (key === undefined) return `scan ${shown(query.range.start)}`.trimEnd();
      return `${isLook(query) ? 'watch' : 'get'} ${shown(key)}`;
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
function operationText(operation: Operation): string {
  if (operation.kind === 'put' && !operation.ignoreValue) {
    const { key, value, onlyIf } = operation;
    const condition =
      onlyIf === undefined ? '' : ` if it is ${onlyIf.value === undefined ? 'absent' : shown(onlyIf.value)}`;
    return `${shown(key)}=${shown(value)}${condition}`;
  }
  if (operation.kind !== 'txn') return describeCommand(writeOf(operation).command);
  const [held] = operation.compares;
  const [first] = operation.success;
  if (held?.kind !== 'createRevision' || first === undefined)
    return operation.success.map(stepText).join(', ');
  const lock = shown(held.range.start);
  if (first.kind === 'put' && first.key === held.range.start)
    return held.operand === 0 ? `locks ${lock}` : '';
  if (first.kind === 'deleteRange' && first.range.start === held.range.start) return `frees ${lock}`;
  return `${operation.success.map(stepText).join(', ')} with ${lock}`;
}

function stepText(step: TxnStep): string {
  return step.kind === 'range' ? queryText(step) : operationText(step);
}

/** The result of a read. */
function foundIn(result: QueryResult): string {
  if (result.kind === 'row') return result.row === undefined ? 'nothing' : valueText(result.row.value);
  if (result.kind !== 'range' && result.kind !== 'page') return result.kind;
  const [row] = result.rows;
  if (row === undefined) return 'nothing';
  return result.rows.length === 1 ? valueText(row.value) : `${result.rows.length} keys`;
}

function valueText(value: Uint8Array): string {
  const text = sanitize(displayText(value));
  return text.length > VALUE_CHARS_MAX ? `${text.slice(0, VALUE_CHARS_MAX)}…` : text;
}

/** A key or a value, shortened. */
function shown(data: string): string {
  return valueText(fromLatin1(data));
}
