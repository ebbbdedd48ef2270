/** A sort that its caller can pause. */

import { at } from './assert.ts';

/** Sorting or merging this many items takes about a millisecond. */
const ITEMS_PER_STEP = 4096;

/** Sorts in short steps, with a bottom-up merge sort. It overwrites `items`, which serves as one of its two buffers. */
export function* sortInSteps<T>(items: T[], compare: (a: T, b: T) => number): Generator<undefined, readonly T[]> {
  let source = items;
  let target = [...items];
  for (let start = 0; start < items.length; start += ITEMS_PER_STEP) {
    const run = source.slice(start, start + ITEMS_PER_STEP).toSorted(compare);
    for (const [i, item] of run.entries()) source[start + i] = item;
    yield undefined;
  }
  for (let length = ITEMS_PER_STEP; length < items.length; length *= 2) {
    for (let start = 0; start < items.length; start += 2 * length) {
      yield* mergeRuns(source, target, { start, middle: start + length, end: start + 2 * length }, compare);
    }
    [source, target] = [target, source];
  }
  return source;
}

/** Merges two adjacent sorted runs. */
function* mergeRuns<T>(
  source: readonly T[],
  target: T[],
  { start, middle, end }: { readonly start: number; readonly middle: number; readonly end: number },
  compare: (a: T, b: T) => number,
): Generator<undefined, void> {
  let left = start;
  let right = middle;
  const endIndex = Math.min(end, source.length);
  for (let i = start; i < endIndex; i++) {
    const isFromLeft = right >= endIndex || (left < middle && compare(at(source, left), at(source, right)) <= 0);
    target[i] = at(source, isFromLeft ? left++ : right++);
    if ((i + 1) % ITEMS_PER_STEP === 0) yield undefined;
  }
}
