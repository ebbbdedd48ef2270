/**
 * The history of a run consists of its clients' requests and their responses. This file represents a history in memory
 * and as JSON lines, for our own checker (check.ts) and for external ones.
 *
 * Each line holds one object. Times are nanoseconds as decimal strings, and `null` is an absent value:
 *
 * ```text
 * {"process":1,"op":"set","key":"k","value":"v","start":"10","end":"25","outcome":"ok"}
 * {"process":2,"op":"get","key":"k","value":null,"start":"11","end":"19","outcome":"ok"}
 * {"process":2,"op":"cas","key":"k","value":"w","expected":"v","swapped":true,"start":"30","end":"41","outcome":"ok"}
 * {"process":1,"op":"delete","key":"k","existed":true,"start":"50","end":"62","outcome":"ok"}
 * {"process":3,"op":"txn","ops":[{"op":"get","key":"a","value":"1"},{"op":"set","key":"b","value":"2"}],…}
 * ```
 */

import { defined, unreachable } from '../../lib/assert.ts';
import { decodeUtf8, stripByteOrderMark } from '../../lib/bytes.ts';
import { CorruptionError } from '../../lib/errors.ts';
import { LineSplitter } from '../../lib/line-splitter.ts';
import {
  type Validator,
  expectBoolean,
  expectList,
  throwValidationError,
  expectObject,
  expectEnum,
  parseJson,
  expectText,
} from '../../lib/validate.ts';

/** An operation on one key, with its response. The response fields are valid only if the outcome is `ok`. */
export type Step =
  /** `value` is the value that was read, or undefined if the key was absent. */
  | { readonly kind: 'get'; readonly key: string; readonly value?: string | undefined }
  | { readonly kind: 'set'; readonly key: string; readonly value: string }
  /** `existed` is undefined when the store does not report it. */
  | { readonly kind: 'delete'; readonly key: string; readonly existed?: boolean | undefined }
  /**
   * Sets `value` if the key has the value `expected`. An undefined `expected` requires the key to be absent. `swapped`
   * is undefined only if the outcome is not `ok`. The parser rejects an `ok` cas without `swapped`, because the check
   * could not verify its comparison.
   */
  | {
      readonly kind: 'cas';
      readonly key: string;
      readonly expected: string | undefined;
      readonly value: string;
      readonly swapped?: boolean | undefined;
    };

/**
 * A single step, or an atomic transaction of several steps. Each step sees the effects of the steps before it. A scan
 * is recorded as a transaction with a `get` for every key that could exist.
 *
 * A `cas` that fails changes nothing, but the steps after it still run. If the store rejected a whole transaction,
 * record only its reads.
 */
export type Action = Step | { readonly kind: 'txn'; readonly steps: readonly Step[] };

/**
 * `ok` means that the operation succeeded with the recorded responses, and `fail` that it certainly had no effect.
 * `unknown` means that a write may take effect once, at any time after its start, or never.
 */
export type Outcome = 'ok' | 'fail' | 'unknown';

/** One operation of one client. */
export interface Operation {
  /** The client that sent the operation. It is used only in explanations. */
  readonly process: number;
  readonly action: Action;
  /** Nanoseconds on a clock that all clients share. */
  readonly start: bigint;
  /**
   * The time at which the response arrived, which is not before `start`. It is undefined if there was no response. An
   * operation with the outcome `ok` always has an end.
   */
  readonly end: bigint | undefined;
  readonly outcome: Outcome;
}

/** Limits for a history that is read from a file or a pipe. */
interface HistoryLimits {
  readonly bytesMax: number;
  readonly lineBytesMax: number;
  readonly operationsMax: number;
  /** The maximum number of steps of all operations together. */
  readonly stepsMax: number;
}

/**
 * These limits are high enough for any history that is practical to check, and need at most a few gigabytes of memory.
 */
export const HISTORY_LIMITS: HistoryLimits = {
  bytesMax: 536_870_912,
  lineBytesMax: 4_194_304,
  operationsMax: 1_000_000,
  stepsMax: 4_000_000,
};

/** A history that cannot be read. */
export class HistoryError extends Error {
  override readonly name = 'HistoryError';

  /** @param line the number of the line, counted from 1 */
  constructor(line: number, reason: string) {
    super(`Cannot read history at line ${line}: ${reason}`);
  }
}

/**
 * Converts a simulator's times, in milliseconds, to strictly increasing nanoseconds. This preserves the order of events
 * that are simultaneous or less than a nanosecond apart.
 */
export class HistoryClock {
  #lastNs = -1n;

  /** @param nowMs must not be less than in earlier calls */
  createTimestamp(nowMs: number): bigint {
    const nowNs = BigInt(Math.round(nowMs * 1e6));
    this.#lastNs = nowNs > this.#lastNs ? nowNs : this.#lastNs + 1n;
    return this.#lastNs;
  }
}

export function listSteps(action: Action): readonly Step[] {
  return action.kind === 'txn' ? action.steps : [action];
}

/** Returns the end time of an operation, which must have a response. */
export function getEnd(operation: Operation): bigint {
  return defined(operation.end, 'end of an operation that has a response');
}

export function compareTimes(a: bigint, b: bigint): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}

/** Formats an operation as one line, without the newline. Responses are left out unless the outcome is `ok`. */
export function formatOperation({ process, action, start, end, outcome }: Operation): string {
  const hasResponse = outcome === 'ok';
  const actionFields =
    action.kind === 'txn'
      ? { op: 'txn', ops: action.steps.map((step) => encodeStep(step, hasResponse)) }
      : encodeStep(action, hasResponse);
  const times = { start: String(start), ...(end === undefined ? {} : { end: String(end) }) };
  return JSON.stringify({ process, ...actionFields, ...times, outcome });
}

function encodeStep(step: Step, hasResponse: boolean): object {
  const { kind: op, key } = step;
  switch (step.kind) {
    case 'get':
      return { op, key, ...(hasResponse ? { value: step.value ?? null } : {}) };
    case 'set':
      return { op, key, value: step.value };
    case 'delete':
      return { op, key, ...(hasResponse && step.existed !== undefined ? { existed: step.existed } : {}) };
    case 'cas': {
      const response = hasResponse ? { swapped: defined(step.swapped, 'response to a cas') } : {};
      return { op, key, value: step.value, expected: step.expected ?? null, ...response };
    }
    default:
      return unreachable(step);
  }
}

/** Parses JSON lines as they arrive. Ignores empty lines, and fields that the kind of operation does not have. */
export class HistoryReader {
  readonly #limits: HistoryLimits;
  readonly #lineSplitter: LineSplitter;
  readonly #operations: Operation[] = [];
  #byteCount = 0;
  #lineCount = 0;
  #stepCount = 0;

  constructor(limits: HistoryLimits = HISTORY_LIMITS) {
    this.#limits = limits;
    this.#lineSplitter = new LineSplitter(limits.lineBytesMax);
  }

  get operationCount(): number {
    return this.#operations.length;
  }

  /**
   * Parses more bytes, which may end anywhere. Throws {@link HistoryError}, after which the reader must not be used.
   */
  push(bytes: Uint8Array): void {
    this.#byteCount += bytes.length;
    this.#lineSplitter.push(bytes);
    for (let line = this.#lineSplitter.next(); line !== undefined; line = this.#lineSplitter.next()) {
      this.#readLine(line);
    }
    const { bytesMax, lineBytesMax } = this.#limits;
    if (this.#lineSplitter.hasOverflowed) {
      throw new HistoryError(this.#lineCount + 1, `longer than ${lineBytesMax} bytes`);
    }
    if (this.#byteCount > bytesMax) throw new HistoryError(this.#lineCount + 1, `more than ${bytesMax} bytes in total`);
  }

  /**
   * Returns the history, after all bytes were pushed. The last line need not have a line end. Throws
   * {@link HistoryError}.
   */
  finish(): readonly Operation[] {
    this.#readLine(this.#lineSplitter.unfinishedLine);
    return this.#operations;
  }

  #readLine(line: Uint8Array): void {
    this.#lineCount += 1;
    const json = decodeUtf8(this.#lineCount === 1 ? stripByteOrderMark(line) : line);
    if (json === undefined) throw new HistoryError(this.#lineCount, 'it is not UTF-8');
    if (json.trim() === '') return;
    const operation = this.#parse(json);
    this.#stepCount += listSteps(operation.action).length;
    const { operationsMax, stepsMax } = this.#limits;
    if (this.operationCount === operationsMax) {
      throw new HistoryError(this.#lineCount, `more than ${operationsMax} operations`);
    }
    if (this.#stepCount > stepsMax) {
      throw new HistoryError(this.#lineCount, `more than ${stepsMax} transaction steps in total`);
    }
    this.#operations.push(operation);
  }

  #parse(json: string): Operation {
    const value = parseJson(json);
    if (value === undefined) throw new HistoryError(this.#lineCount, 'it is not JSON');
    try {
      return parseOperation(value);
    } catch (error) {
      if (error instanceof CorruptionError) throw new HistoryError(this.#lineCount, error.message);
      throw error;
    }
  }
}

const parseOutcome = expectEnum('ok', 'fail', 'unknown');
const parseActionKind = expectEnum('get', 'set', 'delete', 'cas', 'txn');
const parseStepKind = expectEnum('get', 'set', 'delete', 'cas');
const parseText = expectText();
const parseInteger: Validator<number> = (value, name) =>
  typeof value === 'number' && Number.isSafeInteger(value)
    ? value
    : throwValidationError(value, name, 'a whole number');
const parseTextOrNull: Validator<string | undefined> = (value, name) =>
  value === null ? undefined : parseText(value, name);

function parseTime(value: unknown, name: string): bigint {
  const isTime = typeof value === 'string' ? /^-?[0-9]{1,19}$/.test(value) : Number.isSafeInteger(value);
  return isTime ? BigInt(String(value)) : throwValidationError(value, name, 'nanoseconds as a string of digits');
}

/** Parses an operation. Ignores fields that its kind does not have. */
function parseOperation(json: unknown): Operation {
  const fields = expectObject(json, 'it');
  const outcome = parseOutcome(fields['outcome'], 'outcome');
  const process = parseInteger(fields['process'], 'process');
  const hasResponse = outcome === 'ok';
  const start = parseTime(fields['start'], 'start');
  const end = hasResponse || (fields['end'] ?? undefined) !== undefined ? parseTime(fields['end'], 'end') : undefined;
  if (end !== undefined && end < start) throw new CorruptionError(`end is ${end}, before start ${start}`);
  const kind = parseActionKind(fields['op'], 'op');
  const parseSteps = expectList((step) => parseStep(expectObject(step, 'a step'), hasResponse));
  const action: Action =
    kind === 'txn' ? { kind, steps: parseSteps(fields['ops'], 'ops') } : parseStep(fields, hasResponse);
  return { process, action, start, end, outcome };
}

function parseStep(fields: Readonly<Record<string, unknown>>, hasResponse: boolean): Step {
  const kind = parseStepKind(fields['op'], 'op');
  const key = parseText(fields['key'], 'key');
  switch (kind) {
    case 'get':
      return { kind, key, value: hasResponse ? parseTextOrNull(fields['value'], 'value') : undefined };
    case 'set':
      return { kind, key, value: parseText(fields['value'], 'value') };
    case 'delete': {
      const existed = hasResponse ? (fields['existed'] ?? undefined) : undefined;
      return { kind, key, existed: existed === undefined ? undefined : expectBoolean(existed, 'existed') };
    }
    case 'cas': {
      const swapped = hasResponse ? expectBoolean(fields['swapped'], 'swapped') : undefined;
      const expected = parseTextOrNull(fields['expected'], 'expected');
      return { kind, key, expected, value: parseText(fields['value'], 'value'), swapped };
    }
    default:
      return unreachable(kind);
  }
}
