/** Ranges of keys. Keys are strings of one character a byte (bytes.ts), which order as bytes do. */
import { prefixEnd } from './bytes.ts';

/** Keys with `start <= key < end`; `end` undefined: to the last key. */
export interface KeyRange {
  readonly start: string;
  readonly end: string | undefined;
}

/** All keys. */
export const EVERYTHING: KeyRange = { start: '', end: undefined };

/** The range of one key. */
export function keyOnly(key: string): KeyRange {
  return { start: key, end: `${key}\0` };
}

/** The range of all keys with a prefix, or of those that come after the key `after`. */
export function keysWith(prefix: string, after?: string): KeyRange {
  const end = prefixEnd(prefix);
  if (after === undefined || after < prefix) return { start: prefix, end };
  const start = `${after}\0`;
  return { start: end !== undefined && start > end ? end : start, end };
}

/** The key of a range of one key; undefined for any other range. */
export function singleKeyOf(range: KeyRange): string | undefined {
  const { start, end } = range;
  if (end === undefined || end.length !== start.length + 1) return undefined;
  return end.endsWith('\0') && end.startsWith(start) ? start : undefined;
}

/** Whether each range begins before the other ends. */
export function overlaps(a: KeyRange, b: KeyRange): boolean {
  return (b.end === undefined || a.start < b.end) && (a.end === undefined || b.start < a.end);
}

/** Whether `key` is in the range. */
export function contains(range: KeyRange, key: string): boolean {
  return key >= range.start && (range.end === undefined || key < range.end);
}
