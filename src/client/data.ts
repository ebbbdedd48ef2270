/**
 * Validates the keys and values that users pass in. They are copied at once, because the caller may change its buffers
 * later.
 */

import { LEASE_TTL_SECONDS_MAX, type Put, createCas, createExpiringPut } from '../kv/operation.ts';
import { isBytes, toLatin1, textToLatin1, decodeUtf8 } from '../lib/bytes.ts';
import { OxideError, getErrorMessage } from '../lib/errors.ts';
import { type OptionValidators, checkOptions } from '../lib/options.ts';
import { expectNumber } from '../lib/validate.ts';
import type { Data, SetOptions } from './api.ts';

const SET_VALIDATORS: OptionValidators<SetOptions> = { ttlMs: expectNumber(1, 1000 * LEASE_TTL_SECONDS_MAX) };

/** Returns the time to live in milliseconds, or undefined if the key does not expire. */
export function parseTtlOption(options: SetOptions | undefined, methodName: string): number | undefined {
  return options === undefined ? undefined : checkOptions(methodName, options, SET_VALIDATORS).ttlMs;
}

/** Builds the operation for `set()`. @throws OxideError `bad_request` */
export function buildSetOperation(key: Data, value: Data, options?: SetOptions): Put {
  const ttlMs = parseTtlOption(options, 'set()');
  return createExpiringPut(parseData(key, 'key'), parseData(value, 'value'), ttlMs);
}

/** Builds the operation for `cas()`. @throws OxideError `bad_request` */
export function buildCasOperation(
  key: Data,
  expected: Data | null | undefined,
  value: Data,
  options: SetOptions | undefined,
): Put {
  const ttlMs = parseTtlOption(options, 'cas()');
  const storedKey = parseData(key, 'key');
  const newValue = parseData(value, 'value');
  const mustBeAbsent = expected === undefined || expected === null;
  return createCas(storedKey, mustBeAbsent ? undefined : parseData(expected, 'expected value'), newValue, ttlMs);
}

/** Decodes a value as text. @throws OxideError `bad_request` if the value is not valid UTF-8 */
export function decodeTextValue(value: Uint8Array): string {
  const text = decodeUtf8(value);
  if (text !== undefined) return text;
  throw new OxideError('bad_request', 'The value is not UTF-8 text: use get() to read it as bytes');
}

/**
 * Converts a key or value to the store's representation, a string with one character per byte.
 *
 * @param data the caller's argument, which may be anything in JavaScript
 * @param label the name of the argument in error messages, such as "key"
 * @throws OxideError `bad_request`, with advice on what to pass instead. Other types are not converted silently,
 *   because reads would then return a different type than was written
 */
export function parseData(data: unknown, label: string): string {
  let problem: string;
  try {
    if (typeof data === 'string' && data.isWellFormed()) return textToLatin1(data);
    if (isBytes(data)) return toLatin1(data);
    problem = describeInvalidData(data);
  } catch (error) {
    // Reading can fail for a proxy, for a getter that throws, or for a buffer that was transferred.
    throw new OxideError('bad_request', `The ${label} cannot be read: ${getErrorMessage(error)}`, {
      cause: error,
    });
  }
  throw new OxideError('bad_request', `The ${label} is ${problem}`);
}

function describeInvalidData(data: unknown): string {
  // UTF-8 encoding would turn every lone surrogate into U+FFFD, so two different keys could become the same key.
  if (typeof data === 'string') return 'text with a lone surrogate, which has no UTF-8 form';
  const tag = Object.prototype.toString.call(data).slice('[object '.length, -1);
  if (data === undefined) return 'missing: text or a Uint8Array is expected';
  if (data === null) return 'null: text or a Uint8Array is expected, and delete() removes a key';
  if (typeof data === 'number' || typeof data === 'bigint' || typeof data === 'boolean') {
    return `a ${typeof data}: pass String(${data}) instead; reads will return that string`;
  }
  const typeText = typeof data === 'object' ? `${/^[AEIO]/.test(tag) ? 'an' : 'a'} ${tag}` : `a ${typeof data}`;
  if (ArrayBuffer.isView(data)) {
    return `${typeText}: pass new Uint8Array(value.buffer, value.byteOffset, value.byteLength) instead`;
  }
  return `${typeText}: ${CONVERSION_HINTS.get(tag) ?? 'text or a Uint8Array is expected'}`;
}

const JSON_HINT = 'pass JSON.stringify(value) instead; reads will return that string';
const ENTRIES_JSON_HINT = 'pass JSON.stringify([...value]) instead; reads will return that string';

/**
 * Advice on how to convert each type of object. JSON is not suggested for other types, because it would lose their
 * contents.
 */
const CONVERSION_HINTS: ReadonlyMap<string, string> = new Map([
  ['Object', JSON_HINT],
  ['Array', JSON_HINT],
  ['Map', ENTRIES_JSON_HINT],
  ['Set', ENTRIES_JSON_HINT],
  ['Date', 'pass value.toISOString() instead'],
  ['Promise', 'await it first'],
  ['ArrayBuffer', 'pass new Uint8Array(value) instead'],
  ['SharedArrayBuffer', 'pass new Uint8Array(value) instead'],
  ['Blob', 'pass new Uint8Array(await value.arrayBuffer()) instead'],
]);
