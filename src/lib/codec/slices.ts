/**
 * A large message takes too long to encode at once. Its encoder is therefore a generator, which the caller can pause.
 */

import { isObject } from '../validate.ts';

/** Yields the size of each piece that it has encoded, in bytes, and returns the encoded message. */
export type SlicedEncoding<T> = Generator<number, T, undefined>;

/** A value of up to this size is encoded at once, which takes a few milliseconds. */
const LARGE_BYTES = 524_288;
/** The items of a list are yielded in pieces of this size, because a yield passes through every level of nesting. */
export const PIECE_BYTES = 4096;
/** The size that is counted for each field and each item of a list, besides its contents. */
const FIELD_BYTES = 16;
/** The objects that were found to be large. Otherwise a deeply nested list would be measured again at every level. */
const largeValues: WeakSet<object> = new WeakSet();

/** Whether a value should be encoded in slices. This takes bounded time, however large the value is. */
export function isLarge(value: unknown): boolean {
  return (typeof value === 'object' && value !== null && largeValues.has(value)) || estimateBytes(value) > LARGE_BYTES;
}

/** Estimates the size of a value. It stops counting once the value is known to be large. */
function estimateBytes(value: unknown): number {
  if (typeof value !== 'object' || value === null) return typeof value === 'string' ? value.length : 0;
  if (ArrayBuffer.isView(value)) return value.byteLength;
  let bytes = 0;
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length && bytes <= LARGE_BYTES; i++) bytes += FIELD_BYTES + estimateBytes(value[i]);
  }
  // This loop is several times faster than `Object.values`, and every response passes through it.
  else if (isObject(value)) {
    for (const name in value) bytes += FIELD_BYTES + estimateBytes(value[name]);
  }
  if (bytes > LARGE_BYTES) largeValues.add(value);
  return bytes;
}
