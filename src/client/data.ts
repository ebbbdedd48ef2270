/** Keys and values that users pass in, checked and copied at the call: the caller may change its buffers afterwards. */
import { isBytes, latin1, latin1OfText, textOf } from '../lib/bytes.ts';
import { OxideError, messageOf } from '../lib/errors.ts';
import { type OptionShapes, checkOptions } from '../lib/options.ts';
import { number } from '../lib/validate.ts';
import type { Data, SetOptions } from './api.ts';
import { LEASE_TTL_SECONDS_MAX, type Put, casOf, leaseFor, putOf } from '../kv/operation.ts';

const SET_RULES: OptionShapes<SetOptions> = { ttlMs: number(1, 1000 * LEASE_TTL_SECONDS_MAX) };

/** The lease of a key that is written with these options; 0 for none. */
function leaseOf(options: SetOptions, call: string): bigint {
  const { ttlMs } = checkOptions(call, options, SET_RULES);
  return ttlMs === undefined ? 0n : leaseFor(ttlMs);
}

/** What `set()` writes. @throws OxideError `bad_request` */
export function putFrom(key: Data, value: Data, options?: SetOptions): Put {
  const lease = options === undefined ? 0n : leaseOf(options, 'set()');
  return putOf(latin1Of(key, 'key'), latin1Of(value, 'value'), lease);
}

/** What `cas()` writes. @throws OxideError `bad_request` */
export function casFrom(
  key: Data,
  expected: Data | null | undefined,
  value: Data,
  options: SetOptions | undefined,
): Put {
  const lease = options === undefined ? 0n : leaseOf(options, 'cas()');
  const [name, wanted] = [latin1Of(key, 'key'), latin1Of(value, 'value')];
  const isAbsent = expected === undefined || expected === null;
  return casOf(name, isAbsent ? undefined : latin1Of(expected, 'expected value'), wanted, lease);
}

/** A value as text. @throws OxideError `bad_request` if it is not UTF-8 */
export function textOfValue(value: Uint8Array): string {
  const text = textOf(value);
  if (text !== undefined) return text;
  throw new OxideError('bad_request', 'The value is not UTF-8 text: get() gives its bytes');
}

/**
 * A key or a value as the store holds it: one character a byte.
 *
 * @param data what JavaScript passed, which may be anything
 * @param what for the error, as "key"
 * @throws OxideError `bad_request` that says what to pass instead: after a silent conversion, reads would return another type
 */
export function latin1Of(data: unknown, what: string): string {
  let problem: string;
  try {
    if (typeof data === 'string' && data.isWellFormed()) return latin1OfText(data);
    if (isBytes(data)) return latin1(data);
    problem = described(data);
  } catch (error) {
    // A proxy, a getter that throws, memory that was transferred.
    throw new OxideError('bad_request', `The ${what} cannot be read: ${messageOf(error)}`, { cause: error });
  }
  throw new OxideError('bad_request', `The ${what} is ${problem}`);
}

function described(data: unknown): string {
  // UTF-8 would turn every lone surrogate into U+FFFD, and two keys into one.
  if (typeof data === 'string') return 'text with a lone surrogate, which has no UTF-8 form';
  const tag = Object.prototype.toString.call(data).slice('[object '.length, -1);
  if (data === undefined) return 'missing: text or a Uint8Array is expected';
  if (data === null) return 'null: text or a Uint8Array is expected, and delete() removes a key';
  if (typeof data === 'number' || typeof data === 'bigint' || typeof data === 'boolean')
    return `a ${typeof data}: write String(${data}), and it comes back as text`;
  const name = typeof data === 'object' ? `${/^[AEIO]/.test(tag) ? 'an' : 'a'} ${tag}` : `a ${typeof data}`;
  if (ArrayBuffer.isView(data))
    return `${name}: write new Uint8Array(it.buffer, it.byteOffset, it.byteLength)`;
  return `${name}: ${REMEDIES.get(tag) ?? 'text or a Uint8Array is expected'}`;
}

const AS_JSON = 'write JSON.stringify(it), and it comes back as text';
const ENTRIES_AS_JSON = 'write JSON.stringify([...it]), and it comes back as text';

/** What to write instead of an object. JSON loses what most others hold. */
const REMEDIES: ReadonlyMap<string, string> = new Map([
  ['Object', AS_JSON],
  ['Array', AS_JSON],
  ['Map', ENTRIES_AS_JSON],
  ['Set', ENTRIES_AS_JSON],
  ['Date', 'write it.toISOString()'],
  ['Promise', 'await it first'],
  ['ArrayBuffer', 'write new Uint8Array(it)'],
  ['SharedArrayBuffer', 'write new Uint8Array(it)'],
  ['Blob', 'write new Uint8Array(await it.arrayBuffer())'],
]);
