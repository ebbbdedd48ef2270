/** Checks that the numbers in a decoded value have the types that the decoder promises. */

import { makeEntry } from '../../src/raft/entry.ts';

/** These fields may hold any number. All other number fields are safe non-negative integers. */
const FLOAT_FIELDS = new Set(['deadlineMs', 'leaseUntilMs']);
/**
 * These fields of queries and results may be negative. The decoder lets them pass, and the store validates them later.
 */
const SIGNED_FIELD_PATTERN = /revision$|^(?:version|count|limit|deleted|remainingMs|ttlSeconds|grantedTtlSeconds)$/i;

const ENTRY_PROTOTYPE: unknown = Object.getPrototypeOf(
  makeEntry({ term: 1, index: 1, kind: 'noop', payload: new Uint8Array(0) }),
);

/** Describes the first type error in a decoded value, if there is one. */
export function findTypeError(value: unknown, fieldName = ''): string | undefined {
  if (typeof value === 'number') {
    const isValid = FLOAT_FIELDS.has(fieldName)
      ? !Number.isNaN(value)
      : Number.isSafeInteger(value) && (value >= 0 || SIGNED_FIELD_PATTERN.test(fieldName));
    return isValid ? undefined : `${fieldName} is ${value}`;
  }
  if (['string', 'boolean', 'bigint', 'undefined'].includes(typeof value)) return undefined;
  if (value instanceof Uint8Array) return undefined;
  if (typeof value !== 'object' || value === null) return `${fieldName} is a ${typeof value}`;
  const prototype: unknown = Object.getPrototypeOf(value);
  // Log entries need no check here, because raft/entry.ts validates their bytes when it creates them.
  if (prototype === ENTRY_PROTOTYPE) return undefined;
  if (value instanceof Map) return findTypeError([...value], fieldName);
  if (prototype !== Object.prototype && prototype !== Array.prototype) {
    return `${fieldName} has an unexpected prototype`;
  }
  for (const [key, child] of Object.entries(value)) {
    const typeError = findTypeError(child, key);
    if (typeError !== undefined) return typeError;
  }
  return undefined;
}
