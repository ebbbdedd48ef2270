/** The natural order of values that cannot be subtracted to give a number. */

/** Returns -1, 0 or 1. Strings compare by code unit, which is the byte order for the latin-1 strings that hold keys. */
export function compareAscending<T extends string | bigint>(a: T, b: T): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
