/**
 * Lists all versions of a store in revision order, for backups. Engines keep versions in key order, so the versions are sorted
 * first, in short steps.
 */
import { at } from '../lib/assert.ts';
import { type History, type Version, isTombstone } from './version-engine.ts';

/** Sorting or merging this many items takes about a millisecond. */
const ITEMS_PER_STEP = 4096;

/** Sorts in short steps, with a bottom-up merge sort. It overwrites `items`, which serves as one of its two buffers. */
export function* sortInSteps<T>(
  items: T[],
  compare: (a: T, b: T) => number,
): Generator<undefined, readonly T[]> {
  let from = items;
  let to = [...items];
  for (let start = 0; start < items.length; start += ITEMS_PER_STEP) {
    const run = from.slice(start, start + ITEMS_PER_STEP).toSorted(compare);
    for (const [i, item] of run.entries()) from[start + i] = item;
    yield undefined;
  }
  for (let length = ITEMS_PER_STEP; length < items.length; length *= 2) {
    for (let start = 0; start < items.length; start += 2 * length)
      yield* mergeRuns(from, to, { start, middle: start + length, end: start + 2 * length }, compare);
    [from, to] = [to, from];
  }
  return from;
}

/** Merges two adjacent sorted runs. */
function* mergeRuns<T>(
  from: readonly T[],
  to: T[],
  { start, middle, end }: { readonly start: number; readonly middle: number; readonly end: number },
  compare: (a: T, b: T) => number,
): Generator<undefined, void> {
  let a = start;
  let b = middle;
  const last = Math.min(end, from.length);
  for (let i = start; i < last; i++) {
    const isFromA = b >= last || (a < middle && compare(at(from, a), at(from, b)) <= 0);
    to[i] = at(from, isFromA ? a++ : b++);
    if ((i + 1) % ITEMS_PER_STEP === 0) yield undefined;
  }
}

export function compareRevisions(a: Version, b: Version): number {
  return a.revision - b.revision || a.sub - b.sub;
}

/** Selects the versions that a compaction to `horizon` keeps, from versions in the order of `compareVersions`. */
export class CompactionFilter {
  /** The number of keys seen so far whose newest version is not a tombstone. */
  keys = 0;
  readonly #horizon: number;
  /** The key of the previous version. `#isKeyDone` says whether the remaining, older versions of that key are dropped. */
  #key: string | undefined;
  #isKeyDone = false;

  constructor(horizon: number) {
    this.#horizon = horizon;
  }

  /** Returns whether the compaction keeps this version. It must be called once for each version, in order. */
  shouldKeep(version: Version): boolean {
    if (version.key !== this.#key) {
      this.#key = version.key;
      this.#isKeyDone = false;
      if (!isTombstone(version)) this.keys += 1;
    }
    if (this.#isKeyDone) return false;
    this.#isKeyDone = version.revision <= this.#horizon;
    return !this.#isKeyDone || !isTombstone(version);
  }
}

/** Builds the history of an engine that holds all versions in memory. `pieces` is the result of `MemoryEngine.freeze`. */
export function* buildHistoryInMemory(
  pieces: Iterable<readonly Version[]>,
  horizon: number,
): Generator<undefined, History> {
  const filter = new CompactionFilter(horizon);
  const kept: Version[] = [];
  for (const piece of pieces) {
    for (const version of piece) if (filter.shouldKeep(version)) kept.push(version);
    yield undefined;
  }
  const versions = yield* sortInSteps(kept, compareRevisions);
  return { keys: filter.keys, versions: () => versions.values(), close: () => undefined };
}
