/** Binary search in a sorted array. */

import { at } from './assert.ts';

/**
 * Returns the index of the first item for which `isBefore` is false, or the length. All such items must follow the
 * others.
 */
export function findLowerBound<T>(items: readonly T[], isBefore: (item: T) => boolean): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(at(items, middle))) low = middle + 1;
    else high = middle;
  }
  return low;
}
